use serde_json::Value;

use crate::Lease;

/// An event of `GET /v1/events`.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The log index of the entry.
    pub id: u64,
    /// The JSON document with the changes.
    pub data: Value,
}

/// Reads the answer to `GET /v1/events`.
pub struct EventStream {
    response: reqwest::Response,
    text: String,
}

impl EventStream {
    pub(crate) fn new(response: reqwest::Response) -> Self {
        Self { response, text: String::new() }
    }

    /// Returns the next event, or `None` once the stream has ended.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = parse_event(&self.block().await?) {
                return Some(event);
            }
        }
    }

    /// Waits for a keep-alive, and returns the log index that it contains.
    pub async fn keep_alive(&mut self) -> u64 {
        loop {
            let block = self.block().await.expect("the server keeps the stream open");
            if let Some(rest) = block.strip_prefix(": alive") {
                let index = rest.strip_prefix("\nid: ").and_then(|index| index.parse().ok());
                return index.expect("a keep-alive has an id");
            }
        }
    }

    /// Returns the lines before the next empty one.
    async fn block(&mut self) -> Option<String> {
        loop {
            if let Some((block, rest)) = self.text.split_once("\n\n") {
                let block = block.to_owned();
                self.text = rest.to_owned();
                return Some(block);
            }
            let chunk = self.response.chunk().await.ok()??;
            self.text.push_str(std::str::from_utf8(&chunk).expect("events are valid UTF-8"));
        }
    }

    pub async fn take(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while events.len() < count {
            events.push(self.next().await.expect("the server keeps the stream open"));
        }
        events
    }
}

impl Event {
    /// Returns the task, the kind of change and the new state for each change.
    pub fn changes(&self) -> Vec<(String, String, String)> {
        let text = |value: &Value| value.as_str().expect("the field is a string").to_owned();
        let changes = self.data["changes"].as_array().expect("an event has changes");
        let change = |one: &Value| (text(&one["task"]), text(&one["change"]), text(&one["state"]));
        changes.iter().map(change).collect()
    }
}

/// Parses the lines of an event. Returns `None` for a comment, which has no data.
fn parse_event(block: &str) -> Option<Event> {
    let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
    let data = serde_json::from_str(field("data: ")?).expect("the data is JSON");
    let id = field("id: ").and_then(|id| id.parse().ok()).expect("the id of an event is an index");
    Some(Event { id, data })
}

/// A worker's stream of assigned tasks, as lines of JSON or as server-sent events.
pub struct AssignmentStream {
    response: reqwest::Response,
    text: Vec<u8>,
    /// The id of the event whose data is read next.
    id: Option<String>,
}

impl AssignmentStream {
    pub(crate) fn new(response: reqwest::Response) -> Self {
        Self { response, text: Vec::new(), id: None }
    }

    /// Returns true for server-sent events, and false for lines of JSON.
    pub fn has_events(&self) -> bool {
        let kind = self.response.headers().get("content-type");
        kind.is_some_and(|kind| kind == "text/event-stream")
    }

    /// Returns the next task, or `None` once the stream has ended.
    pub async fn next(&mut self) -> Option<Value> {
        loop {
            while let Some(end) = self.text.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.text.drain(..=end).collect();
                let line =
                    std::str::from_utf8(&line).expect("the stream is valid UTF-8").trim_end();
                let task = if self.has_events() { self.event_line(line) } else { parse_line(line) };
                if task.is_some() {
                    return task;
                }
            }
            self.text.extend(self.response.chunk().await.ok()??);
        }
    }

    /// Returns the lease of the next task.
    pub async fn lease(&mut self) -> Lease {
        Lease::parse(&self.next().await.expect("the server keeps the stream open"))
    }

    /// Reads a line of an event. Returns the task if the line contains one.
    fn event_line(&mut self, line: &str) -> Option<Value> {
        if let Some(id) = line.strip_prefix("id: ") {
            self.id = Some(id.to_owned());
            return None;
        }
        let Some(data) = line.strip_prefix("data: ") else {
            assert!(line.is_empty() || line.starts_with(':'), "{line} does not belong to an event");
            return None;
        };
        let task = parse_line(data);
        let lease = task.as_ref().and_then(|task| task["lease"]["id"].as_str());
        assert_eq!(lease, self.id.take().as_deref(), "the event id must be the lease id");
        task
    }
}

fn parse_line(line: &str) -> Option<Value> {
    (!line.is_empty()).then(|| serde_json::from_str(line).expect("a line is JSON"))
}
