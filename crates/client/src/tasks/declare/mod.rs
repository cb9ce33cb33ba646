//! Creates the queues and schedules of an application, and applies what its code has changed.
//!
//! 1. A value is applied if it differs from the one that was last declared. Otherwise it stays as an
//!    operator has set it.
//! 2. The declarations of an earlier version wait until no worker of a later one is left.

mod record;

use std::collections::BTreeSet;
use std::time::Duration;

use ferry_api::Code;
use ferry_api::routes::{self, Route};
use ferry_types::QueueName;
use serde_json::{Value, json};
use tracing::{info, warn};

pub(super) use self::record::digest;
use self::record::{Fields, Record, digests, flattened, is_among, nested, version_of};
use super::App;
use super::errors::invalid;
use crate::Error;

/// The label of a worker that has the version of its declarations.
pub(super) const LABEL: &str = "ferry.declared";
/// Number of sessions without a newer worker after which an earlier version counts as a rollback.
const ROLLBACK_SESSIONS: u32 = 6;
const TIMING: [&str; 3] = ["cron", "every_ms", "timezone"];
const OTHER_FIELDS: [&str; 6] = ["catch_up", "overlap", "jitter_ms", "queue", "task", "paused"];
const ADVICE: &str = "Declare::Always applies the code";

/// The queue settings and schedules that a worker applies when it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Declare {
    /// The values that the code has changed.
    #[default]
    Changes,
    /// All values of the code.
    Always,
    /// None, and no queue is created.
    Never,
}

pub(super) struct Declaration {
    app: App,
    queues: Fields,
    version: String,
    is_empty: bool,
    has_successors: bool,
    prunes: bool,
}

impl Declaration {
    pub(super) fn new(app: App, served: &[QueueName], prunes: bool) -> Self {
        let (declared, mut queues) = (&app.declared, app.declared.queues.clone());
        let targets = declared.queues.values().map(|it| &it["dead_letter_queue"]);
        let named = targets
            .chain(declared.schedules.values().map(|it| &it["queue"]))
            .filter_map(Value::as_str);
        for name in named.chain(served.iter().map(QueueName::as_str)) {
            queues.entry(name.into()).or_insert_with(|| json!({}));
        }
        let version = version_of(&queues, &declared.schedules);
        let is_empty = version == version_of(&Fields::new(), &Fields::new());
        Self { app, queues, version, is_empty, has_successors: false, prunes }
    }

    /// Returns the value of the worker's [`LABEL`].
    pub(super) async fn start(&mut self, mode: Declare) -> Result<Option<String>, Error> {
        if mode != Declare::Never {
            let home = self.home_record().await?;
            self.version = home.identify(&self.version);
            self.has_successors = !home.later_than(&self.version).is_empty();
            if mode == Declare::Always || home.newer_than(&self.version).is_empty() {
                self.apply(mode == Declare::Always).await?;
            } else if !self.is_empty {
                warn!(
                    "this code has earlier queue settings or schedules than the cluster; \
                       they apply once no newer worker is left"
                );
            }
        }
        Ok((!self.is_empty).then(|| self.version.clone()))
    }

    /// Applies the declarations of an earlier version once the newer workers are gone.
    pub(super) async fn roll_back(self, session: Duration) {
        let mut quiet = 0;
        if !self.has_successors {
            return;
        }
        loop {
            tokio::time::sleep(session).await;
            quiet = if self.is_alone().await.unwrap_or(false) { quiet + 1 } else { 0 };
            if quiet == ROLLBACK_SESSIONS {
                quiet = 0;
                if let Err(error) = self.apply(false).await {
                    warn!(%error, "cannot apply the declarations");
                }
            }
        }
    }

    /// Returns true if a newer version was applied last, and certainly has no worker.
    async fn is_alone(&self) -> Result<bool, Error> {
        let home = self.home_record().await?;
        let newer = home.newer_than(&self.version);
        for queue in self.queues.keys() {
            if newer.is_empty() || !self.may_read(queue).await? {
                return Ok(false);
            }
        }
        let workers = self.list(routes::LIST_WORKERS, "workers").await?;
        Ok(!workers
            .iter()
            .filter_map(|it| it["labels"][LABEL].as_str())
            .any(|it| is_among(it, newer, &self.version)))
    }

