//! Keeps one verdict on each node for all requests.
//!
//! While a request waits for a node, the other nodes are asked which nodes the cluster has lost. All
//! requests then leave those. A node that is only slow keeps its requests. A node that only
//! this client has lost is found by a probe, when a request that should be quick waits for it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ferry_api::{Liveness, routes};
use ferry_types::NodeId;
use reqwest::header::AUTHORIZATION;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::Shared;
use crate::leader;
use crate::process::Process;

/// Time after which an attempt counts as waiting. The cluster needs longer to lose a node.
const PATIENCE: Duration = Duration::from_millis(200);
/// The questions end when no attempt has waited for this time.
const LINGER: Duration = Duration::from_secs(2);
/// A node that answers no probe for this time, while another one answers, is avoided for as long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const QUESTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Least time between two questions that bring no news, and after one that a node has refused.
const PAUSE: Duration = Duration::from_secs(1);
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// Only news wake the receivers.
#[derive(Debug, Default)]
pub(crate) struct Lookout(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    process: Option<Process>,
    /// By the index of their server.
    nodes: BTreeMap<usize, Node>,
}

#[derive(Debug, Default)]
struct Node {
    id: Option<NodeId>,
    waiting: usize,
    waited_at: Option<Instant>,
    timeouts: u64,
    is_asked: bool,
    probed_at: Option<Instant>,
    silent_at: Option<Instant>,
    /// Its last answer, for as long as it would report a change.
    report: Option<(Instant, Liveness)>,
}

impl State {
    fn node(&mut self, index: usize) -> &mut Node {
        self.nodes.entry(index).or_default()
    }

    fn is_lost(&self, index: usize) -> bool {
        let reports = self.nodes.values().filter_map(|it| it.report.as_ref());
        let Some((_, Liveness { live, lost, .. })) = reports.max_by_key(|it| it.0) else {
            return false;
        };
        let node = self.nodes.get(&index);
        if node.and_then(|it| it.silent_at).is_some_and(|at| at.elapsed() < PROBE_TIMEOUT) {
            return true;
        }
        match node.and_then(|it| it.id) {
            Some(id) => lost.contains(&id),
            // It has never answered, and all live nodes have other URLs.
            None => {
                !lost.is_empty()
                    && live.iter().all(|id| self.nodes.values().any(|it| it.id == Some(*id)))
            }
        }
    }

    /// A node is asked for its id, and about the others for which attempts wait.
    fn needs(&self, asked: usize) -> bool {
        self.nodes.iter().any(|(index, it)| {
            (*index != asked || it.id.is_none() || self.is_lost(asked))
                && (it.waiting > 0 || it.waited_at.is_some_and(|at| at.elapsed() < LINGER))
        })
    }
}

impl Lookout {
    pub(crate) fn is_lost(&self, index: usize) -> bool {
        self.with(|it| it.is_lost(index))
    }

    pub(crate) fn identify(&self, index: usize, id: Option<u64>) {
        self.with(|it| it.node(index).id = id.map(NodeId::new));
    }

    /// Ends all waits for a node that has been silent for the whole time of an attempt.
    pub(crate) fn give_up(&self, index: usize) {
        self.0.send_modify(|it| it.node(index).timeouts += 1);
    }

    fn with<T: Default>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let (mut result, process) = (T::default(), Some(Process::current()));
        self.0.send_if_modified(|state| {
            if state.process != process {
                *state = State { process, ..State::default() };
            }
            result = change(state);
            false
        });
        result
    }
}

/// Changes a node when a future ends or is dropped.
struct Undo(Arc<Shared>, usize, fn(&mut Node));

impl Drop for Undo {
    fn drop(&mut self) {
        self.0.lookout.with(|it| self.2(it.node(self.1)));
    }
}

