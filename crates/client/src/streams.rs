use std::collections::BTreeMap;
use std::time::Duration;

use ferry_api::headers::FERRY_INDEX;
use ferry_api::{EventDocument, TaskDocument, routes};
use ferry_types::{LogIndex, QueueName, WorkerName};
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::call::Call;
use crate::client::json;
use crate::servers::Server;
use crate::{Cause, Client, Error, lookout};

/// Time without any data after which a stream of assignments counts as lost. Nodes send an empty
/// line every 3 seconds.
const ASSIGNMENTS_SILENCE_MAX: Duration = Duration::from_secs(10);
/// Time without any data after which a stream of events counts as lost. Nodes send a comment every
/// 15 seconds.
pub(crate) const EVENTS_SILENCE_MAX: Duration = Duration::from_secs(40);

/// Fields that distinguish an invalid task from another kind of item.
const TASK_FIELDS: &[&str] = &["id", "queue", "state", "enqueued_at"];

/// Fields that distinguish an invalid change to a task from another kind of change.
const CHANGE_FIELDS: &[&str] = &["task", "queue", "change", "state", "attempt"];

/// Stream of the tasks assigned to a registered worker. It starts with the tasks that the worker
/// has already leased, and ends when the leader changes or the worker opens another stream. Then
/// open a new stream, and ignore tasks whose lease is known.
#[derive(Debug)]
pub struct Assignments {
    lines: Lines,
}

/// Stream of the changes to tasks. It ends when its node stops. Then continue on another node with
/// [`Client::events`] and [`last_index`](Self::last_index).
#[derive(Debug)]
pub struct Events {
    lines: Lines,
    last_index: Option<LogIndex>,
    /// The id of the event that is being received.
    next_index: Option<LogIndex>,
    /// True if the event that is being received has a name. Changes to tasks have none.
    is_named: bool,
}

impl Client {
    /// Opens the stream of tasks assigned to a worker. An earlier stream of the worker ends.
    ///
    /// # Errors
    /// The errors of [`Request::send`](crate::Request::send), and [`Error::Refused`] if the worker
    /// is not registered.
    pub async fn assignments(&self, worker: &WorkerName) -> Result<Assignments, Error> {
        let mut call = self.call(routes::ASSIGNMENTS, Some(worker.as_str()));
        self.encode(&mut call).await?;
        let (response, server) = call.open(&self.shared).await?;
        Ok(Assignments { lines: Lines::new(self, &server, response, ASSIGNMENTS_SILENCE_MAX) })
    }

    /// Opens the stream of changes to the tasks of all queues, or of one queue. It starts after a
    /// log index, or with the next change.
    ///
    /// # Errors
    /// The errors of [`Request::send`](crate::Request::send), and [`Error::Refused`] if the events
    /// after this index have been deleted.
    pub async fn events(
        &self,
        queue: Option<&QueueName>,
        after: Option<LogIndex>,
    ) -> Result<Events, Error> {
        let queue = queue.map(|queue| ("queue".to_owned(), queue.to_string()));
        let after_index = after.map(|index| ("after_index".to_owned(), index.to_string()));
        let query = queue.into_iter().chain(after_index).collect();
        let mut call = Call { query, ..self.call(routes::FOLLOW_EVENTS, None) };
        self.encode(&mut call).await?;
        let (response, server) = call.open(&self.shared).await?;
        let index = response.headers().get(FERRY_INDEX).and_then(|value| value.to_str().ok());
        let index = index.and_then(|index| index.parse().ok()).map(LogIndex::new);
        let lines = Lines::new(self, &server, response, EVENTS_SILENCE_MAX);
        Ok(Events { lines, last_index: index.or(after), next_index: None, is_named: false })
    }
}

impl Assignments {
    /// Returns the leader that sends the stream.
    pub(crate) fn leader(&self) -> Option<u64> {
        crate::leader::node(&self.lines.response)
    }

    /// Returns the next task with its lease, or `None` at the end of the stream. Skips other kinds
    /// of items, which newer nodes may send. Cancel-safe.
    ///
    /// # Errors
    /// The connection is lost, or a line is not valid.
    pub async fn next(&mut self) -> Result<Option<TaskDocument>, Error> {
        while let Some(line) = self.lines.next().await? {
            if line.trim_ascii().is_empty() {
                continue;
            }
            let line = self.lines.client.decode(&line).await?.map_or(line, Into::into);
            match self.lines.parse(&line) {
                Err(_) if !has_fields(self.lines.parse_json(&line)?, TASK_FIELDS) => {}
                task => return task.map(Some),
            }
        }
        Ok(None)
    }
}