    async fn apply(&self, is_forced: bool) -> Result<(), Error> {
        let (declared, mut is_complete) = (&self.app.declared, true);
        for (name, whole) in &self.queues {
            is_complete &= self.declare_queue(name, whole, is_forced).await?;
        }
        let settings = self.settings(&declared.home).await?;
        let mut home = Record::of(&settings);
        for (name, whole) in &declared.schedules {
            is_complete &= self.declare_schedule(name, whole, &mut home, is_forced).await?;
        }
        let existing = self.list(routes::LIST_SCHEDULES, "schedules").await?;
        let existing: Vec<String> =
            existing.iter().filter_map(|it| Some(it["schedule"].as_str()?.into())).collect();
        if is_complete && !(self.is_empty && home.versions.is_empty()) {
            home.set_version(&self.version, &declared.schedules, &existing);
        }
        if let Some(text) = home.change_of(&settings) {
            self.write(routes::CHANGE_QUEUE, &declared.home, json!({"declared": text}), false)
                .await?;
        }
        for name in existing.iter().filter(|it| !declared.schedules.contains_key(*it)) {
            if self.prunes && home.dropped.contains(name) {
                if self.write(routes::DELETE_SCHEDULE, name, Value::Null, true).await? {
                    info!("deleted the schedule {name}, which the code no longer declares");
                }
            } else if name.starts_with(&format!("{}.", declared.home)) {
                warn!("the application does not declare the schedule {name}");
            }
        }
        Ok(())
    }

    /// Returns false if a permission is missing.
    async fn declare_queue(
        &self,
        name: &str,
        whole: &Value,
        is_forced: bool,
    ) -> Result<bool, Error> {
        let (wanted, mut settings) = (flattened(whole), self.settings(name).await?);
        if settings.is_null() {
            if !self.write(routes::PUT_QUEUE, name, whole.clone(), !wanted.is_empty()).await? {
                return Ok(wanted.is_empty());
            }
            settings = self.settings(name).await?;
        }
        let (actual, declared, mut record) =
            (flattened(&settings), digests(&wanted), Record::of(&settings));
        let mut changes = wanted.clone();
        changes.retain(|key, value| {
            actual.get(key) != Some(value)
                && (is_forced || declared.get(key) != record.settings.get(key))
        });
        let mut body = nested(changes.clone());
        // A part cannot stand alone if an operator has removed the whole.
        for (key, value) in
            body.as_object_mut().into_iter().flatten().filter(|it| settings[it.0].is_null())
        {
            *value = whole[key].clone();
        }
        record.settings.extend(declared);
        if let Some(text) = record.change_of(&settings) {
            body["declared"] = text.into();
        }
        if body != json!({})
            && !self.write(routes::CHANGE_QUEUE, name, body, !changes.is_empty()).await?
        {
            return Ok(changes.is_empty());
        }
        report(&format!("the queue {name}"), &actual, &wanted, |key| changes.contains_key(key));
        Ok(true)
    }

    async fn declare_schedule(
        &self,
        name: &String,
        whole: &Value,
        home: &mut Record,
        is_forced: bool,
    ) -> Result<bool, Error> {
        let (wanted, mut actual) = (
            flattened(whole),
            flattened(&self.read(routes::GET_SCHEDULE, Some(name), json!({})).await?),
        );
        actual.retain(|key, _| {
            TIMING.iter().chain(&OTHER_FIELDS).any(|it| key.split('.').next() == Some(it))
        });
        let (declared, exists) = (digests(&wanted), !actual.is_empty());
        let earlier = home
            .schedules
            .get(name)
            .filter(|_| !is_forced && (exists || !home.dropped.contains(name)));
        let keys = wanted
            .keys()
            .chain(actual.keys())
            .map(String::as_str)
            .chain(TIMING)
            .filter(|key| *key != "paused");
        let mut changed: BTreeSet<_> = keys
            .filter(|key| earlier.is_none_or(|it| it.get(*key) != declared.get(*key)))
            .collect();
        if TIMING.iter().any(|key| changed.contains(key)) {
            changed.extend(
                TIMING
                    .iter()
                    .filter(|_| wanted.contains_key("cron") != actual.contains_key("cron")),
            );
        } else if !exists
            && (changed.is_empty()
                || self.may_read(whole["queue"].as_str().unwrap_or_default()).await?)
        {
            warn!("the schedule {name} was deleted, or the API key cannot read it; {ADVICE}");
            return Ok(true);
        }
        if !changed.is_empty() {
            let kept = actual.clone().into_iter().filter(|it| !changed.contains(&*it.0));
            let new = wanted.clone().into_iter().filter(|it| !exists || changed.contains(&*it.0));
            let body = nested(kept.chain(new).collect());
            let is_needed = wanted.iter().any(|(key, value)| actual.get(key) != Some(value));
            if !self.write(routes::PUT_SCHEDULE, name, body, is_needed).await? {
                return Ok(!is_needed);
            }
            home.schedules.insert(name.clone(), declared);
        }
        if exists {
            report(&format!("the schedule {name}"), &actual, &wanted, |key| changed.contains(key));
        }
        Ok(true)
    }

