use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, value_parser};
use ferry_server::{Config, ConfigKey, ConfigSource, KEYS, Kind};

use crate::failure::Failure;

/// Maximum time to wait for blocked threads after the node has stopped.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs one node. Has a flag for each configuration key.
#[derive(Debug)]
pub(crate) struct Serve {
    source: ConfigSource,
}

const EXAMPLES: &str = "\
Each setting can be given in the configuration file, as an environment variable (FERRY_DATA_DIR \
for --data-dir) or as a flag. Flags override environment variables, which override the file.

Examples:
  ferry serve --config /etc/ferry/ferry.toml
  ferry serve --config ferry.toml --log debug";

impl Serve {
    /// Runs the node until a signal stops it.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let config = load_config(&self.source)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(config.worker_threads)
            .enable_all()
            .build()
            .map_err(|error| Failure::new(format!("cannot start threads: {error}")))?;
        let outcome = runtime.block_on(Box::pin(ferry_server::run(config)));
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        outcome.map_err(|error| Failure::new(error.to_string()))
    }
}

/// Reads the configuration of a node from `source` and the environment.
pub(crate) fn load_config(source: &ConfigSource) -> Result<Config, Failure> {
    // Variables that are not valid Unicode cannot be settings.
    let environment = std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)));
    Config::load(source, environment).map_err(|problems| Failure::new(problems.to_string()))
}

impl Args for Serve {
    fn augment_args(command: clap::Command) -> clap::Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("Configuration file (TOML)");
        let command = command.about("Run one node").after_help(EXAMPLES).arg(config);
        command.args(KEYS.iter().map(flag))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Serve {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Vec::new();
        for key in KEYS {
            let values = matches.get_many::<String>(key.name).into_iter().flatten();
            flags.extend(values.map(|value| (key.name.to_owned(), value.clone())));
        }
        let file = matches.get_one::<PathBuf>("config").cloned();
        Ok(Self { source: ConfigSource { file, flags } })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn flag(key: &ConfigKey) -> Arg {
    let help = format!("{} [default: {}]", key.meaning, key.default.describe());
    // Leaked, because clap requires a static string. The number of keys limits the leak.
    let long: &'static str = Box::leak(key.flag().into_boxed_str());
    let flag = Arg::new(key.name).long(long).help(help).value_parser(value_parser!(String));
    match key.kind {
        Kind::Boolean => flag.value_name("BOOL").num_args(0..=1).default_missing_value("true"),
        Kind::Members => flag.value_name("ID@HTTP@PEER").action(ArgAction::Append),
        Kind::Integer { .. } => flag.value_name("N"),
        Kind::Address => flag.value_name("HOST:PORT"),
        Kind::Url => flag.value_name("URL"),
        Kind::Hosts | Kind::Clients => flag.value_name("NAMES"),
        Kind::File => flag.value_name("FILE"),
        Kind::Digests => flag.value_name("DIGESTS"),
        Kind::Text | Kind::Choice(_) => flag.value_name("TEXT"),
    }
}
