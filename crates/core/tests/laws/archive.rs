//! I17: a cluster that archives every task at once answers like one that keeps them all in memory.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::command::{DeleteQueue, DropArchived, Lookup, Plan, PlannedTask, TaskAction};
use ferry_core::row::ArchivedRow;
use ferry_core::{Applied, Change, Command, Entry, FORMAT_LEVELS, Machine, Proposal};
use ferry_types::limits::WORK_STEPS_MAX;
use ferry_types::{LogIndex, TaskId, WorkflowId};

use crate::commands::HOUR_MS;

/// A state machine with the rows that are only on its disk.
#[derive(Default)]
struct Node {
    machine: Machine,
    index: u64,
    /// Kind, task and slot.
    contents: BTreeSet<(&'static str, u64, u32)>,
    archive: BTreeMap<u64, ArchivedRow>,
}

/// Three clusters that get the same commands.
#[derive(Default)]
pub(super) struct Twins {
    in_memory: Node,
    archiving: Node,
    /// Its table is always full, so it also archives the tasks that would wait in memory.
    full: Node,
    /// True once a retention may have ended, or the work of an entry may have been cut short.
    have_parted: bool,
}

impl Node {
    fn apply(&mut self, entry: Entry) -> Applied {
        self.index += 1;
        let applied = self.machine.apply(LogIndex::new(self.index), entry);
        applied.changes.iter().for_each(|change| self.store(change));
        self.machine.check().expect("the state is consistent");
        applied
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other rows are in memory")]
    fn store(&mut self, change: &Change) {
        let mut set = |is_put: bool, kind, id: u64, slot| match is_put {
            true => _ = self.contents.insert((kind, id, slot)),
            false => _ = self.contents.remove(&(kind, id, slot)),
        };
        match change {
            Change::PutPayload(id, _) => set(true, "payload", id.get(), 0),
            Change::PutResult(id, _) => set(true, "result", id.get(), 0),
            Change::DeleteTask(id) => {
                ["payload", "result"].into_iter().for_each(|it| set(false, it, id.get(), 0))
            }
            Change::DeleteTaskButPayload(id) => set(false, "result", id.get(), 0),
            Change::PutReport(row) => set(true, "report", row.task, row.slot),
            Change::DeleteReport(id, slot) => set(false, "report", id.get(), *slot),
            Change::PutError(key, _) => set(true, "error", key.task, key.slot),
            Change::DeleteError(key) => set(false, "error", key.task, key.slot),
            Change::PutHistory(id, slot, _) => set(true, "history", id.get(), *slot),
            Change::DeleteHistory(id, slot) => set(false, "history", id.get(), *slot),
            Change::PutRecords(rows) => {
                rows.iter().for_each(|it| set(true, "record", it.task, it.number))
            }
            Change::DeleteRecords(id, span) => {
                span.numbers().for_each(|it| set(false, "record", id.get(), it))
            }
            Change::PutOutput(id, slot, _) => set(true, "output", id.get(), *slot),
            Change::DeleteOutput(id, slots) => {
                slots.clone().for_each(|it| set(false, "output", id.get(), it))
            }
            Change::PutLeftover(row) => set(true, "leftover", row.task, row.key().0.into()),
            Change::DeleteLeftover((kind, id)) => set(false, "leftover", *id, (*kind).into()),
            Change::PutArchived(row) => {
                assert!(self.archive.insert(row.task.id, row.clone()).is_none())
            }
            Change::DeleteArchived(row) => assert!(self.archive.remove(&row.task.id).is_some()),
            _ => {}
        }
    }

    fn lookup(&self, tasks: Vec<u64>) -> Lookup {
        let rows = tasks.iter().filter_map(|id| self.archive.get(id).cloned()).collect();
        Lookup { index: self.index, rows, tasks }
    }

    /// Applies an entry with one proposal or none, as a leader would write it.
    fn propose(&mut self, mut entry: Entry, finished_tasks_max: u64) -> Applied {
        entry.limits.finished_tasks_max = finished_tasks_max;
        entry.limits.memory_retention_ms = Some(0);
        if let [Proposal { command: Some(command), lookup, .. }] = &mut entry.proposals[..] {
            if let Command::ChangeTasks(change) = command
                && self.machine.needs_plan(change)
            {
                let tasks =
                    self.archive.keys().map(|id| PlannedTask { task: *id, ..Default::default() });
                change.plan = Some(Plan { tasks: tasks.collect(), next: None });
            }
            if let Command::Import(import) = command {
                let searches = self.machine.copies_of(import).1;
                let is_found = |row: &&ArchivedRow| {
                    row.terms().any(|it| searches.iter().any(|s| (s.segments[0].0, s.term) == it))
                };
                import.copies =
                    self.archive.values().filter(is_found).map(|it| it.task.id).collect();
            }
            // A leader repeats its lookup if the deadlines of this entry remove a task.
            let tasks = (0..self.machine.next_task().get() + 5_000).collect();
            let found = self.lookup(self.machine.tasks_to_look_up(command));
            *lookup = Some(Lookup { tasks, ..found }.into());
        }
        self.apply(entry)
    }

    fn recalled(&self, workflow: Option<WorkflowId>) -> Machine {
        self.machine
            .recall(self.machine.excerpt(workflow), self.archive.values().cloned().collect())
    }

    /// Each task has the contents that its row names, wherever it is.
    fn check_contents(&self) {
        let archived = self.recalled(None);
        for id in (1..self.machine.next_task().get()).map(TaskId::new) {
            let Some(row) = self.machine.task_row(id).or(archived.task_row(id)) else { continue };
            let error = row
                .failed
                .as_ref()
                .and_then(|it| it.error_key)
                .filter(|_| !row.state().is_finished());
            let errors = error.into_iter().chain(row.spilled_error.map(|it| it.key(row.id)));
            let records = row.record_span().numbers().map(|it| ("record", row.id, it));
            let rows = errors.map(|it| ("error", it.task, it.slot)).chain(records);
            for needed in rows.chain([("payload", row.payload_owner().unwrap_or(row.id), 0)]) {
                assert!(self.contents.contains(&needed), "{id} lacks {needed:?}");
            }
        }
    }

    /// Deletes the queues, and checks that their tasks leave nothing.
    fn clear(&mut self) {
        let entry = |command: Option<Command>| Entry {
            proposals: command.into_iter().map(Proposal::from).collect(),
            level: *FORMAT_LEVELS.end(),
            node: 1,
            ..Entry::default()
        };
        for queue in self.machine.queues(None, usize::MAX) {
            let delete = DeleteQueue { queue: queue.name.as_str().into(), force: true };
            self.propose(entry(Some(Command::DeleteQueue(delete))), 0);
        }
        while let [segment, ..] = self.machine.segments(self.machine.now()).0[..] {
            let ids = self
                .archive
                .values()
                .filter(|it| it.segment == segment.number)
                .map(|it| it.task.id);
            let lookup = self.lookup(ids.collect());
            let drop =
                DropArchived { segment: segment.number, lookup, is_last: true, is_early: false };
            self.propose(entry(Some(Command::DropArchived(drop.into()))), 0);
        }
        while self.machine.next_deadline().is_some_and(|at| at <= self.machine.now()) {
            self.propose(entry(None), 0);
        }
        assert_eq!((&self.contents, &self.archive), (&BTreeSet::new(), &BTreeMap::new()));
    }
}

impl Twins {
    pub(super) fn apply(&mut self, entry: &Entry) {
        let proposals = entry.proposals.iter().cloned().map(Some).chain([None]);
        for mut proposal in proposals {
            let is_comparable = proposal.as_mut().is_none_or(|it| self.prepare(it));
            let mut entry = Entry { proposals: proposal.into_iter().collect(), ..entry.clone() };
            (entry.limits.finished_tasks_max, entry.limits.table_bytes_max) = (u64::MAX, 0);
            self.full.propose(entry.clone(), 0);
            self.full.check_contents();
            if !self.have_parted {
                let found = self.archiving.propose(entry.clone(), u64::MAX);
                let expected = self.in_memory.apply(entry);
                self.have_parted = expected.steps.max(found.steps) > WORK_STEPS_MAX / 2
                    || self.in_memory.machine.now().as_millis() >= HOUR_MS;
                if !self.have_parted {
                    // Failure tasks know where their causes are.
                    let text = |it: &Applied| {
                        format!("{:?}", it.outcomes)
                            .replace("is_archived: true", "is_archived: false")
                    };
                    if is_comparable && found.outcomes != expected.outcomes {
                        assert_eq!(text(&found), text(&expected));
                    }
                    self.compare();
                }
            }
        }
    }

