//! Reads and searches the archive.

use ferry_core::row::ArchivedRow;
use ferry_core::{ArchiveSearch, Direction};
use ferry_types::TaskId;
use ferry_types::limits::ENTRY_BYTES_MAX;

use super::State;
use super::keyspace::{archived_key, index_key, task_key};
use crate::StoreError;

/// Number of rows that are read at once. Rows with many labels or dependencies are large.
const CHUNK_ROWS: usize = 64;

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
        let (db, mut found) = (self.db(), Vec::new());
        let position = |id: &u64| search.direction.position(TaskId::new(*id));
        for (segment, ids) in &search.segments {
            // Once there are enough, only earlier ones matter.
            let last = found.last().copied().filter(|_| found.len() == max);
            let (low, high, direction) = match search.direction {
                Direction::Ascending => (
                    *ids.start(),
                    last.unwrap_or(u64::MAX).min(*ids.end()),
                    rocksdb::Direction::Forward,
                ),
                Direction::Descending => {
                    (last.unwrap_or(0).max(*ids.start()), *ids.end(), rocksdb::Direction::Reverse)
                }
            };
            if low > high {
                break;
            }
            let [low, high] = [low, high].map(|id| index_key(*segment, search.term, id));
            let rows = db.range(&low, &high, direction, max, usize::MAX)?;
            found.extend(
                rows.iter().filter_map(|(key, _)| Some(u64::from_be_bytes(*key.last_chunk()?))),
            );
            found.sort_by_key(position);
            found.truncate(max);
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