    async fn home_record(&self) -> Result<Record, Error> {
        Ok(Record::of(&self.settings(&self.app.declared.home).await?))
    }

    async fn settings(&self, queue: &str) -> Result<Value, Error> {
        let mut document =
            self.read(routes::GET_QUEUE, Some(queue), json!({"declared": true})).await?;
        // Older nodes reject the parameter.
        if document.is_null() {
            document = self.read(routes::GET_QUEUE, Some(queue), json!({})).await?;
        }
        Ok(document.get("settings").cloned().unwrap_or_default())
    }

    /// Returns true if the API key sees the schedules and all workers of a queue.
    async fn may_read(&self, queue: &str) -> Result<bool, Error> {
        Ok(!self
            .read(routes::LIST_TASKS, None, json!({"queue": queue, "limit": 1}))
            .await?
            .is_null())
    }

    async fn list(&self, route: Route, field: &str) -> Result<Vec<Value>, Error> {
        let (mut items, mut query) = (Vec::new(), json!({"limit": 1_000}));
        loop {
            let page = self.read(route, None, query.clone()).await?;
            items.extend(page[field].as_array().into_iter().flatten().cloned());
            let Some(token) = page["next_page_token"].as_str() else { return Ok(items) };
            query["page_token"] = token.into();
        }
    }

    /// Returns `null` if a document does not exist, or the API key may not read it.
    async fn read(&self, route: Route, name: Option<&str>, query: Value) -> Result<Value, Error> {
        match self.app.client.read(route, name, &query).await {
            Err(Error::Refused(problem)) if matches!(problem.status, 400 | 403 | 404) => {
                Ok(Value::Null)
            }
            other => other,
        }
    }

    /// Returns false without the permission `manage`. The worker then goes on.
    async fn write(
        &self,
        route: Route,
        name: &str,
        body: Value,
        is_needed: bool,
    ) -> Result<bool, Error> {
        let client = &self.app.client;
        let request = if body.is_null() {
            client.act::<Value>(route, name)
        } else {
            client.write(route, Some(name), &body)
        };
        match request.await {
            Err(Error::Refused(problem)) if problem.code == Code::ScheduleNotFound => Ok(false),
            Err(Error::Refused(problem)) if problem.code == Code::Forbidden => {
                if is_needed {
                    warn!("cannot declare {name}: the API key lacks the permission `manage`");
                }
                Ok(false)
            }
            Err(Error::Refused(problem)) => {
                Err(invalid(&format!("cannot declare {name}"), problem.detail))
            }
            other => other.map(|_| true),
        }
    }
}

/// Logs the values that the code has changed, and those that an operator has.
fn report(subject: &str, actual: &Fields, wanted: &Fields, is_changed: impl Fn(&str) -> bool) {
    for (key, value) in wanted.iter().filter(|(key, value)| actual.get(*key) != Some(value)) {
        // An input may be secret.
        let (old, new) = match key.starts_with("task.payload") {
            true => ("one value".into(), "another".into()),
            false => (json!(actual.get(key)).to_string(), value.to_string()),
        };
        match is_changed(key) {
            true => info!("changed {key} of {subject} from {old} to {new}"),
            false => info!("{key} of {subject} stays {old}, and the code has {new}; {ADVICE}"),
        }
    }
}
