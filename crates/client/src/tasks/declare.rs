//! Sends the queues and schedules of an application to the cluster, which compares them.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_api::routes::{self, Route};
use ferry_api::{Code, DeclareMode, Declared, DeclaredItem};
use ferry_types::QueueName;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::App;
use super::errors::invalid;
use crate::Error;

/// Number of sessions without a newer worker after which an earlier version counts as a rollback.
const ROLLBACK_SESSIONS: u64 = 6;
/// Time after which an old cluster may have been upgraded.
const UPGRADE_MS: u64 = 60_000;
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
    /// None, and no queue is created. The worker warns of differences.
    Never,
}

pub(super) struct Declaration {
    app: App,
    body: Value,
    /// The last answer.
    pub(super) report: Declared,
}

impl App {
    /// Makes the queue settings and schedules of this code current, even if it is earlier code. Call it
    /// in each deploy. It needs the permission `manage`, and workers then need only `consume`.
    ///
    /// # Errors
    /// The cluster rejects a value, or a permission is missing.
    pub async fn declare(&self, mode: Declare, prunes_schedules: bool) -> Result<Declared, Error> {
        self.client()?;
        let mut declaration = Declaration::new(self.clone(), &[], mode, prunes_schedules, 0);
        if mode != Declare::Never {
            declaration.body["mode"] = json!(DeclareMode::Deploy);
        }
        declaration.send().await.map(|()| declaration.report)
    }
}

impl Declaration {
    pub(super) fn new(
        app: App,
        served: &[QueueName],
        mode: Declare,
        prune: bool,
        session_ms: u64,
    ) -> Self {
        let (declared, mut queues) = (&app.declared, app.declared.queues.clone());
        for name in served {
            queues.entry(name.to_string()).or_insert_with(|| json!({}));
        }
        for (name, options) in declared.options_of_types().filter(|_| declared.shares_options) {
            queues.entry(declared.queue_of(name).to_string()).or_default()["types"][name] = options;
        }
        let body = json!({
            "mode": if mode == Declare::Never { DeclareMode::Check } else { DeclareMode::Start },
            "force": mode == Declare::Always,
            "prune": prune,
            "rollback_after_ms": ROLLBACK_SESSIONS * session_ms,
            "queues": queues,
            "schedules": declared.schedules,
        });
        Self { app, body, report: Declared::default() }
    }

    pub(super) async fn send(&mut self) -> Result<(), Error> {
        let home = Some(self.app.declared.home.as_str());
        let report = match self.app.client.write(routes::PUT_APPLICATION, home, &self.body).await {
            Err(Error::Refused(it)) if matches!(it.code, Code::NotFound | Code::BodyTooLarge) => {
                self.send_singly().await?
            }
            Err(Error::Refused(it)) if it.status == 400 => return Err(Error::Invalid(it.detail)),
            other => {
                let report: Declared = other?;
                (self.body["mode"], self.body["force"]) =
                    (json!(DeclareMode::Rollback), json!(false));
                report
            }
        };
        report.changed.iter().for_each(|item| info!("{}", item.detail));
        report.kept.iter().for_each(|item| info!("{}; {ADVICE}", item.detail));
        let is_new =
            |item: &&DeclaredItem| self.report.unapplied.iter().all(|it| it.detail != item.detail);
        for DeclaredItem { detail, code, .. } in report.unapplied.iter().filter(is_new) {
            match code {
                Some(Code::ScheduleNotFound) => warn!("{detail}; {ADVICE}"),
                Some(_) | None => warn!("{detail}"),
            }
        }
        self.report = report;
        Ok(())
    }

    pub(super) async fn repeat(mut self) {
        while let Some(pause_ms) = self.report.repeat_ms {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            if let Err(error) = self.send().await {
                warn!(%error, "cannot check for newer workers");
            }
        }
    }

    /// Creates what an older cluster lacks, and overwrites only if it is forced to.
    async fn send_singly(&self) -> Result<Declared, Error> {
        let (mut report, mode) = (Declared::default(), &self.body["mode"]);
        report.repeat_ms = Some(UPGRADE_MS);
        let all = |kind| serde_json::from_value::<BTreeMap<String, Value>>(self.body[kind].clone());
        let (mut queues, schedules) =
            (all("queues").unwrap_or_default(), all("schedules").unwrap_or_default());
        let named = queues
            .values()
            .map(|it| &it["dead_letter_queue"])
            .chain(schedules.values().map(|it| &it["queue"]));
        for name in named.filter_map(|it| Some(it.as_str()?.to_owned())).collect::<Vec<_>>() {
            queues.entry(name).or_insert_with(|| json!({}));
        }
        for (get, items) in [(routes::GET_QUEUE, queues), (routes::GET_SCHEDULE, schedules)] {
            for (name, mut wanted) in items {
                let types = wanted.as_object_mut().and_then(|fields| fields.remove("types"));
                let unshared = types.map(|_| "shared options need format level 4".into());
                if let Some(reason) = self.send_one(get, &name, wanted).await?.or(unshared) {
                    if mode == "deploy" {
                        return Err(invalid(&format!("cannot declare {name}"), reason));
                    }
                    report
                        .unapplied
                        .push(DeclaredItem::new(format!("cannot declare {name}: {reason}")));
                }
            }
        }
        Ok(report)
    }

    /// Returns the reason why the cluster differs afterwards.
    async fn send_one(
        &self,
        get: Route,
        name: &str,
        mut wanted: Value,
    ) -> Result<Option<String>, Error> {
        let (client, is_queue) = (&self.app.client, get == routes::GET_QUEUE);
        let (route, stored) = match client.read::<Value>(get, Some(name), &json!({})).await {
            Err(Error::Refused(it)) if matches!(it.status, 403 | 404) && is_queue => {
                (routes::PUT_QUEUE, Value::Null)
            }
            Err(Error::Refused(it)) if matches!(it.status, 403 | 404) => {
                (routes::PUT_SCHEDULE, Value::Null)
            }
            stored if is_queue => (routes::CHANGE_QUEUE, stored?["settings"].take()),
            stored => (routes::PUT_SCHEDULE, stored?),
        };
        if !stored.is_null() && contains(&stored, &wanted) {
            return Ok(None);
        } else if self.body["mode"] == "check" {
            return Ok(Some("it may be missing or differ; the cluster is too old to check".into()));
        } else if !stored.is_null() && self.body["force"] != true {
            return Ok(Some(format!(
                "it differs, and the cluster is too old to say why; {ADVICE}"
            )));
        } else if !is_queue {
            wanted["paused"] = json!(stored["paused"] == true);
        }
        match client.write::<Value>(route, Some(name), &wanted).await {
            Err(Error::Refused(it)) if it.status == 403 => {
                Ok((wanted != json!({})).then_some(it.detail))
            }
            Err(Error::Refused(it)) => Err(invalid(&format!("cannot declare {name}"), it.detail)),
            other => other.map(|_| None),
        }
    }
}

/// Returns true if a document has all the wanted values, and perhaps more fields.
fn contains(stored: &Value, wanted: &Value) -> bool {
    match wanted.as_object() {
        Some(fields) => fields.iter().all(|(name, value)| contains(&stored[name], value)),
        None => stored == wanted || stored.as_f64().is_some_and(|it| Some(it) == wanted.as_f64()),
    }
}
