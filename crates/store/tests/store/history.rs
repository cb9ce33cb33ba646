//! A deterministic sequence of log entries. A state on disk can be compared with the state machine
//! that applied the same entries.

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, ApiKeySettings, Audit, Dequeue, Enqueue, Idempotency, NewTask, PutApiKey, Settle,
    Settlement, TableLimits, TaskFilter,
};
use ferry_core::{Change, Command, Direction, Entry, Machine, Proposal, Reply, TaskView};
use ferry_store::{LogId, Membership, State};
use ferry_types::{LogIndex, NodeId};

use crate::writer;

/// A state machine and the entries that it has applied.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) machine: Machine,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: (Option<LogId>, Membership),
    leased: Vec<(u64, u64)>,
}

/// Changes that one log entry makes to the state.
pub(crate) struct Step {
    pub(crate) id: LogId,
    pub(crate) membership: Option<(Option<LogId>, Membership)>,
    pub(crate) changes: Vec<Change>,
}

impl History {
    /// Applies all entries up to `applied`.
    pub(crate) fn until(applied: Option<LogId>) -> Self {
        let mut history = Self::default();
        while history.applied < applied {
            history.step();
        }
        history
    }

    /// Applies the next entry and returns its changes.
    pub(crate) fn step(&mut self) -> Step {
        let index = self.applied.map_or(1, |id| id.index.get() + 1);
        let id = LogId { term: 1 + index / 50, node: NodeId::new(1), index: LogIndex::new(index) };
        self.applied = Some(id);
        if index % 10 == 1 {
            self.membership = (Some(id), writer::membership(index));
            let membership = Some(self.membership.clone());
            return Step { id, membership, changes: Vec::new() };
        }
        let proposal = |(command, idempotency): (Command, Option<Idempotency>)| Proposal {
            audit: matches!(command, Command::PutApiKey(_)).then(|| Box::new(audit(index))),
            command: Some(command),
            idempotency,
            lookup: None,
        };
        let proposals = self.proposals(index).into_iter().map(proposal);
        let limits = TableLimits {
            idempotency_keys_max: 20,
            finished_tasks_max: 1000,
            events_max: 50,
            table_bytes_max: 0,
            memory_retention_ms: None,
        };
        let entry = Entry {
            at_ms: 1_000_000 + index,
            limits,
            proposals: proposals.collect(),
            node: 1 + index / 100,
            level: 1,
            ..Entry::default()
        };
        let applied = self.machine.apply(id.index, entry);
        for outcome in applied.outcomes {
            if let Reply::Dequeued(reply) = outcome.result.expect("no command is rejected") {
                self.leased.extend(reply.leases.iter().map(|lease| (lease.task, lease.token)));
            }
        }
        Step { id, membership: None, changes: applied.changes }
    }

    /// Applies the next entry and stores its changes.
    pub(crate) fn commit(&mut self, state: &State) {
        let step = self.step();
        state.commit(step.id, step.membership.as_ref(), &step.changes).expect("commit");
    }

    fn proposals(&mut self, index: u64) -> Vec<(Command, Option<Idempotency>)> {
        let key = Idempotency {
            key: format!("key-{index}"),
            fingerprint: Bytes::from(vec![index as u8; 16]),
            retention_ms: 60_000,
            forwarded: index.is_multiple_of(2),
            after: Vec::new(),
        };
        let mut proposals = vec![(enqueue(index), Some(key))];
        if index.is_multiple_of(3) {
            proposals.push((dequeue(), None));
        }
        if index.is_multiple_of(4) && !self.leased.is_empty() {
            let leased = self.leased.drain(..);
            let items = leased.map(|(task, token)| ack(task, token, index)).collect();
            proposals.push((Command::Settle(Settle { items }), None));
        }
        if index.is_multiple_of(5) {
            proposals.push((put_api_key(index), None));
        }
        proposals
    }

    /// Checks that the state equals this history, in memory and on disk.
    pub(crate) fn check(&self, machine: &Machine, state: &State) {
        machine.check().expect("the restored machine is consistent");
        let expected = tasks(&self.machine);
        assert_eq!(tasks(machine), expected);
        assert_eq!(machine.next_task(), self.machine.next_task());
        assert_eq!(machine.now(), self.machine.now());
        let queue =
            |machine: &Machine| machine.queue("mail").map(|queue| (queue.counts, queue.bytes));
        assert_eq!(queue(machine), queue(&self.machine));
        let api_keys = |machine: &Machine| {
            let all = machine.api_keys(None, usize::MAX).into_iter();
            all.map(|view| (view.name.to_owned(), view.settings.clone())).collect::<Vec<_>>()
        };
        assert_eq!(api_keys(machine), api_keys(&self.machine));
        let audits = state.audit(u64::MAX, usize::MAX).expect("read the audit log");
        assert!(audits.iter().map(|row| row.number).eq((1..=self.machine.last_audit()).rev()));
        assert!(audits.iter().all(|row| row.audit == audit(row.index)), "{audits:?}");
        for TaskView { id, finished_at, .. } in expected {
            assert_eq!(machine.task_row(id), self.machine.task_row(id));
            let payload = state.payloads(&[id]).expect("read a payload").remove(0);
            assert_eq!(payload, Some(payload_of(id.get())), "the payload of {id}");
            let result = state.result(id).expect("read a result");
            assert_eq!(result.is_some(), finished_at.is_some(), "the result of {id}");
        }
    }
}

fn tasks(machine: &Machine) -> Vec<TaskView> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page =
            machine.tasks(&TaskFilter::default(), Direction::Ascending, after, 1000, |_| true);
        let (page, next) = page.expect("the filter names no queue");
        all.extend(page);
        after = next;
        if after.is_none() {
            return all;
        }
    }
}

/// Enqueues two tasks with payloads derived from their ids.
fn enqueue(index: u64) -> Command {
    let first = first_task(index);
    let task = |id: u64| NewTask { payload: payload_of(id), priority: 4, ..Default::default() };
    let tasks = vec![task(first), task(first + 1)];
    Command::Enqueue(Enqueue {
        queue: "mail".into(),
        tasks,
        create_queue: true,
        if_annotation: None,
    })
}

/// Returns the id of the first task of an entry. Each entry enqueues two tasks, except entries that
/// change the membership.
fn first_task(index: u64) -> u64 {
    let with_membership = index.div_ceil(10);
    1 + 2 * (index - with_membership - 1)
}

fn payload_of(task: u64) -> Bytes {
    Bytes::from(vec![task as u8; 100 + task as usize % 50])
}

/// Creates or replaces one of three API keys.
fn put_api_key(index: u64) -> Command {
    let secret_digests = vec![Bytes::from(vec![index as u8; 32])];
    let settings = ApiKeySettings { secret_digests, ..ApiKeySettings::default() };
    Command::PutApiKey(Box::new(PutApiKey { api_key: format!("a{}", index % 3), settings }))
}

fn audit(index: u64) -> Audit {
    Audit { api_key: "root".into(), node: index, ..Audit::default() }
}

fn dequeue() -> Command {
    let queues = vec!["mail".into()];
    Command::Dequeue(Dequeue { queues, max: 3, lease_ms: Some(10_000), ..Default::default() })
}

fn ack(task: u64, token: u64, index: u64) -> Settlement {
    let result = Bytes::from(format!("{{\"index\":{index}}}"));
    Settlement {
        task,
        token,
        action: Some(Action::Ack(Ack { result, ..Ack::default() })),
        report: None,
    }
}
