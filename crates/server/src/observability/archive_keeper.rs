//! On the leader, removes the archived tasks whose retention has ended, and the oldest if a disk is full.

use std::time::Duration;

use ferry_core::command::{DropArchived, Lookup};
use ferry_core::row::SegmentRow;
use ferry_core::{ArchiveSearch, Command, Reply};
use ferry_replica::Replica;
use ferry_types::TaskId;
use ferry_types::limits::REQUEST_TIMEOUT;
use tokio::time::{Instant, sleep};

use crate::observability::resources::ResourceMonitor;

const INTERVAL: Duration = Duration::from_secs(1);
/// The tasks of one entry. Requests wait while it is applied.
const STEP_TASKS: usize = 128;
/// Length of the pause after an entry, relative to the time that it has taken.
const PAUSE_FACTOR: u32 = 4;
/// Number of ended segments above which there are no pauses.
const BACKLOG_MAX: usize = 256;
/// A full disk ends this part of the segments at a time, and then waits until their space has returned.
const CUT_PARTS: usize = 50;
const CUT_INTERVAL: Duration = Duration::from_secs(8);

pub(crate) async fn run(monitor: &ResourceMonitor, replica: &Replica) {
    let mut next_cut = Instant::now();
    loop {
        sleep(INTERVAL).await;
        if replica.leader().borrow().as_ref().is_none_or(|(id, _)| *id != replica.node()) {
            continue;
        }
        let now = replica.now();
        let (mut ended, mut kept) = replica.view(|_, machine| {
            if machine.are_deadlines_held() { Default::default() } else { machine.segments(now) }
        });
        let is_full = || monitor.budget().has_full_disk();
        let is_early =
            ended.is_empty() && !kept.is_empty() && is_full() && next_cut <= Instant::now();
        if is_early {
            kept.truncate(kept.len().div_ceil(CUT_PARTS));
            ended = kept;
            let tasks: u64 = ended.iter().map(|it| it.counts.finished()).sum();
            tracing::warn!(
                tasks,
                "a disk is almost full; removing the oldest archived tasks early"
            );
        }
        for segment in &ended {
            let pauses = ended.len() <= BACKLOG_MAX && !is_full();
            // After a failure, the next round finds the same segments.
            if remove(replica, segment, is_early, pauses).await.is_none() {
                break;
            }
            next_cut = if is_early { Instant::now() + CUT_INTERVAL } else { next_cut };
        }
    }
}

async fn remove(
    replica: &Replica,
    segment: &SegmentRow,
    is_early: bool,
    pauses: bool,
) -> Option<()> {
    let mut search = ArchiveSearch::of_segment(segment);
    // The first step has no tasks.
    let mut step = DropArchived { segment: segment.number, is_early, ..DropArchived::default() };
    let (mut last, mut start) = (None, Instant::now());
    loop {
        let ids: Vec<_> = step.lookup.rows.iter().map(|row| TaskId::new(row.task.id)).collect();
        let (is_last, command) = (step.is_last, Command::DropArchived(Box::new(step)));
        let answer = replica.propose(command.into(), REQUEST_TIMEOUT).await.ok()?;
        let Ok(Reply::TasksChanged(reply)) = answer.outcome.result else { return None };
        let done = &ids[..reply.tasks as usize];
        if done.len() < ids.len() {
            last = Some(*done.last()?);
        } else if is_last {
            return Some(());
        }
        last.into_iter().for_each(|last| search.skip_to(last));
        if pauses {
            sleep(start.elapsed() * PAUSE_FACTOR).await;
        }
        start = Instant::now();
        let index = replica.applied(answer.index, REQUEST_TIMEOUT).await.ok()?.get();
        let (reader, next) = (replica.clone(), search.clone());
        let read = tokio::task::spawn_blocking(move || reader.search_archive(&next, STEP_TASKS));
        let mut rows;
        (rows, last) = read.await.ok()?.ok()?;
        rows.iter_mut().for_each(|row| row.task.history = Vec::new());
        let lookup = Lookup { index, rows, tasks: Vec::new() };
        step = DropArchived {
            segment: segment.number,
            lookup,
            is_last: last.is_none(),
            is_early: false,
        };
    }
}
