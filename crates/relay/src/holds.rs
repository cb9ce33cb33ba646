//! Remembers the rows that the cluster cannot take now, so that passes can reach the others.
//!
//! All holds end together. The next pass then meets the rows in their order again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferry_types::QueueName;
use tokio::time::Instant;

use crate::row::{Key, Write};

const HOLD_TIME: Duration = Duration::from_secs(1);
const HOLD_TIME_MAX: Duration = Duration::from_secs(60);
/// Number of refusals that hold a whole queue. Fewer may concern only their rows, such as large ones.
const REFUSALS_MAX: usize = 100;
/// Number of rows that hold a whole queue for any reason. It limits the size of a query.
const ROWS_MAX: usize = 50_000;

#[derive(Default)]
pub(crate) struct Holds {
    /// Workflows have the empty name.
    queues: BTreeMap<String, Held>,
    keys: BTreeSet<Key>,
    /// The queues in which held workflows have keys.
    workflow_queues: BTreeSet<QueueName>,
    since: Option<Instant>,
    extension: Duration,
}

#[derive(Default)]
struct Held {
    positions: Vec<i64>,
    refusals: usize,
}

impl Held {
    const fn is_whole(&self) -> bool {
        self.refusals >= REFUSALS_MAX || self.positions.len() >= ROWS_MAX
    }
}

impl Holds {
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Holds a row, and the later rows of its keys.
    pub(crate) fn add(&mut self, position: i64, write: &Write, is_refused_by_queue: bool) {
        self.since.get_or_insert_with(Instant::now);
        let held = self.queues.entry(name(write).into()).or_default();
        held.positions.push(position);
        held.refusals += usize::from(is_refused_by_queue && write.queue.is_some());
        self.keys.extend(write.keys.iter().cloned());
        if write.queue.is_none() {
            self.workflow_queues.extend(write.keys.iter().map(|key| key.queue.clone()));
        }
    }

    /// Holds a row that has no request.
    pub(crate) fn skip(&mut self, position: i64) {
        self.since.get_or_insert_with(Instant::now);
        self.queues.entry(String::new()).or_default().positions.push(position);
    }

    /// Returns true if a row must wait behind a held one.
    pub(crate) fn blocks(&self, write: &Write) -> bool {
        let is_held = |queue: &str| self.queues.get(queue).is_some_and(Held::is_whole);
        // The workflows that were not read probably have keys in the same queues.
        let is_blocked = |key: &Key| {
            self.keys.contains(key)
                || is_held(key.queue.as_str())
                || is_held("") && self.workflow_queues.contains(&key.queue)
        };
        is_held(name(write)) || write.keys.iter().any(is_blocked)
    }

    /// Returns the queues and the positions that a pass need not read.
    pub(crate) fn skipped(&self) -> (Vec<&str>, Vec<i64>) {
        let (mut queues, mut positions) = (Vec::new(), Vec::new());
        for (queue, held) in &self.queues {
            match held.is_whole() {
                true => queues.push(queue.as_str()),
                false => positions.extend(&held.positions),
            }
        }
        (queues, positions)
    }

    /// Notes time that held rows have taken from others, which then get twice as much.
    pub(crate) fn charge(&mut self, time: Duration) {
        self.extension += 3 * time;
    }

    pub(crate) fn expire(&mut self) {
        if self
            .since
            .is_some_and(|since| since.elapsed() > self.extension.clamp(HOLD_TIME, HOLD_TIME_MAX))
        {
            *self = Self::default();
        }
    }
}

fn name(write: &Write) -> &str {
    write.queue.as_ref().map_or("", QueueName::as_str)
}
