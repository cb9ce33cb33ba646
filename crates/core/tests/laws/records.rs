//! Adds records and waits to entries, and checks outcomes. The checked machine has the other laws of I14.

use ferry_core::command::{Action, Dequeue, Outage, Record, RecordKind, RoomWait, Settle, Wake};
use ferry_core::{Applied, Change, Command, Entry, EventName, Feature, StateName};
use ferry_types::TaskId;

use super::options::if_undone;
use crate::checked_machine::CheckedMachine;

static VALUE: [u8; 2 << 20] = [b'1'; 2 << 20];

#[expect(clippy::wildcard_enum_match_arm, reason = "few commands have records")]
pub(super) fn add_to(entry: &mut Entry, checked: &CheckedMachine, random: &mut fastrand::Rng) {
    let (machine, has_quota) = (&checked.machine, entry.level >= Feature::Quota.level());
    let rows = (1..machine.next_task().get()).filter_map(|id| machine.task_row(TaskId::new(id)));
    let started: Vec<_> = rows.filter(|row| row.started_at_ms.is_some()).collect();
    let (from_ms, until_ms) = (entry.at_ms.saturating_sub(random.u64(..3_000)), entry.at_ms + 500);
    entry.outage = (has_quota && random.u8(..8) == 0).then_some(Outage { from_ms, until_ms });
    let leased: Vec<_> = started.iter().filter(|row| row.state() == StateName::Leased).collect();
    for command in entry.proposals.iter_mut().filter_map(|it| it.command.as_mut()) {
        let bytes = random.choice([0, 1, 1, 1, 600_000, VALUE.len() - 400]).unwrap_or_default();
        let record = Record {
            value: VALUE[..bytes].into(),
            is_note: random.u8(..4) == 0,
            ..Record::default()
        };
        let wake =
            random.bool().then(|| Wake { signals: random.u32(0..3), outcomes: random.u32(0..3) });
        let room = RoomWait { generation: random.u32(..2), ..RoomWait::default() };
        let room = random.bool().then_some(room);
        command.set_generation(room.filter(|_| has_quota).map_or(0, |it| it.generation));
        if has_quota
            && let Some(row) = random.choice(&leased)
            && matches!(command, Command::Enqueue(_))
        {
            command.change_new_tasks(|it| {
                it.sender = it.options.unique.as_ref().map_or(0, |_| row.id)
            });
        }
        match command {
            Command::Retry(retry) if has_quota => retry.records = random.i32(0..3),
            Command::ChangeTasks(change) if has_quota => change.records = random.i32(0..3),
            Command::Signal(signal) => {
                let any = random.u64(0..=machine.next_task().get());
                signal.task =
                    random.choice(&started).filter(|_| random.bool()).map_or(any, |row| row.id);
                if let Some(task) = machine.task(TaskId::new(signal.task)) {
                    (signal.queue, signal.unique) =
                        (task.queue.into(), task.options.unique.map(|it| it.key));
                }
                signal.value = record.value;
            }
            Command::StartChildren(start) => {
                let Some(parent) = random.choice(&leased) else { continue };
                (start.task, start.token, start.record) =
                    (parent.id, parent.token.unwrap_or(0), record);
            }
            Command::RetryChildren(retry) => {
                let failed = |id| machine.former_parent(TaskId::new(id)).map(TaskId::get);
                let parent = leased
                    .iter()
                    .max_by_key(|it| started.iter().any(|row| failed(row.id) == Some(it.id)));
                let Some(parent) = parent else { continue };
                (retry.task, retry.token) = (parent.id, parent.token.unwrap_or(0));
                retry.children = started.iter().map(|row| row.id).collect();
            }
            Command::Cancel(cancel) => {
                let parent =
                    started.iter().find_map(|it| machine.former_parent(TaskId::new(it.id)));
                cancel.task = parent.map_or(cancel.task, TaskId::get);
            }
            Command::RetryFrom(retry) => {
                let letter =
                    started.iter().find(|row| machine.died_in(TaskId::new(row.id)).is_some());
                let letter = letter.filter(|row| has_quota && row.index % 2 == 0);
                let dead =
                    letter.or_else(|| started.iter().find(|row| row.state() == StateName::Dead));
                let Some(dead) = dead else { continue };
                retry.returns = letter.is_some();
                (retry.task, retry.index) = (dead.id, dead.index);
                retry.children = children(checked, dead.id);
            }
            Command::StartOver(start) => {
                let Some(row) = random.choice(&leased) else { continue };
                **start = checked.start_over(row.id, random.usize(..2));
            }
            Command::Import(import) => {
                for task in import.tasks.iter_mut().take(2) {
                    (task.records, task.wake) = (vec![record.clone(); random.usize(0..4)], wake);
                }
                let ids = (1..machine.next_task().get()).map(TaskId::new);
                let undone = ids
                    .filter_map(|id| machine.task(id))
                    .filter_map(|it| Some((if_undone(machine, &it)?, it.queue)));
                for (task, (identity, queue)) in import.tasks.iter_mut().zip(undone) {
                    (task.original, task.task.queue) = (identity, queue.into());
                }
            }
            Command::Settle(Settle { items }) | Command::Dequeue(Dequeue { settle: items, .. }) => {
                for action in items.iter_mut().flat_map(|item| &mut item.action) {
                    match action {
                        Action::Extend(it) if !it.late => {
                            it.records = vec![record.clone(); random.usize(0..3)];
                            it.refused = room.filter(|_| has_quota);
                        }
                        Action::Release(it) if !it.late && !it.lost => {
                            (it.wake, it.room) = (wake, room);
                            it.keeps_key = has_quota && wake.is_some() && random.bool();
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
}

/// Returns the ids of a task's children by their numbers.
fn children(checked: &CheckedMachine, task: u64) -> Vec<u64> {
    checked.records(task).iter().flat_map(|it| (it.task..).take(it.count as usize)).collect()
}

/// No redrive can run a child of a cancelled task.
fn check_orphans(checked: &CheckedMachine, cancelled: impl Iterator<Item = u64>) {
    let machine = &checked.machine;
    if !machine.has(Feature::Revivals)
        || machine.next_deadline().is_some_and(|at| at <= machine.now())
    {
        return;
    }
    for parent in cancelled {
        let ids = (parent..machine.next_task().get()).map(TaskId::new);
        for child in ids.filter(|id| machine.is_child_of(*id, parent)) {
            let state = machine.task(child).expect("it is known").state;
            assert!(
                state != StateName::Dead || machine.died_in(child).is_some(),
                "{child} is dead"
            );
        }
    }
}

/// An outcome names its child, and has the first end and the result of that.
pub(super) fn check(checked: &CheckedMachine, applied: &Applied) {
    let (mut rows, mut events) = (&[][..], &[][..]);
    for change in &applied.changes {
        if let Change::PutRecords(all) = change {
            rows = all;
        } else if let Change::PutEvents(all) = change {
            events = &all.events;
        }
    }
    let cancelled = events.iter().filter(|it| it.event() == EventName::Cancelled);
    check_orphans(checked, cancelled.map(|it| it.task));
    for row in rows.iter().filter(|row| row.record.kind() == RecordKind::Outcome) {
        let (outcome, id) = (&row.record, TaskId::new(row.record.task));
        // The parent may have started over after that.
        if checked
            .machine
            .task_row(TaskId::new(row.task))
            .is_none_or(|it| it.life().first_child > outcome.task)
        {
            continue;
        }
        assert_eq!(children(checked, row.task).get(outcome.child as usize), Some(&outcome.task));
        // A revived child can end twice in an entry.
        if rows
            .iter()
            .any(|it| it.record.count > 0 && it.record.is_note && it.record.task == outcome.task)
        {
            continue;
        }
        let mut own = events.iter().filter(|event| event.task == outcome.task);
        match own.clone().find(|event| event.state().is_finished()) {
            Some(end) => assert_eq!(outcome.state(), end.state()),
            None if events.is_empty() => {}
            None => assert_eq!(
                (outcome.state(), own.next_back().map(|it| it.event())),
                (StateName::Unknown, Some(EventName::Removed))
            ),
        }
        if outcome.state() == StateName::Succeeded
            && !outcome.omitted
            && checked.machine.task(id).is_some()
        {
            assert_eq!(outcome.value, checked.result(id).cloned().unwrap_or_default());
        }
    }
}
