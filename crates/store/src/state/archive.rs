//! Reads and searches the archive.

use std::ops::RangeInclusive;

use ferry_core::row::ArchivedRow;
use ferry_core::{ArchiveSearch, Direction};
use ferry_types::limits::ENTRY_BYTES_MAX;
use ferry_types::{TaskId, Timestamp};

use super::State;
use super::keyspace::{archived_key, index_key, task_key};
use crate::StoreError;

/// Number of rows that are read at once. Rows with many labels or dependencies are large.
const CHUNK_ROWS: usize = 64;
/// Number of keys of the index that are read at once, after the first ones did not match.
const CHUNK_KEYS: usize = 4_096;

impl State {
    /// Passes those of the tasks that are archived to `take`, with their sizes, until it returns false.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn read_archived(
        &self,
        ids: &[u64],
        mut take: impl FnMut(ArchivedRow, usize) -> bool,
    ) -> Result<(), StoreError> {
        let db = self.db();
        for ids in ids.chunks(CHUNK_ROWS) {
            let keys = ids.iter().map(|id| archived_key(*id));
            for (key, value) in keys.clone().zip(db.get_all(keys)?) {
                if let Some(value) = value
                    && !take(db.decode(&key, &value)?, value.len())
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns the first `max` tasks of a search, or those that fit into an entry. If there may be more,
    /// also returns the last task that it has visited.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn search_archive(
        &self,
        search: &ArchiveSearch,
        max: usize,
    ) -> Result<(Vec<ArchivedRow>, Option<TaskId>), StoreError> {
        let ids = self.search_index(search, max)?;
        let mut last = ids.last().copied().filter(|_| ids.len() == max);
        let (mut rows, mut bytes) = (Vec::with_capacity(ids.len()), 0);
        self.read_archived(&ids, |row, size| {
            bytes += size;
            last = (bytes >= ENTRY_BYTES_MAX).then_some(row.task.id).or(last);
            rows.push(row);
            bytes < ENTRY_BYTES_MAX
        })?;
        Ok((rows, last.map(TaskId::new)))
    }

    /// Like [`Self::search_archive`], but returns only the ids.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn search_index(&self, search: &ArchiveSearch, max: usize) -> Result<Vec<u64>, StoreError> {
        let mut found = Vec::new();
        for (segment, ids) in &search.segments {
            // Once there are enough, only earlier ones matter.
            let last = found.last().copied().filter(|_| found.len() == max);
            let ids = match search.direction {
                Direction::Ascending => *ids.start()..=last.unwrap_or(u64::MAX).min(*ids.end()),
                Direction::Descending => last.unwrap_or(0).max(*ids.start())..=*ids.end(),
            };
            if ids.is_empty() {
                break;
            }
            found.extend(self.search_segment(search, *segment, ids, max)?);
            found.sort_by_key(|id| search.direction.position(TaskId::new(*id)));
            found.truncate(max);
        }
        Ok(found)
    }

    /// Returns at least the first `max` matching tasks of one segment, if it has as many.
    fn search_segment(
        &self,
        search: &ArchiveSearch,
        segment: u64,
        mut ids: RangeInclusive<u64>,
        max: usize,
    ) -> Result<Vec<u64>, StoreError> {
        let number = |bytes: &[u8]| bytes.last_chunk().copied().map_or(0, u64::from_be_bytes);
        let direction = match search.direction {
            Direction::Ascending => rocksdb::Direction::Forward,
            Direction::Descending => rocksdb::Direction::Reverse,
        };
        let (mut found, mut count) = (Vec::new(), max);
        while found.len() < max && !ids.is_empty() {
            let [low, high] =
                [ids.start(), ids.end()].map(|id| index_key(segment, search.term, *id));
            let rows = self.db().range(&low, &high, direction, count, usize::MAX)?;
            let matching =
                rows.iter().filter(|it| search.admits(Timestamp::from_millis(number(&it.1))));
            found.extend(matching.map(|it| number(&it.0)));
            let Some((last, _)) = rows.get(count - 1) else { break };
            ids = match search.direction {
                Direction::Ascending => number(last) + 1..=*ids.end(),
                Direction::Descending => *ids.start()..=number(last) - 1,
            };
            count = CHUNK_KEYS;
        }
        Ok(found)
    }

    /// Returns true if a task is in the table or in the archive.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn has_task(&self, id: TaskId) -> Result<bool, StoreError> {
        // Tasks move in this direction, so none is missed.
        let db = self.db();
        Ok(db.get(&task_key(id))?.is_some() || db.get(&archived_key(id.get()))?.is_some())
    }
}
