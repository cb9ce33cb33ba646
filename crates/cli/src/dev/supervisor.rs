use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use ferry_api::escape_line;
use ferry_local_cluster::{Signal, send_signal};
use nix::fcntl::{Flock, FlockArg};
use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::control::{self, StartRequest};
use super::leadership::{self, Leadership};
use super::{Layout, NodeState, State, process, readiness};
use crate::failure::Failure;
use crate::interrupts::Interrupts;
use crate::output::Output;

/// Time for the nodes to stop gracefully before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a killed node to exit before it is reported as still running.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for ports to become free: the nodes of a killed `ferry dev` take a moment to exit.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts and stops the nodes of a local cluster and reports what happens to them.
pub(super) struct Supervisor {
    layout: Layout,
    output: Output,
    /// True if stdout has only the URLs. Events then go to stderr.
    prints_urls: bool,
    started: Instant,
    state: State,
    exits: JoinSet<NodeExit>,
    _lock: Flock<File>,
}

struct NodeExit {
    node: u16,
    pid: u32,
    status: std::io::Result<ExitStatus>,
}

/// An event that is printed as one line.
#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Event<'a> {
    NodeStarted { node: u16, pid: u32, url: &'a str },
    NodeDied { node: u16, pid: u32, how: String },
    LeaderChanged { leader: Option<u64>, term: u64 },
    Stopped,
}

/// An event that the main loop waits for.
enum Input {
    Exit(NodeExit),
    Start(StartRequest),
    Leader(Leadership),
    Ready(Vec<String>),
    Stop,
}

