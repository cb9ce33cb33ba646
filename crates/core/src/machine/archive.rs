//! Tells which tasks the archive can have, and how to find them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use ferry_types::limits::{LOOKED_UP_TASKS_MAX, WORKFLOW_TASKS_MAX};
use ferry_types::{QueueName, TaskId, Timestamp, WorkflowId};

use super::Machine;
use super::queue::Queue;
use super::tables::{NO_SEGMENT, Term};
use crate::command::{Import, QueueSettings, TaskFilter};
use crate::rejection::StateCounts;
use crate::row::{ArchivedRow, SegmentRow, TimeOffset};
use crate::{Command, Direction, Feature};

/// The parts of the index that can have the tasks of a filter.
#[derive(Clone, Debug)]
pub struct ArchiveSearch {
    pub term: u32,
    /// The number of each segment, and the ids to look for in it. Sorted by their first id in the
    /// direction of the search.
    pub segments: Vec<(u64, RangeInclusive<u64>)>,
    pub direction: Direction,
    /// The times at which the tasks have ended, as [`Machine::aged`] returns them with this offset.
    ends: Option<(RangeInclusive<u64>, TimeOffset)>,
}

impl ArchiveSearch {
    fn new(term: Term<'_>, segment: u64, direction: Direction) -> Self {
        Self { term: term.number(), segments: vec![(segment, 0..=u64::MAX)], direction, ends: None }
    }

    /// Returns false if a task that has ended at this time does not match.
    pub fn admits(&self, end: Timestamp) -> bool {
        let is_within = |(ends, offset): &(RangeInclusive<u64>, TimeOffset)| {
            ends.contains(&offset.replicated(offset.real(end)).as_millis())
        };
        self.ends.as_ref().is_none_or(is_within)
    }

    /// Finds the tasks of a segment.
    pub fn of_segment(segment: &SegmentRow) -> Self {
        // It can get more tasks until it has ended.
        Self::new(Term::All, segment.number, Direction::Ascending)
    }

    /// Continues an ascending search after a task.
    pub fn skip_to(&mut self, last: TaskId) {
        for (_, ids) in &mut self.segments {
            *ids = last.get().saturating_add(1).max(*ids.start())..=*ids.end();
        }
        self.segments.retain(|(_, ids)| !ids.is_empty());
    }

    /// Finds the tasks that have the rows of workflows instead.
    #[must_use]
    pub fn for_workflows(self) -> Self {
        Self { term: Term::Workflow.number(), ..self }
    }

    /// Returns the position after which the search goes on, if it has ended at a task.
    pub fn position(&self, rows: &[ArchivedRow], last: TaskId) -> TaskId {
        let row = rows
            .last()
            .filter(|it| it.task.id == last.get() && self.term == Term::Workflow.number());
        row.and_then(|it| it.task.workflow).map_or(last, TaskId::new)
    }
}

impl Machine {
    /// Returns the time at which a segment ends, with these settings of its queue.
    pub(crate) fn end_of(segment: &SegmentRow, settings: &QueueSettings) -> Timestamp {
        let end = segment.retained_since() + Duration::from_millis(settings.result_retention_ms);
        end.max(Timestamp::from_millis(segment.kept_until_ms))
    }

    /// Returns false if the tasks of a segment count as removed at this time.
    pub(crate) fn is_kept(&self, segment: &SegmentRow, now: Timestamp) -> bool {
        let queue = self.queues.get(segment.queue).filter(|_| !segment.has_ended);
        queue.is_some_and(|queue| Self::end_of(segment, &queue.settings) > now)
    }

    pub(crate) fn kept_segment(&self, number: u64) -> Option<&SegmentRow> {
        self.segments.get(number).filter(|it| self.is_kept(it, self.now()))
    }

    pub(crate) fn kept_segments(&self, queue: u32) -> impl Iterator<Item = &SegmentRow> {
        self.segments.of_queue(queue, 0..=u64::MAX).filter(|it| self.is_kept(it, self.now()))
    }

    /// Returns the tasks of a queue in memory and in the archive.
    pub(crate) fn all_counts(&self, number: u32, queue: &Queue) -> StateCounts {
        self.kept_segments(number).fold(queue.counts(), |sum, SegmentRow { counts, .. }| {
            StateCounts {
                succeeded: sum.succeeded + counts.succeeded,
                cancelled: sum.cancelled + counts.cancelled,
                expired: sum.expired + counts.expired,
                ..sum
            }
        })
    }

    /// Returns the number of archived tasks, with those that are being removed.
    pub fn archived_tasks(&self) -> u64 {
        self.segments.all().map(|it| it.counts.finished()).sum()
    }

    /// Returns the segments that have ended at this time, and the others, each oldest first.
    pub fn segments(&self, now: Timestamp) -> (Vec<SegmentRow>, Vec<SegmentRow>) {
        let mut all: Vec<_> = self.segments.all().copied().collect();
        all.sort_by_key(|it| it.last_ms);
        all.into_iter().partition(|it| !self.is_kept(it, now))
    }

    /// Returns the latest real time before which a full disk has removed finished tasks of these queues.
    pub fn complete_since(&self, is_included: impl Fn(&QueueName) -> bool) -> Option<Timestamp> {
        let cut = self.queues.active().filter(|(_, it)| it.complete_since_ms > 0);
        let times =
            cut.filter(|(_, it)| is_included(&it.name)).map(|it| self.complete_since_of(it.1));
        times.max().flatten()
    }