    /// Makes retentions long, and sums some children. Returns false if only a request can add the archive to the reply.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others need nothing")]
    fn prepare(&self, proposal: &mut Proposal) -> bool {
        let is_comparable = match proposal.command.as_mut().expect("steps have commands") {
            Command::PutQueue(put) => {
                put.settings.result_retention_ms = HOUR_MS;
                true
            }
            Command::StartChildren(start) => {
                start.record.summed = (start.token % 2) as u32;
                true
            }
            Command::ChangeTasks(it) => {
                it.action() == TaskAction::Delete || !it.filter.state().is_archived()
            }
            Command::CancelWorkflow(it) => {
                self.archiving.machine.workflow(WorkflowId::new(TaskId::new(it.workflow))).is_some()
            }
            // The leader's scheduler treats all reasons alike.
            Command::Assign(_) => false,
            _ => true,
        };
        proposal.idempotency.take_if(|_| !is_comparable);
        is_comparable
    }

    fn compare(&self) {
        let (expected, found) = (&self.in_memory.machine, &self.archiving.machine);
        let archived = self.archiving.recalled(None);
        assert_eq!(expected.next_task(), found.next_task());
        for id in (1..expected.next_task().get()).map(TaskId::new) {
            let short = |machine: &Machine| {
                machine.task(id).map(|it| {
                    (
                        it.queue,
                        it.state,
                        it.attempt,
                        it.index,
                        it.records,
                        it.reports.last_slot(),
                        it.options.labels,
                    )
                })
            };
            assert_eq!(short(found).or(short(&archived)), short(expected), "{id}");
        }
        for queue in expected.queues(None, usize::MAX) {
            assert_eq!(found.queue(queue.name.as_str()).map(|it| it.counts), Some(queue.counts));
        }
        for workflow in expected.workflows(None) {
            let id = WorkflowId::new(TaskId::new(workflow.first_task));
            // A workflow is gone once its last task in memory is deleted.
            let view = self.archiving.recalled(Some(id)).workflow(id);
            // An excerpt lacks the tasks that a deleted queue still has.
            let whole = expected.excerpt(Some(id)).workflow(id).filter(|it| *it == workflow);
            assert!(
                view.is_none() || whole.is_none() || view == whole,
                "{view:?} is not {whole:?}"
            );
        }
        self.archiving.check_contents();
    }

    pub(super) fn finish(mut self) {
        self.archiving.clear();
        self.full.clear();
    }
}
