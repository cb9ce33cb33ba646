//! Adds output to entries. The checked machine has the laws of I15.

use ferry_core::command::{Dequeue, OpenStep, Settle};
use ferry_core::{Command, Entry, Machine, StateName};
use ferry_types::TaskId;

use crate::commands::emit;

pub(super) fn add_to(entry: &mut Entry, machine: &Machine, random: &mut fastrand::Rng) {
    let rows = (1..machine.next_task().get()).filter_map(|id| machine.task_row(TaskId::new(id)));
    let leased: Vec<_> = rows.filter(|row| row.state() == StateName::Leased).collect();
    for command in entry.proposals.iter_mut().filter_map(|it| it.command.as_mut()) {
        let (Command::Settle(Settle { items }) | Command::Dequeue(Dequeue { settle: items, .. })) =
            command
        else {
            continue;
        };
        let Some(row) = leased.first().filter(|_| random.u8(..4) > 0) else { continue };
        let token = row.token.unwrap_or(0);
        let output = row.past_leases.as_ref().and_then(|past| past.output);
        let known = output.filter(|it| it.token == token).map(|it| it.chunks - it.earlier_chunks);
        let (count, bytes) = [(0, 0), (3, 1), (3, 300), (15, 60_000)][random.usize(..4)];
        // A worker repeats chunks after a lost answer, and skips those that it has dropped.
        let offset = known.unwrap_or(0).saturating_add_signed(random.i64(-2..=1));
        let mut item = emit(row.id, token, offset, count, bytes);
        for output in item.report.iter_mut().flat_map(|report| &mut report.output) {
            output.steps = vec![OpenStep::default(); random.usize(..2)];
        }
        items.insert(0, item);
    }
}