    /// A gap does not matter once the retention has passed it.
    pub(crate) fn complete_since_of(&self, queue: &Queue) -> Option<Timestamp> {
        let since = Timestamp::from_millis(queue.complete_since_ms);
        let retention = Duration::from_millis(queue.settings.result_retention_ms);
        let matters = queue.complete_since_ms > 0 && since + retention > self.now();
        matters.then(|| self.time_offset().real(since))
    }

    /// Returns false if a task is certainly not in the archive.
    pub fn may_be_archived(&self, id: TaskId) -> bool {
        !self.segments.is_empty() && id < self.next_task() && self.tasks.get(id).is_none()
    }

    /// Returns `None` if the archive has no tasks of a workflow. Other tasks can follow them.
    pub fn search_for_workflow(&self, id: WorkflowId) -> Option<ArchiveSearch> {
        let (first, row) = (id.first_task().get(), self.tasks.workflows.row(id.first_task()));
        let tasks = row.map_or(WORKFLOW_TASKS_MAX as u64, |row| row.tasks.into());
        let ids =
            [0, tasks].map(|it| Some(TaskId::new(first.saturating_add(it).saturating_sub(1))));
        let search =
            self.archive_search(&TaskFilter::default(), Direction::Ascending, ids, |_| true);
        search.filter(|_| row.is_none_or(|row| row.gone.finished() > 0))
    }

    /// Returns the earlier copies of an import's tasks that are in memory, and the searches for others.
    pub fn copies_of(&self, import: &Import) -> (Vec<u64>, Vec<ArchiveSearch>) {
        let tasks = || import.tasks.iter().filter(|_| self.has(Feature::Archive));
        let in_memory = tasks().flat_map(|it| {
            let queue = self.queues.number(&it.task.queue);
            let in_queue = queue.and_then(|queue| self.tasks.copies.last(queue, it.original));
            [in_queue, self.tasks.copies.last_anywhere(it.original)]
        });
        let searches = tasks().filter(|_| !self.segments.is_empty()).map(|it| {
            ArchiveSearch::new(Term::CopyOf(it.original), NO_SEGMENT, Direction::Descending)
        });
        (in_memory.flatten().map(TaskId::get).collect(), searches.collect())
    }

    /// Returns the tasks of a command that the leader must look for in the archive, sorted.
    pub fn tasks_to_look_up(&self, command: &Command) -> Vec<u64> {
        let mut ids = BTreeSet::new();
        if !self.segments.is_empty() {
            command.visit_named_tasks(&mut |id| {
                let is_missing = id > 0 && self.may_be_archived(TaskId::new(id));
                ids.extend((is_missing && ids.len() < LOOKED_UP_TASKS_MAX).then_some(id));
            });
        }
        ids.into_iter().collect()
    }

    /// Returns `None` if the archive has no matching tasks of visible queues that are listed after
    /// `after`, and up to `until`.
    pub fn archive_search(
        &self,
        filter: &TaskFilter,
        direction: Direction,
        [after, until]: [Option<TaskId>; 2],
        is_visible: impl Fn(&QueueName) -> bool,
    ) -> Option<ArchiveSearch> {
        if filter.worker.is_some() || filter.waits_for.is_some() {
            return None;
        }
        let (after, until) = (after.map(TaskId::get), until.map(TaskId::get));
        let (low, high) = match direction {
            Direction::Ascending => (after.map(|id| id.saturating_add(1)), until),
            Direction::Descending => (until, after.map(|id| id.saturating_sub(1))),
        };
        // Children are younger than their parent.
        let low = low.max(filter.parent).unwrap_or(0);
        let aged = |ms| self.aged(Timestamp::from_millis(ms)).as_millis();
        let can_match = |it: &&SegmentRow| {
            filter
                .state
                .is_none_or(|_| { it.counts }.of_mut(filter.state()).is_some_and(|it| *it > 0))
                && filter.since_at_most_ms.is_none_or(|most| aged(it.first_ms) <= most)
                && filter.since_at_least_ms.is_none_or(|least| aged(it.last_ms) >= least)
                && self.is_kept(it, self.now())
                && self.queue_name(it.queue).is_some_and(&is_visible)
        };
        let all: Box<dyn Iterator<Item = &SegmentRow>> = match &filter.queue {
            Some(name) => Box::new(self.segments.of_queue(self.queues.number(name)?, 0..=u64::MAX)),
            None => Box::new(self.segments.all()),
        };
        let ids =
            |it: &SegmentRow| it.first_task.max(low)..=it.last_task.min(high.unwrap_or(u64::MAX));
        let mut segments: Vec<_> = all.filter(can_match).map(|it| (it.number, ids(it))).collect();
        segments.retain(|(_, ids)| !ids.is_empty());
        segments.sort_by_key(|(_, ids)| match direction {
            Direction::Ascending => *ids.start(),
            Direction::Descending => u64::MAX - ids.end(),
        });
        let term = Term::of(filter).number();
        let ends =
            filter.since_at_least_ms.unwrap_or(0)..=filter.since_at_most_ms.unwrap_or(u64::MAX);
        let ends = (ends != (0..=u64::MAX)).then(|| (ends, self.time_offset()));
        (!segments.is_empty()).then_some(ArchiveSearch { term, segments, direction, ends })
    }
}
