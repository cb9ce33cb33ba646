mod durations;
mod values;

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use ferry_api::Secret;
use ferry_client::{Cause, Client, ClientBuilder, SealingKeys, read_api_key};

use crate::bench::Bench;
use crate::bridges::{Push, Relay};
use crate::command::{
    Ack, ApiKeys, Audit, Cluster, Dequeue, Enqueue, Events, Extend, Failures, Forecast, Limits,
    Nack, Queues, Release, Schedules, Serve, Tasks, Types, Workers, Workflows,
};
use crate::dev::Dev;
use crate::failure::Failure;
use crate::history::History;
use crate::man_pages::ManPages;
use crate::output::Output;
use crate::prove::Prove;
use crate::recovery::{Backup, Export, Import, Inspect, Recover, Restore};
use crate::setup::Setup;
use crate::work::Work;
pub(crate) use values::{
    RateLimit, duration, label, millis, rate, resource, seconds, size, timestamp,
};

/// Default time limit of a single request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Default time limit of each request of a command that handles many tasks.
const BULK_TIMEOUT: Duration = Duration::from_secs(30);
/// Default time after which a cluster is reported as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A replicated task queue and scheduler
#[derive(Debug, Parser)]
#[command(name = "ferry", version = env!("VERSION"), max_term_width = 100, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Arguments {
    /// Parses a command line, which begins with the name of the program.
    pub(crate) fn read(line: &[OsString]) -> Result<Self, clap::Error> {
        let mut definition = Self::definition(line);
        let mut matches = definition.try_get_matches_from_mut(line)?;
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut definition))
    }

    /// Returns all commands and options. `line` decides which name of a duration comes first.
    pub(crate) fn definition(line: &[OsString]) -> clap::Command {
        durations::add_names(Self::command(), line)
    }
}

const EXAMPLES: &str = "\
Examples:
  ferry dev                                start a cluster of three nodes on this machine
  ferry setup --cluster mine a b c         write the files of a cluster on the hosts a, b and c
  ferry enqueue mail '{\"to\": \"ann\"}'       enqueue a task
  seq 1000 | ferry enqueue numbers -       enqueue one task per line
  ferry work numbers --drain -- wc -c      run a command for each task
  ferry cluster                            show the nodes and the leader
  ferry backup monday.ferry                take a backup of the cluster
  ferry bench                              measure throughput and latency
  ferry prove                              check that a cluster loses nothing when nodes fail

Exit codes: 0 success, 1 failure, 2 invalid command line, 3 outcome unknown.";

const COMPLETIONS: &str = "\
Examples:
  ferry completions bash > ~/.local/share/bash-completion/completions/ferry
  ferry completions zsh > ~/.zfunc/_ferry                with ~/.zfunc in fpath
  ferry completions fish > ~/.config/fish/completions/ferry.fish";

/// Options that every command accepts.
#[derive(Debug, Args)]
pub(crate) struct Global {
    /// Node URLs, separated by commas; if a node fails, the next one is tried [default: the nodes
    /// of `ferry dev`]
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        value_name = "URL",
        env = "FERRY_SERVER",
        value_delimiter = ','
    )]
    server: Vec<String>,
    /// Certificates in PEM format of the authority that signs those of the nodes [default: the
    /// authorities of the system]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        help_heading = "Global options",
        env = "FERRY_AUTHORITY"
    )]
    authority: Option<PathBuf>,
    /// File with the API key [default: the key in FERRY_API_KEY, or the file in FERRY_API_KEY_FILE]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    api_key_file: Option<PathBuf>,
    /// File with the keys that seal and open values [default: the file in FERRY_SEALING_KEYS_FILE]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    sealing_keys_file: Option<PathBuf>,
    /// Set for a command that passes envelopes on: true if its target has their keys.
    #[arg(skip)]
    pub(crate) passes_envelopes: Option<bool>,
    /// Print JSON, one document per line
    #[arg(long, global = true, help_heading = "Global options")]
    json: bool,
    /// Read from any node, even if there is no leader; the data may be old
    #[arg(long, global = true, help_heading = "Global options")]
    pub(crate) stale: bool,
    /// Time limit of each request, such as 30s [default: 5s; 30s for bulk operations]
    #[arg(
        long,
        global = true,
        value_name = "DURATION",
        value_parser = millis,
        help_heading = "Global options"
    )]
    timeout_ms: Option<u64>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Serve(Serve),
    Setup(Setup),
    Restore(Restore),
    Recover(Recover),
    /// Print a script that completes the commands of ferry in a shell
    #[command(after_help = COMPLETIONS)]
    Completions {
        /// Name of the shell
        shell: Shell,
    },
    ManPages(ManPages),
    #[command(flatten)]
    Client(Box<ClientCommand>),
}

