//! What the memory knows about the archive: its segments, and the terms of its index.

use std::collections::{BTreeMap, BTreeSet};

use crate::StateName;
use crate::command::{TaskFilter, TaskIdentity};
use crate::machine::collections::FixedHash;
use crate::row::{ArchivedRow, SegmentRow};

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Segments {
    by_number: BTreeMap<u64, SegmentRow>,
    /// The queue, the period and the number of each.
    by_queue: BTreeSet<(u32, u64, u64)>,
}

impl Segments {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    pub(crate) fn get(&self, number: u64) -> Option<&SegmentRow> {
        self.by_number.get(&number)
    }

    /// The caller must change neither the number, the queue nor the period.
    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut SegmentRow> {
        self.by_number.get_mut(&number)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &SegmentRow> {
        self.by_number.values()
    }

    /// Returns those of a queue whose periods begin in a range, oldest first.
    pub(crate) fn of_queue(
        &self,
        queue: u32,
        periods: std::ops::RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = &SegmentRow> {
        let keys =
            self.by_queue.range((queue, *periods.start(), 0)..=(queue, *periods.end(), u64::MAX));
        keys.filter_map(|(.., number)| self.get(*number))
    }

    pub(crate) fn insert(&mut self, row: SegmentRow) {
        self.by_queue.insert((row.queue, row.period_ms, row.number));
        self.by_number.insert(row.number, row);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        if let Some(row) = self.by_number.remove(&number) {
            self.by_queue.remove(&(row.queue, row.period_ms, number));
        }
    }
}

/// Something by which the index finds tasks.
#[derive(Clone, Copy)]
pub(crate) enum Term<'a> {
    All,
    /// The row has a workflow.
    Workflow,
    /// Any state but that of most tasks.
    State(i32),
    Type(&'a str),
    Key(&'a str),
    Label(&'a str, &'a str),
    Unique(&'a str),
    Parent(u64),
    /// An import cannot tell the segment of a copy, so this term has [`NO_SEGMENT`].
    CopyOf(TaskIdentity),
}

pub(crate) const NO_SEGMENT: u64 = 0;

impl<'a> Term<'a> {
    /// Returns the term that probably selects the fewest tasks.
    pub(crate) fn of(filter: &'a TaskFilter) -> Self {
        let label = filter.labels.first_key_value().map(|(name, value)| Self::Label(name, value));
        (filter.parent.map(Self::Parent))
            .or(filter.unique.as_deref().map(Self::Unique))
            .or(filter.key.as_deref().map(Self::Key))
            .or(label)
            .or(filter.state.and_then(Self::of_state))
            .or(filter.task_type.as_deref().map(Self::Type))
            .unwrap_or(Self::All)
    }

    fn of_state(state: i32) -> Option<Self> {
        (state != StateName::Succeeded as i32).then_some(Self::State(state))
    }

    /// Part of the format. Different terms can have the same number.
    pub(crate) fn number(self) -> u32 {
        let hash = |kind| FixedHash::default().number(kind);
        let hash = match self {
            Self::All => return 0,
            Self::Workflow => return 1,
            Self::State(state) => return 1 + state.unsigned_abs(),
            Self::Type(name) => hash(0).text(name),
            Self::Key(key) => hash(1).text(key),
            Self::Label(name, value) => hash(2).text(name).text(value),
            Self::Unique(key) => hash(3).text(key),
            Self::Parent(id) => hash(4).number(id),
            Self::CopyOf(original) => hash(5).number(original.task).number(original.enqueued_at_ms),
        };
        hash.finish() as u32 | 1 << 31
    }
}

impl ArchivedRow {
    /// Returns the numbers of the segments and terms under which the index has the task.
    pub fn terms(&self) -> impl Iterator<Item = (u64, u32)> {
        let (task, options) = (&self.task, &self.task.options);
        let timed = options.unique.as_ref().filter(|it| it.until_ms.is_some());
        let terms = [
            Some(Term::All),
            self.workflow.as_ref().map(|_| Term::Workflow),
            Term::of_state(task.state),
            options.task_type.as_deref().map(Term::Type),
            options.key.as_deref().map(Term::Key),
            timed.map(|it| Term::Unique(&it.key)),
            task.durable.as_ref().filter(|it| it.parent > 0).map(|it| Term::Parent(it.parent)),
        ];
        let labels = options.labels.iter().map(|(name, value)| Term::Label(name, value));
        let copy = options.imported_from.as_deref().map(|it| (NO_SEGMENT, Term::CopyOf(*it)));
        let own = terms.into_iter().flatten().chain(labels).map(|term| (self.segment, term));
        own.chain(copy).map(|(segment, term)| (segment, term.number()))
    }
}