/// Ends when an attempt that begins now should leave its server.
pub(crate) async fn until_lost(shared: &Arc<Shared>, index: usize) {
    let (lookout, count) = (&shared.lookout, shared.servers.count());
    // Stale reads need no cluster.
    if count == 1 || shared.has_stale_reads {
        return std::future::pending().await;
    }
    // An attempt that has only just begun also gets the verdict.
    let mut news = lookout.0.subscribe();
    if tokio::time::timeout(PATIENCE, news.wait_for(|it| it.is_lost(index))).await.is_err() {
        let (timeouts, unasked) = lookout.with(|it| {
            it.node(index).waiting += 1;
            let begins = |other: &usize| {
                it.needs(*other) && !std::mem::replace(&mut it.node(*other).is_asked, true)
            };
            let unasked: Vec<_> = (0..count).filter(begins).collect();
            (it.node(index).timeouts, unasked)
        });
        let _waiting = Undo(shared.clone(), index, |it| {
            (it.waiting, it.waited_at) = (it.waiting.saturating_sub(1), Some(Instant::now()));
        });
        for other in unasked {
            tokio::spawn(ask_while_needed(Undo(shared.clone(), other, |it| {
                (it.is_asked, it.report) = (false, None)
            })));
        }
        let has_timed_out =
            |it: &State| it.nodes.get(&index).is_some_and(|it| it.timeouts != timeouts);
        // Cannot fail, because `shared` owns the sender.
        let _ = news.wait_for(|it| it.is_lost(index) || has_timed_out(it)).await;
    }
    shared.servers.skip(index);
}

/// Checks that a node still answers this client, once an attempt waits for it.
pub(crate) async fn probe(shared: &Shared, index: usize) -> Infallible {
    let start = Instant::now();
    sleep(PATIENCE).await;
    // A probe from before this attempt says nothing about it.
    if let Some(last) = shared.lookout.with(|it| it.node(index).probed_at) {
        sleep_until(last + PAUSE).await;
    }
    let is_due = |it: &mut State| {
        let node = it.node(index);
        node.probed_at.take_if(|at| *at < start);
        node.probed_at.is_none() && node.probed_at.replace(Instant::now()).is_none()
    };
    if shared.servers.count() > 1 && shared.lookout.with(is_due) {
        let answer = tokio::time::timeout(PROBE_TIMEOUT, ask(shared, index, None)).await;
        if answer.map_or(true, |it| it.is_err_and(|error| error.is_timeout())) {
            shared.lookout.0.send_modify(|it| it.node(index).silent_at = Some(Instant::now()));
        }
    }
    std::future::pending().await
}

async fn ask_while_needed(asked: Undo) {
    let Undo(shared, index, _) = &asked;
    let needless = async {
        while shared.lookout.with(|it| it.needs(*index)) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = needless => {}
        () = keep_asking(shared, *index) => {}
    }
}

async fn keep_asking(shared: &Shared, index: usize) {
    let mut known = None;
    loop {
        let start = Instant::now();
        let answer = ask(shared, index, known.as_deref()).await;
        let pause = match &answer {
            Ok(it) if known.as_ref() != Some(&it.lost) => Duration::ZERO,
            Err(error) if error.status().is_some_and(|it| it.is_client_error()) => REFUSAL_PAUSE,
            Ok(_) | Err(_) => PAUSE,
        };
        let report = answer.ok().map(|it| (Instant::now(), it));
        known = report.as_ref().map(|(_, it)| it.lost.clone());
        shared.lookout.0.send_modify(|it| it.node(index).report = report);
        sleep_until(start + pause).await;
    }
}

async fn ask(shared: &Shared, index: usize, known: Option<&[NodeId]>) -> reqwest::Result<Liveness> {
    let mut url = shared.servers.get(index).url.clone();
    url.set_path(routes::GET_LIVENESS.path);
    if let Some(known) = known {
        let ids = known.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
        url.query_pairs_mut().append_pair("lost", if ids.is_empty() { "none" } else { &ids });
    }
    let mut request = shared.http.get().get(url).timeout(QUESTION_TIMEOUT);
    if let Some(api_key) = &shared.api_key {
        request = request.header(AUTHORIZATION, api_key.header());
    }
    let response = request.send().await?;
    shared.lookout.identify(index, leader::node(&response));
    response.error_for_status()?.json().await
}
