//! The memory that the state reserves, and that a read of it needs.

use ferry_types::limits::{DEQUEUE_BYTES_MAX, PAYLOAD_BYTES_MAX, RECORDS_BYTES_MAX};
use ferry_types::{LeaseId, QueueName, TaskId};

use super::Machine;
use super::tables::Namespace;
pub use super::tables::RoomLine;
use super::task::Task;
use crate::command::RoomWait;

/// A queue, a schedule or a worker, without its large settings.
const ROW_BYTES: u64 = 2 << 10;

/// The memory that is reserved for the state, and the rows that a shortage can evict.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub bytes: u64,
    /// The part that belongs to tasks of generation 0, to unique keys and to settings.
    pub first_bytes: u64,
    pub finished_tasks: u64,
    /// The larger one of the tables of stored responses.
    pub replies: u64,
}

impl Machine {
    pub fn usage(&self) -> Usage {
        let [callers, forwarders, keys] = Namespace::ALL.map(|it| self.idempotency.namespace(it));
        let (tasks, workers) = (self.tasks.reserved(), &self.queues.workers);
        let rows = self.queues.active().count() + self.schedules.len() + workers.len();
        let settings = rows as u64 * ROW_BYTES + self.schedules.bytes() + workers.bytes();
        let first_bytes = tasks.first + keys.reserved_bytes + settings;
        Usage {
            bytes: first_bytes + tasks.later + callers.reserved_bytes + forwarders.reserved_bytes,
            first_bytes,
            finished_tasks: self.tasks.finished().rows(),
            replies: callers.len().max(forwarders.len()),
        }
    }

    /// Returns the generation of a running task and its reserved memory, unless the lease has ended.
    pub fn running(&self, lease: LeaseId) -> Option<(u32, u64)> {
        self.leased_task(lease).ok().map(|task| (task.generation(), task.reserved_bytes()))
    }

    /// Returns the tasks that wait for room, latest generation first.
    pub fn room_lines(&self) -> impl Iterator<Item = (RoomWait, &RoomLine)> {
        self.tasks.room().lines.iter().rev().map(|((room, _), line)| (*room, line))
    }

    /// Returns the most tasks and bytes of payloads that a dequeue of `max` tasks can get now.
    pub fn dequeue_size(&self, queues: &[QueueName], max: u64) -> (u64, u64) {
        let found = |name: &QueueName| self.queues.get(self.queues.number(name.as_str())?);
        let (tasks, bytes) = queues.iter().filter_map(found).fold((0, 0), |(tasks, bytes), it| {
            (tasks + it.counts().ready, bytes + it.ready_payloads.largest(max))
        });
        (tasks.min(max), bytes.min(DEQUEUE_BYTES_MAX + PAYLOAD_BYTES_MAX as u64))
    }

    /// Returns at least the size of a task's records, which can outlast it.
    pub fn record_bytes(&self, id: TaskId) -> u32 {
        self.tasks.get(id).and_then(Task::durable).map_or(RECORDS_BYTES_MAX, |it| it.bytes)
    }

    /// Takes everything but the counters, the API keys and the logouts, so that a snapshot can use the memory.
    /// The rest can only authenticate requests.
    pub fn unload(&mut self) -> Self {
        let api_keys = std::mem::take(&mut self.api_keys);
        let logouts = std::mem::take(&mut self.logouts);
        let (counters, totals) = (self.counters, self.totals);
        std::mem::replace(
            self,
            Self { counters, api_keys, logouts, totals, is_unloaded: true, ..Self::default() },
        )
    }

    pub const fn is_unloaded(&self) -> bool {
        self.is_unloaded
    }
}
