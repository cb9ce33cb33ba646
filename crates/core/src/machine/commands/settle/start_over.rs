//! A task starts over: it begins a new life with another payload.
//!
//! `apply` cannot read records, so the leader sends the unused signals among those that it has read.
//! They take the last places of these records, and so stay in front of later signals.

use ferry_types::{LeaseId, LeaseToken, TaskId};

use super::accepted;
use crate::command::StartOver;
use crate::machine::apply::{ApplyContext, ITEM_STEPS};
use crate::machine::task::{Task, TaskState, payload_bytes};
use crate::rejection::WrongState;
use crate::reply::{SettleOutcome, Settled, SettledItem};
use crate::row::{Durable, Life, RecordSpan};
use crate::{EventName, Rejection, StateName};

impl ApplyContext<'_> {
    /// Needs no room in the queue, which the task has never left.
    pub(crate) fn start_over(&mut self, command: StartOver) -> Result<Settled, Rejection> {
        let id = TaskId::new(command.task);
        let lease = LeaseId { task: id, token: LeaseToken::new(command.token) };
        self.settle_cancelled(lease, None).transpose()?;
        let next = self.next_life(self.machine.leased_task(lease)?, &command);
        let (life, counts, deleted) = next.ok_or_else(|| self.machine.lease_lost(lease))?;
        self.require_own_payload(id)?;
        self.require_unread_records(id)?;

        let StartOver { payload, signals, .. } = command;
        let (now, next_token) = (self.machine.now(), self.machine.counters.next_token);
        self.replace_records(id, deleted, signals);
        self.change_task(id, EventName::Released, |task| {
            (task.payload_bytes, task.payload_is_bytes) = (payload_bytes(&payload), false);
            *task.durable_mut() = counts;
            task.reset_attempts();
            task.set_error(None);
            task.change_past_leases(|past| {
                past.tokens.clear();
                (past.payload_token, past.life) = (next_token, Some(life));
            });
            task.change_past(|past| {
                past.death_mut().into_iter().for_each(|it| it.has_payload = false)
            });
            if !task.lacks_stored_death() {
                task.forget_passes();
            }
            task.reschedule(TaskState::Ready, now);
        });
        self.work.add_payload(payload.len() as u64);
        self.changes.payloads.push((id, payload));
        let outcome = Some(SettleOutcome::Accepted(accepted(id, StateName::Ready, 0)));
        Ok(Settled { items: vec![SettledItem { outcome }] })
    }

    /// Returns the life with its counts, and the records to delete. Returns `None` unless the leader
    /// has read the records.
    fn next_life(&self, task: &Task, command: &StartOver) -> Option<(Life, Durable, RecordSpan)> {
        let read = command.read.as_ref()?;
        let unread = task.durable().copied().unwrap_or_default().without(read)?;
        let counts = command.signals.iter().fold(unread, Durable::with);
        let old = task.record_span();
        let deleted = RecordSpan { count: old.count.checked_sub(counts.records)?, ..old };
        let life = Life {
            began_at_ms: self.machine.now().as_millis().max(task.began_at().as_millis() + 1),
            first_child: self.machine.counters.next_task,
            first_record: old.number(deleted.count),
            inherited: counts.records,
            ignored: counts.records.checked_sub(counts.signals)?,
        };
        Some((life, counts, deleted))
    }

    /// The failure task of a workflow has its own payload, but reads the records.
    fn require_unread_records(&mut self, id: TaskId) -> Result<(), Rejection> {
        for reader in self.machine.tasks.record_readers(id) {
            self.work.add(ITEM_STEPS);
            if self.machine.known_task(reader).is_some_and(Task::takes_records) {
                let state = StateName::Leased.into();
                return Err(Rejection::WrongState(WrongState {
                    task: id.get(),
                    state,
                    shares_payload: true,
                }));
            }
        }
        Ok(())
    }
}