/// The commands that need a single-threaded runtime.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    Dev(Dev),
    Enqueue(Enqueue),
    Dequeue(Dequeue),
    Ack(Ack),
    Nack(Nack),
    Extend(Extend),
    Release(Release),
    Work(Work),
    Push(Push),
    Relay(Relay),
    Tasks(Box<Tasks>),
    Events(Events),
    Failures(Failures),
    Types(Types),
    Queues(Queues),
    Forecast(Forecast),
    History(History),
    Limits(Limits),
    Schedules(Schedules),
    Workflows(Workflows),
    Workers(Workers),
    Cluster(Cluster),
    ApiKeys(ApiKeys),
    Audit(Audit),
    Backup(Backup),
    Inspect(Inspect),
    Export(Export),
    Import(Import),
    Bench(Bench),
    Prove(Prove),
}

impl Global {
    pub(crate) fn output(&self) -> Output {
        Output { json: self.json }
    }

    pub(crate) fn servers(&self) -> &[String] {
        static DEV: LazyLock<[String; 3]> =
            LazyLock::new(|| [7101, 7102, 7103].map(|port| format!("http://127.0.0.1:{port}")));
        if self.has_servers() { &self.server } else { &*DEV }
    }

    /// Returns true if the user has named a cluster.
    pub(crate) fn has_servers(&self) -> bool {
        !self.server.is_empty()
    }

    /// Returns a client for short requests.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.build(self.builder(self.servers(), TIMEOUT)?)
    }

    /// Returns a client for short requests to one node. It does not wait for a node that is down.
    pub(crate) fn client_of(&self, url: &str) -> Result<Client, Failure> {
        self.build(self.builder(&[url.to_owned()], TIMEOUT)?.connect_timeout(CONNECT_TIMEOUT))
    }

    /// Returns a client for long operations. It has a longer timeout and learns the addresses of
    /// all nodes, so it still works if the nodes in `--server` fail. Fails if none can be reached.
    pub(crate) async fn bulk_client(&self) -> Result<Client, Failure> {
        let client = self.build(self.builder(self.servers(), BULK_TIMEOUT)?)?;
        match client.learn_servers().await {
            Ok(()) => Ok(client),
            Err(error) if matches!(error.last_failure(), Some(Cause::Unreachable { .. })) => {
                Err(error.into())
            }
            // The operation reports it.
            Err(ferry_client::Error::Refused(problem)) if problem.status == 401 => Ok(client),
            Err(error) => {
                // Not fatal: the operation itself retries, and reports the error if it persists.
                let line = Failure::from(error).line().unwrap_or_default();
                eprintln!("ferry: cannot get the addresses of the other nodes: {line}");
                Ok(client)
            }
        }
    }

    /// Returns the time limit of each request of a long operation.
    pub(crate) fn bulk_timeout(&self) -> Duration {
        self.timeout_ms.map_or(BULK_TIMEOUT, Duration::from_millis)
    }

    /// Returns the authority that signs the certificates of the nodes, in PEM format.
    pub(crate) fn authority(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(path) = &self.authority else { return Ok(None) };
        ferry_types::encoding::read(path).map(Some).map_err(|error| {
            Failure::new(format!("cannot read the authority in {}: {error}", path.display()))
        })
    }

    /// Returns the secret of the API key. It cannot be given on the command line, which other users
    /// of the machine can read.
    pub(crate) fn api_key(&self) -> Result<Option<Secret>, Failure> {
        if let Some(path) = self.api_key_file() {
            return Ok(Some(read_api_key(&path)?));
        }
        let Some(text) = variable("FERRY_API_KEY") else { return Ok(None) };
        let secret = text
            .to_string_lossy()
            .parse::<Secret>()
            .map_err(|error| Failure::new(format!("FERRY_API_KEY is not valid: {error}")));
        secret.map(Some)
    }

    /// Returns the file with the API key, unless the key is in `FERRY_API_KEY`.
    fn api_key_file(&self) -> Option<PathBuf> {
        let default =
            || variable("FERRY_API_KEY_FILE").filter(|_| variable("FERRY_API_KEY").is_none());
        self.api_key_file.clone().or_else(|| default().map(Into::into))
    }

    /// A time limit that the user has chosen also lets the command wait for nodes that are starting.
    fn builder(&self, servers: &[String], timeout: Duration) -> Result<ClientBuilder, Failure> {
        let limit = |default| self.timeout_ms.map_or(default, Duration::from_millis);
        let builder = self.credentials()?.servers(servers).stale_reads(self.stale);
        Ok(builder.timeout(limit(timeout)).connect_timeout(limit(CONNECT_TIMEOUT)))
    }

    /// Adds the sealing keys. `FERRY_PREFIX` does not apply, because operators need the real names.
    fn build(&self, builder: ClientBuilder) -> Result<Client, Failure> {
        if let Some(announces_keys) = self.passes_envelopes {
            return Ok(builder.build()?.passing_envelopes(announces_keys));
        }
        let default = || variable("FERRY_SEALING_KEYS_FILE").map(Into::into);
        let keys = self.sealing_keys_file.clone().or_else(default).map(SealingKeys::read);
        Ok(builder.sealing_keys(keys.transpose()?.unwrap_or_default()).build()?)
    }

    /// Returns the settings of a client with the API key and the authority.
    pub(crate) fn credentials(&self) -> Result<ClientBuilder, Failure> {
        let mut builder =
            Client::builder().user_agent(concat!("ferry-cli/", env!("CARGO_PKG_VERSION")));
        // The client notices changes of the files.
        if let Some(path) = self.api_key_file() {
            builder = builder.api_key_file(path);
        } else if let Some(secret) = self.api_key()? {
            builder = builder.api_key(secret);
        }
        if let Some(path) = &self.authority {
            builder = builder.authority(path);
        }
        Ok(builder)
    }
}

