//! Follows one task, on any node.

use std::collections::VecDeque;
use std::time::Duration;

use ferry_api::{WatchEvent, routes};
use ferry_types::TaskId;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::call::Call;
use crate::streams::{EVENTS_SILENCE_MAX, Lines};
use crate::{Client, Error};

const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// The events of a task until its end. If a node fails, another one continues without a gap.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    task: TaskId,
    lines: Option<Lines>,
    last_id: Option<String>,
    /// The id of the event that is being received.
    next_id: Option<String>,
    /// That event, until its values are open.
    unopened: Option<Box<RawValue>>,
    has_ended: bool,
    /// The events of a capture, which has no cluster.
    known: VecDeque<Box<RawValue>>,
}

impl Client {
    /// Watches the state, progress, steps, output and result of a task.
    pub fn watch(&self, task: TaskId) -> Watch {
        let (client, known) = (self.clone(), VecDeque::new());
        let (lines, last_id, next_id, unopened) = Default::default();
        Watch { client, task, lines, last_id, next_id, unopened, has_ended: false, known }
    }
}

impl Watch {
    /// Starts after the event with a [`last_id`](Self::last_id), or after the chunk with this number.
    #[must_use]
    pub fn after(self, id: impl Into<String>) -> Self {
        Self { last_id: Some(id.into()), lines: None, unopened: None, ..self }
    }

    pub(crate) fn with_events(self, events: impl Iterator<Item = WatchEvent>) -> Self {
        Self {
            known: events.map(|event| crate::client::json(&event)).collect(),
            has_ended: true,
            ..self
        }
    }

    /// Returns the id of the last event.
    pub fn last_id(&self) -> Option<&str> {
        self.last_id.as_deref()
    }

    /// Returns the next event, or `None` after the last one. Cancel-safe.
    ///
    /// # Errors
    /// The errors of [`Request::send`](crate::Request::send). The next call tries again.
    pub async fn next(&mut self) -> Result<Option<WatchEvent>, Error> {
        let Some(json) = self.next_json().await? else { return Ok(None) };
        let event = ferry_api::read_response(json.get().as_bytes());
        event.map(Some).map_err(|error| Error::Invalid(format!("an event cannot be read: {error}")))
    }

    /// Like [`next`](Self::next), but keeps the fields that this library does not know.
    ///
    /// # Errors
    /// See [`next`](Self::next).
    pub async fn next_json(&mut self) -> Result<Option<Box<RawValue>>, Error> {
        #[derive(Deserialize)]
        struct Last {
            end: bool,
        }
        while !self.has_ended {
            if let Some(json) = &self.unopened {
                let decoded = self.client.decode(json.get().as_bytes()).await?;
                self.last_id = self.next_id.take().or(self.last_id.take());
                self.has_ended = serde_json::from_str(json.get()).is_ok_and(|it: Last| it.end);
                let decoded = decoded.and_then(|it| RawValue::from_string(it).ok());
                return Ok(decoded.or(self.unopened.take()));
            }
            let Some(line) = self.next_line().await? else { continue };
            if let Some(id) = line.strip_prefix(b"id:") {
                self.next_id = Some(String::from_utf8_lossy(id.trim_ascii()).into_owned());
            } else if let Some(data) = line.strip_prefix(b"data:") {
                self.unopened = serde_json::from_slice(data).ok();
            }
        }
        self.lines = None;
        Ok(self.known.pop_front())
    }

    /// Returns `None` if the stream has broken.
    async fn next_line(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let lines = match &mut self.lines {
            Some(lines) => lines,
            None => {
                let query =
                    self.last_id.iter().map(|id| ("after".to_owned(), id.clone())).collect();
                let call = Call {
                    query,
                    ..self.client.call(routes::WATCH_TASK, Some(&self.task.to_string()))
                };
                let (response, server) = call.open(&self.client.shared).await?;
                self.lines.insert(Lines::new(&self.client, &server, response, EVENTS_SILENCE_MAX))
            }
        };
        let line = lines.next().await.ok().flatten();
        if line.is_none() {
            self.lines = None;
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
        Ok(line)
    }
}
