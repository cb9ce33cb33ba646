//! The options for the settings of a queue.

use clap::{Arg, Args};
use ferry_api::AssignPolicy;
use ferry_types::QueueName;
use serde_json::{Value, json};

use crate::arguments::{self, RateLimit};
use crate::failure::Failure;

/// The settings that the command line names.
#[derive(Debug, Args)]
pub(super) struct Settings {
    /// Lease duration [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Failed attempts before a task is dead; 0 means unlimited [default: 25]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// Lost leases before a task is dead; 0 means unlimited [default: 25]
    #[arg(long, value_name = "N")]
    max_lost_leases: Option<u32>,
    /// Maximum duration of an attempt, such as 10m [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    time_limit_ms: Option<u64>,
    /// Backoff after the first failed attempt [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    retry_initial_ms: Option<u64>,
    /// Factor by which the backoff grows with each attempt [default: 2]
    #[arg(long, value_name = "X")]
    retry_multiplier: Option<f64>,
    /// Maximum backoff before jitter [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    retry_max_ms: Option<u64>,
    /// Random part of the backoff, from 0 (none) to 1 [default: 0.1]
    #[arg(long, value_name = "X")]
    retry_jitter: Option<f64>,
    /// Maximum number of unfinished tasks [default: unlimited]
    #[arg(long, value_name = "N")]
    max_tasks: Option<u64>,
    /// Maximum size of all unfinished tasks, such as 10MB [default: unlimited]
    #[arg(long, value_name = "SIZE", value_parser = arguments::size)]
    max_bytes: Option<u64>,
    /// Time to live, counted from when a task is due [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    ttl_ms: Option<u64>,
    /// Time to keep succeeded, cancelled and expired tasks [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    result_retention_ms: Option<u64>,
    /// Time to keep dead tasks, such as 7d [default: forever]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    dead_retention_ms: Option<u64>,
    /// Maximum number of leased tasks [default: unlimited]
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u64>,
    /// Maximum rate at which tasks are leased, such as 5/s or 1/h [default: unlimited]
    #[arg(long, value_name = "RATE", value_parser = arguments::rate)]
    rate: Option<RateLimit>,
    /// Maximum number of tasks leased at once after an idle period [default: one second's worth]
    #[arg(long, value_name = "N", requires = "rate")]
    burst: Option<u64>,
    /// Maximum number of leased tasks with the same key [default: 1; unlimited in a fair queue]
    #[arg(long, value_name = "N")]
    key_concurrency: Option<u64>,
    /// Maximum rate at which the tasks of each key are leased, such as 10/s [default: unlimited]
    #[arg(long, value_name = "RATE", value_parser = arguments::rate)]
    key_rate: Option<RateLimit>,
    /// Maximum number of tasks of an idle key that are leased at once [default: one second's worth]
    #[arg(long, value_name = "N", requires = "key_rate")]
    key_burst: Option<u64>,
    /// Make the queue fair: keys take turns, regardless of the priority and age of their tasks
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    fair: Option<bool>,
    /// Refuse values that are not sealed, and workers without keys
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    sealed: Option<bool>,
    /// Assignment policy: pull, least_loaded, best_fit, or spread=LABEL [default: pull]
    #[arg(long, value_name = "POLICY", value_parser = assign_policy)]
    assign: Option<AssignPolicy>,
    /// Queue to which tasks move when they die [default: they stay here]
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<QueueName>,
    /// A text that has no effect, such as owner=billing; repeatable
    #[arg(long = "annotation", value_name = "NAME=VALUE", value_parser = arguments::label)]
    annotations: Vec<(String, String)>,
}

impl Settings {
    /// Returns the settings that were given as JSON.
    pub(super) fn named(&self) -> Value {
        let mut settings = json!({
            "lease_ms": self.lease_ms,
            "max_attempts": self.max_attempts,
            "max_lost_leases": self.max_lost_leases,
            "time_limit_ms": self.time_limit_ms,
            "retry": {
                "initial_ms": self.retry_initial_ms,
                "multiplier": self.retry_multiplier,
                "max_ms": self.retry_max_ms,
                "jitter": self.retry_jitter,
            },
            "max_tasks": self.max_tasks,
            "max_bytes": self.max_bytes,
            "ttl_ms": self.ttl_ms,
            "result_retention_ms": self.result_retention_ms,
            "dead_retention_ms": self.dead_retention_ms,
            "max_concurrency": self.max_concurrency,
            "rate": self.rate.map(|rate| rate.with_burst(self.burst)),
            "key_concurrency": self.key_concurrency,
            "key_rate": self.key_rate.map(|rate| rate.with_burst(self.key_burst)),
            "fair": self.fair,
            "sealed": self.sealed,
            "assign": self.assign,
            "dead_letter_queue": self.dead_letter_queue,
            "annotations": self.annotations.iter().cloned().collect::<Value>(),
        });
        remove_missing(&mut settings);
        settings
    }
}

/// Removes fields that are `null`, and objects that have no other fields.
fn remove_missing(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(remove_missing);
        fields.retain(|_, value| !value.is_null() && *value != json!({}));
    }
}

fn assign_policy(text: &str) -> Result<AssignPolicy, String> {
    match text {
        "pull" => Ok(AssignPolicy::Pull),
        "least_loaded" => Ok(AssignPolicy::LeastLoaded),
        "best_fit" => Ok(AssignPolicy::BestFit),
        _ => match text.strip_prefix("spread=") {
            Some(label) if !label.is_empty() => Ok(AssignPolicy::Spread(label.to_owned())),
            _ => Err("must be pull, least_loaded, best_fit, or spread=LABEL".to_owned()),
        },
    }
}

/// Removes the default from the help of an option.
pub(super) fn without_default(option: Arg) -> Arg {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [default:") {
        Some((meaning, _)) => option.help(meaning.to_owned()),
        None => option,
    }
}

/// Adds the resets of settings to `changes`, each by the name of its option or of its field.
pub(super) fn with_resets(changes: &Value, names: &[String]) -> Result<Value, Failure> {
    let mut all = changes.clone();
    for name in names {
        let (field, inner) = field_of(name);
        let given = inner.as_ref().map_or(&changes[&field], |inner| &changes[&field][inner]);
        if !given.is_null() {
            return Err(Failure::new(format!(
                "--reset {name} contradicts another option; remove one"
            )));
        }
        match inner {
            None => all[field] = Value::Null,
            Some(_) if all.get(&field).is_some_and(Value::is_null) => {}
            Some(inner) => all[field][inner] = Value::Null,
        }
    }
    Ok(all)
}

/// Returns the field of a setting, and the one inside it.
fn field_of(name: &str) -> (String, Option<String>) {
    const DURATIONS: [&str; 7] = [
        "lease",
        "time_limit",
        "retry_initial",
        "retry_max",
        "ttl",
        "result_retention",
        "dead_retention",
    ];
    let mut field = name.replace('-', "_");
    if DURATIONS.contains(&field.as_str()) {
        field += "_ms";
    }
    match field.strip_prefix("retry_") {
        Some(inner) => ("retry".into(), Some(inner.into())),
        None if field == "burst" => ("rate".into(), Some(field)),
        None if field == "key_burst" => ("key_rate".into(), Some("burst".into())),
        None => (field, None),
    }
}