/// Returns the value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

impl ClientCommand {
    /// Returns the value for [`Global::passes_envelopes`].
    pub(crate) const fn passes_envelopes(&self) -> Option<bool> {
        if let Self::Push(push) = self {
            return Some(push.sealed);
        }
        let passes =
            matches!(self, Self::Relay(_) | Self::Backup(_) | Self::Export(_) | Self::Import(_));
        if passes { Some(false) } else { None }
    }

    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Dev(dev) => dev.run(global.output()).await,
            Self::Enqueue(enqueue) => enqueue.run(global).await,
            Self::Dequeue(dequeue) => dequeue.run(global).await,
            Self::Ack(ack) => ack.run(global).await,
            Self::Nack(nack) => nack.run(global).await,
            Self::Extend(extend) => extend.run(global).await,
            Self::Release(release) => release.run(global).await,
            Self::Work(work) => work.run(global).await,
            Self::Push(push) => push.run(global).await,
            Self::Relay(relay) => relay.run(global).await,
            Self::Tasks(tasks) => tasks.run(global).await,
            Self::Events(events) => events.run(global).await,
            Self::Queues(queues) => queues.run(global).await,
            Self::Forecast(forecast) => forecast.run(global).await,
            Self::History(history) => history.run(global).await,
            Self::Failures(failures) => failures.run(global).await,
            Self::Types(types) => types.run(global).await,
            Self::Limits(limits) => limits.run(global).await,
            Self::Schedules(schedules) => schedules.run(global).await,
            Self::Workflows(workflows) => workflows.run(global).await,
            Self::Workers(workers) => workers.run(global).await,
            Self::Cluster(cluster) => cluster.run(global).await,
            Self::ApiKeys(api_keys) => api_keys.run(global).await,
            Self::Audit(audit) => audit.run(global).await,
            Self::Backup(backup) => backup.run(global).await,
            Self::Inspect(inspect) => inspect.run(global.output()).await,
            Self::Export(export) => export.run(global).await,
            Self::Import(import) => import.run(global).await,
            Self::Prove(prove) => prove.run(global).await,
            Self::Bench(bench) => bench.run(global).await,
        }
    }
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