impl Supervisor {
    /// Locks the data directory. Fails if another `ferry dev` is using it.
    pub(super) fn new(layout: Layout, output: Output, prints_urls: bool) -> Result<Self, Failure> {
        let path = layout.directory.join("dev.lock");
        let fail = |error| Failure::new(format!("cannot lock {}: {error}", path.display()));
        let file = File::options().create(true).append(true).open(&path).map_err(fail)?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| {
            let directory = layout.directory.display();
            let advice = "stop it or choose another --data-dir";
            Failure::new(format!("a cluster is already running in {directory}; {advice}"))
        })?;
        let nodes = layout.nodes();
        let nodes = nodes.map(|node| NodeState { node, pid: None, url: layout.url(node) });
        let state = State { nodes: nodes.collect() };
        let started = Instant::now();
        Ok(Self { layout, output, prints_urls, started, state, exits: JoinSet::new(), _lock: lock })
    }

    /// Runs the cluster until SIGINT or SIGTERM.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        self.wait_for_ports().await?;
        self.layout.save()?;
        self.layout.write_configs()?;
        let mut start_requests = control::listen(&self.layout.directory)?;
        let mut interrupts = Interrupts::listen()?;
        for node in self.layout.nodes() {
            self.start(node)?;
        }
        let directory = self.layout.directory.display();
        eprintln!("open the dashboard at {}", self.layout.url(1));
        eprintln!("press Ctrl-C to stop the cluster; its data is in {directory}");
        let mut leaders = leadership::watch(&self.layout)?;
        let urls = self.state.nodes.iter().map(|node| node.url.clone());
        let mut ready = Box::pin(readiness::wait(urls.collect()));
        let mut owes_urls = self.prints_urls;
        loop {
            let input = tokio::select! {
                Some(exit) = self.exits.join_next() => Input::Exit(joined(exit)),
                Some(request) = start_requests.recv() => Input::Start(request),
                Some(leadership) = leaders.recv() => Input::Leader(leadership),
                urls = &mut ready, if owes_urls => Input::Ready(urls?),
                () = interrupts.next() => Input::Stop,
            };
            match input {
                Input::Exit(exit) if owes_urls => {
                    let (node, log) = (exit.node, self.layout.log(exit.node));
                    self.exited(exit)?;
                    self.stop().await?;
                    let log = log.display();
                    return Err(Failure::new(format!("node {node} did not start; see {log}")));
                }
                Input::Exit(exit) => self.exited(exit)?,
                Input::Ready(urls) => {
                    owes_urls = false;
                    self.output.document(&json!({ "urls": urls }))?;
                }
                Input::Start(StartRequest { node, response }) => {
                    self.wait_for_exit(node).await?;
                    let started = self.start(node);
                    let message = |failure: Failure| failure.line().unwrap_or_default();
                    // The client may have disconnected; the node runs anyway.
                    let _ = response.send(started.map_err(message));
                }
                Input::Leader(Leadership { leader, term }) => {
                    self.print(&Event::LeaderChanged { leader, term })?;
                }
                Input::Stop => return self.stop().await,
            }
        }
    }

    fn start(&mut self, node: u16) -> Result<u32, Failure> {
        if let Some(pid) = self.state.node(node)?.pid {
            return Err(Failure::new(format!("node {node} is already running (process {pid})")));
        }
        let (mut child, mut watcher) = process::spawn(&self.layout, node)?;
        let pid = child.id().expect("a child has an id until it is waited for");
        self.exits.spawn(async move {
            let status = child.wait().await;
            watcher.stop();
            NodeExit { node, pid, status }
        });
        self.set_pid(node, Some(pid))?;
        let url = self.layout.url(node);
        self.print(&Event::NodeStarted { node, pid, url: &url })?;
        Ok(pid)
    }

    /// Waits briefly for a node to exit: a node that was just killed may still be running.
    async fn wait_for_exit(&mut self, node: u16) -> Result<(), Failure> {
        let deadline = tokio::time::Instant::now() + EXIT_TIMEOUT;
        while self.state.node(node).is_ok_and(|state| state.pid.is_some()) {
            let Ok(Some(exit)) = tokio::time::timeout_at(deadline, self.exits.join_next()).await
            else {
                break;
            };
            self.exited(joined(exit))?;
        }
        Ok(())
    }

    fn exited(&mut self, NodeExit { node, pid, status }: NodeExit) -> Result<(), Failure> {
        self.set_pid(node, None)?;
        let how = match status.map(|status| (status.code(), status.signal())) {
            Ok((Some(code), _)) => match self.last_log_line(node) {
                Some(line) if code != 0 => format!("exit code {code}: {line}"),
                Some(_) | None => format!("exit code {code}"),
            },
            Ok((None, Some(signal))) => format!("signal {signal}"),
            Ok((None, None)) => "unknown reason".to_owned(),
            Err(error) => error.to_string(),
        };
        self.print(&Event::NodeDied { node, pid, how })
    }

    /// Stops all nodes gracefully and kills those that take too long.
    async fn stop(mut self) -> Result<(), Failure> {
        self.signal_all(Signal::SIGTERM);
        // Some may be frozen.
        self.signal_all(Signal::SIGCONT);
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        loop {
            match tokio::time::timeout_at(deadline, self.exits.join_next()).await {
                Ok(None) => break,
                // Another process may reuse the id of this one.
                Ok(Some(exit)) => self.set_pid(joined(exit).node, None)?,
                Err(_) => {
                    eprintln!("some nodes did not stop in time; killing them");
                    self.signal_all(Signal::SIGKILL);
                    while self.exits.join_next().await.is_some() {}
                    break;
                }
            }
        }
        // Both files are recreated at the next start; failing to remove them does no harm.
        let _ = std::fs::remove_file(State::path(&self.layout.directory));
        let _ = std::fs::remove_file(self.layout.directory.join(control::SOCKET));
        self.print(&Event::Stopped)
    }

    fn signal_all(&self, signal: Signal) {
        for pid in self.state.nodes.iter().filter_map(|node| node.pid) {
            // Fails if the process has exited in the meantime.
            let _ = send_signal(pid, signal);
        }
    }

    fn set_pid(&mut self, node: u16, pid: Option<u32>) -> Result<(), Failure> {
        for state in self.state.nodes.iter_mut().filter(|state| state.node == node) {
            state.pid = pid;
        }
        self.state.save(&self.layout.directory)
    }

    fn last_log_line(&self, node: u16) -> Option<String> {
        let log = File::open(self.layout.log(node)).ok()?;
        let lines = BufReader::new(log).lines().map_while(Result::ok);
        lines.filter(|line| !line.trim().is_empty()).last()
    }

    fn print(&self, event: &Event<'_>) -> Result<(), Failure> {
        let seconds = self.started.elapsed().as_secs_f64();
        let describe = |event: &Event<'_>| {
            let text = match event {
                Event::NodeStarted { node, pid, url } => {
                    format!("node {node} started: {url} (process {pid})")
                }
                Event::NodeDied { node, pid, how } => {
                    format!("node {node} stopped: {how} (process {pid})")
                }
                Event::LeaderChanged { leader: Some(leader), term } => {
                    format!("node {leader} is the leader (term {term})")
                }
                Event::LeaderChanged { leader: None, term } => {
                    format!("no leader (term {term})")
                }
                Event::Stopped => "all nodes stopped".to_owned(),
            };
            format!("{seconds:9.3} s  {text}")
        };
        if self.prints_urls {
            // A program that has got the URLs may close its pipes.
            let _ = writeln!(std::io::stderr(), "{}", escape_line(&describe(event)));
            return Ok(());
        }
        self.output.show(event, describe)
    }

    async fn wait_for_ports(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + PORT_TIMEOUT;
        let addresses = self.layout.addresses();
        let of_node = |node| [addresses.http(node), addresses.peer(node)];
        for address in self.layout.nodes().flat_map(of_node) {
            while let Err(error) = TcpListener::bind(address) {
                if Instant::now() >= deadline {
                    let advice = "choose another --http-port and --data-dir";
                    return Err(Failure::new(format!("cannot use {address}: {error}; {advice}")));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

fn joined(exit: Result<NodeExit, tokio::task::JoinError>) -> NodeExit {
    exit.expect("waiting for a child does not panic")
}
