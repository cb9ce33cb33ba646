//! Counts outcomes and times for a bounded number of task types.

use std::time::Duration;

use ferry_types::Timestamp;
use ferry_types::limits::{TYPE_SERIES_MAX, TYPE_SERIES_OF_QUEUE_MAX};

use crate::machine::task::Task;
use crate::view::types::TypeTotals;

/// The remaining series are for the other types of queues.
const NAMED_MAX: usize = TYPE_SERIES_MAX - TYPE_SERIES_MAX / 10;
/// Time without a count after which a series makes room for another.
const IDLE: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug)]
pub(crate) enum TypeCount {
    Started { waited_ms: u64 },
    Succeeded { ran_ms: Option<u64> },
    Failed { ran_ms: Option<u64>, is_dead: bool },
}

#[derive(Debug, Default)]
pub(crate) struct TypeStats {
    /// Sorted by key.
    series: Vec<Series>,
    /// The position that was used last. Tasks of one type often come together.
    last: usize,
    /// No series becomes idle before this time.
    busy_until: Timestamp,
}

#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) queue: u32,
    /// `None` stands for the other types.
    pub(crate) task_type: Option<Box<str>>,
    used_at: Timestamp,
    pub(crate) totals: Box<TypeTotals>,
}

type Key<'a> = (u32, Option<&'a str>);

impl Series {
    fn key(&self) -> Key<'_> {
        (self.queue, self.task_type.as_deref())
    }
}

impl TypeStats {
    pub(crate) fn count_start(&mut self, now: Timestamp, task: &Task, due: Option<Timestamp>) {
        let Some(due) = due else { return };
        let waited_ms = now.as_millis().saturating_sub(due.as_millis());
        let task_type = task.task_type().unwrap_or_default();
        self.count(now, task.queue, task_type, TypeCount::Started { waited_ms });
    }

    pub(crate) fn count(&mut self, now: Timestamp, queue: u32, task_type: &str, count: TypeCount) {
        let key = (queue, Some(task_type));
        if self.series.get(self.last).is_none_or(|last| last.key() != key) {
            let found = self.find_or_add(now, key).or_else(|| self.find_or_add(now, (queue, None)));
            let Some(position) = found else { return };
            self.last = position;
        }
        let Series { used_at, totals, .. } = &mut self.series[self.last];
        *used_at = now;
        let ran_ms = match count {
            TypeCount::Started { waited_ms } => return totals.waits.note(waited_ms),
            TypeCount::Succeeded { ran_ms } => {
                totals.succeeded += 1;
                ran_ms
            }
            TypeCount::Failed { ran_ms, is_dead } => {
                totals.failed += 1;
                totals.dead += u64::from(is_dead);
                ran_ms
            }
        };
        ran_ms.into_iter().for_each(|millis| totals.runs.note(millis));
    }

    pub(crate) fn series(&self) -> &[Series] {
        &self.series
    }

    fn find_or_add(&mut self, now: Timestamp, key: Key<'_>) -> Option<usize> {
        let search = |series: &[Series]| series.binary_search_by(|it| it.key().cmp(&key));
        if let Ok(position) = search(&self.series) {
            return Some(position);
        }
        if !self.has_room(key) && now >= self.busy_until {
            self.series.retain(|it| it.used_at + IDLE > now);
            self.busy_until = self.series.iter().map(|it| it.used_at).min().unwrap_or(now) + IDLE;
        }
        if !self.has_room(key) {
            return None;
        }
        let position = search(&self.series).err()?;
        let totals = Box::new(TypeTotals { began_at: now, ..TypeTotals::default() });
        let series =
            Series { queue: key.0, task_type: key.1.map(Into::into), used_at: now, totals };
        self.series.insert(position, series);
        Some(position)
    }

    fn has_room(&self, (queue, task_type): Key<'_>) -> bool {
        let of_queue = || {
            self.series.partition_point(|it| it.queue <= queue)
                - self.series.partition_point(|it| it.queue < queue)
        };
        match task_type {
            Some(_) => self.series.len() < NAMED_MAX && of_queue() < TYPE_SERIES_OF_QUEUE_MAX,
            None => self.series.len() < TYPE_SERIES_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUCCESS: TypeCount = TypeCount::Succeeded { ran_ms: Some(7) };

    fn succeeded(stats: &TypeStats, key: Key<'_>) -> Option<u64> {
        stats.series.iter().find(|it| it.key() == key).map(|it| it.totals.succeeded)
    }

    #[test]
    fn a_flood_of_types_takes_only_the_share_of_its_queue_and_loses_no_count() {
        let (mut stats, now) = (TypeStats::default(), Timestamp::from_millis(1));
        (0..100_000).for_each(|number| stats.count(now, 1, &number.to_string(), SUCCESS));
        stats.count(now, 2, "mail", SUCCESS);
        assert_eq!(stats.series.len(), TYPE_SERIES_OF_QUEUE_MAX + 2);
        assert_eq!(stats.series.iter().map(|it| it.totals.succeeded).sum::<u64>(), 100_001);
        assert_eq!(succeeded(&stats, (2, Some("mail"))), Some(1));
        (3..10_000).for_each(|queue| stats.count(now, queue, "", SUCCESS));
        assert_eq!(stats.series.len(), TYPE_SERIES_MAX);
    }

    #[test]
    fn only_idle_types_make_room() {
        let (mut stats, start) = (TypeStats::default(), Timestamp::from_millis(1));
        (0..200).for_each(|number| stats.count(start, 1, &number.to_string(), SUCCESS));
        stats.count(start + IDLE / 2, 1, "7", SUCCESS);
        stats.count(start + IDLE / 2, 1, "new", SUCCESS);
        assert_eq!(succeeded(&stats, (1, Some("new"))), None);
        stats.count(start + IDLE, 1, "new", SUCCESS);
        let counts = ["new", "7", "8"].map(|name| succeeded(&stats, (1, Some(name))));
        assert_eq!(counts, [Some(1), Some(2), None]);
    }
}