impl Events {
    /// Returns the next changes, or `None` at the end of the stream. Skips other kinds of events and
    /// changes, which newer nodes may send. Cancel-safe.
    ///
    /// # Errors
    /// The connection is lost, or an event is not valid.
    pub async fn next(&mut self) -> Result<Option<EventDocument>, Error> {
        while let Some(data) = self.next_data().await? {
            let event = match self.lines.parse(&data) {
                Ok(event) => Some(event),
                Err(_) => self.known_changes(&data)?,
            };
            if let Some(event) = event {
                self.last_index = Some(event.index);
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    /// Returns the data of the next event as the node sent it, or `None` at the end of the stream.
    /// It includes the fields, values and changes that this library does not know. Skips events
    /// with a name, which newer nodes may send. Cancel-safe.
    ///
    /// # Errors
    /// The connection is lost, or the data is not JSON.
    pub async fn next_json(&mut self) -> Result<Option<Box<RawValue>>, Error> {
        let Some(data) = self.next_data().await? else { return Ok(None) };
        let json = self.lines.parse_json(&data)?.to_owned();
        self.last_index = self.next_index.or(self.last_index);
        Ok(Some(json))
    }

    /// Returns the log index after which the next stream has to start.
    pub const fn last_index(&self) -> Option<LogIndex> {
        self.last_index
    }

    /// Returns the data of the next event without a name.
    async fn next_data(&mut self) -> Result<Option<Vec<u8>>, Error> {
        while let Some(line) = self.lines.next().await? {
            if let Some(data) = line.strip_prefix(b"data:").filter(|_| !self.is_named) {
                let decoded = self.lines.client.decode(data).await?;
                return Ok(Some(decoded.map_or_else(|| data.to_vec(), Into::into)));
            }
            if let Some(name) = line.strip_prefix(b"event:") {
                // `message` is the default name of server-sent events.
                self.is_named = !matches!(name.trim_ascii(), b"" | b"message");
            } else if let Some(id) = line.strip_prefix(b"id:") {
                // An id without data follows a keep-alive. It skips the events of other queues.
                self.next_index = self.lines.parse(id).ok().or(self.next_index);
            } else if line.trim_ascii().is_empty() {
                self.last_index = self.next_index.or(self.last_index);
                self.is_named = false;
            }
        }
        Ok(None)
    }

    /// Returns an event with only its changes to tasks, or `None` if it has none.
    fn known_changes(&self, data: &[u8]) -> Result<Option<EventDocument>, Error> {
        let mut event: Value = self.lines.parse(data)?;
        let Some(Value::Array(changes)) = event.get_mut("changes") else { return Ok(None) };
        changes.retain(|change| has_fields(&json(change), CHANGE_FIELDS));
        if changes.is_empty() {
            return Ok(None);
        }
        self.lines.parse(event.to_string().as_bytes()).map(Some)
    }
}

fn has_fields(json: &RawValue, names: &[&str]) -> bool {
    let fields = serde_json::from_str::<BTreeMap<String, IgnoredAny>>(json.get());
    fields.is_ok_and(|fields| names.iter().all(|name| fields.contains_key(*name)))
}

/// Splits the body of a response into lines.
#[derive(Debug)]
pub(crate) struct Lines {
    client: Client,
    server: usize,
    response: reqwest::Response,
    /// Time without any data after which the connection counts as lost.
    silence_max: Duration,
    text: Vec<u8>,
    /// Number of bytes at the start of `text` that contain no line end.
    searched: usize,
}

impl Lines {
    pub(crate) fn new(
        client: &Client,
        server: &Server,
        response: reqwest::Response,
        silence_max: Duration,
    ) -> Self {
        Self {
            client: client.clone(),
            server: server.index,
            response,
            silence_max,
            text: Vec::new(),
            searched: 0,
        }
    }

    /// Returns the next line with its line end, or `None` at the end of the body. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        loop {
            if let Some(end) = self.text[self.searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.text.drain(..=self.searched + end).collect();
                self.searched = 0;
                return Ok(Some(line));
            }
            self.searched = self.text.len();
            let chunk = tokio::select! {
                biased;
                chunk = tokio::time::timeout(self.silence_max, self.response.chunk()) => chunk,
                () = lookout::until_lost(&self.client.shared, self.server) => {
                    return Err(self.connection_lost("the node is lost".to_owned()));
                }
            };
            match chunk {
                Ok(Ok(Some(chunk))) => self.text.extend_from_slice(&chunk),
                Ok(Ok(None)) => return Ok(None),
                Ok(Err(error)) => return Err(self.connection_lost(error.to_string())),
                Err(_elapsed) => return Err(self.connection_lost("no heartbeat".to_owned())),
            }
        }
    }

    fn parse<T: DeserializeOwned + JsonSchema>(&self, json: &[u8]) -> Result<T, Error> {
        ferry_api::read_response(json).map_err(|error| self.connection_lost(error.to_string()))
    }

    fn parse_json<'a>(&self, json: &'a [u8]) -> Result<&'a RawValue, Error> {
        serde_json::from_slice(json).map_err(|error| self.connection_lost(error.to_string()))
    }

    fn connection_lost(&self, message: String) -> Error {
        let url = self.response.url().to_string();
        Error::Unanswered { cause: Cause::Connection { url, message } }
    }
}
