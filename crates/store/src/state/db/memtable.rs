use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use rocksdb::Direction;

use super::key::{Key, KeyRanges};
use super::reclaim::ROW_BYTES;
use super::sorted_rows::SortedRows;
use crate::state::keyspace::Keyspace;

/// Memory for a row in addition to its key and value, in bytes.
const ROW_OVERHEAD_BYTES: usize = 100;

/// The highest key of each type of row, by its tag.
pub(super) type HighestKeys = BTreeMap<u8, Key>;

/// Changed rows in memory. A deleted row has no value. If no older table can contain it, it is
/// removed altogether, so a task that ends soon after its enqueue leaves nothing to write.
#[derive(Default)]
pub(in crate::state) struct Memtable {
    rows: SortedRows,
    /// Memory that the rows use.
    bytes: usize,
    /// Upper bound for the size of the rows in a file.
    file_bytes: u64,
    /// Size of the rows of tasks that were put into this table and the earlier ones.
    pub(super) task_bytes: u64,
    /// The highest keys in the older tables. Rows above them exist only in this table.
    older: HighestKeys,
}

impl Memtable {
    /// Creates a table that follows tables with these keys.
    pub(super) fn after(older: HighestKeys) -> Self {
        Self { older, ..Self::default() }
    }

    /// Creates the table that follows this one.
    pub(super) fn next(&self) -> Self {
        let mut older = self.older.clone();
        let mut last = self.rows.range(Key::ALL).next_back();
        while let Some((key, _)) = last {
            if !self.may_be_in_older(key) {
                older.insert(key.tag(), key.clone());
            }
            last = self.rows.range(Key::ALL.start..Key::new(&[key.tag()])).next_back();
        }
        Self { task_bytes: self.task_bytes, ..Self::after(older) }
    }

    pub(in crate::state) fn put(&mut self, key: &[u8], value: Bytes) {
        if key.first() == Some(&(Keyspace::Task as u8)) {
            self.task_bytes += ROW_BYTES + value.len() as u64;
        }
        self.set(key, Some(value));
    }

    pub(in crate::state) fn delete(&mut self, key: &[u8]) {
        self.set(key, None);
    }

    fn set(&mut self, key: &[u8], value: Option<Bytes>) {
        let row_bytes = |value: &Option<Bytes>| {
            ROW_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len)
        };
        let file_bytes = |value: &Option<Bytes>| {
            ROW_BYTES + value.as_ref().map_or(0, |value| key.len() + value.len()) as u64
        };
        let key = Key::new(key);
        let old = if value.is_some() || self.may_be_in_older(&key) {
            self.bytes += row_bytes(&value);
            self.file_bytes += file_bytes(&value);
            self.rows.insert(key, value)
        } else {
            self.rows.remove(&key)
        };
        self.bytes -= old.as_ref().map_or(0, row_bytes);
        self.file_bytes -= old.as_ref().map_or(0, file_bytes);
    }

    fn may_be_in_older(&self, key: &Key) -> bool {
        self.older.get(&key.tag()).is_some_and(|highest| key <= highest)
    }

    /// Returns the value of a row. The inner option is `None` if the row was deleted, the outer one
    /// if this table does not contain it.
    pub(super) fn get(&self, key: &Key) -> Option<&Option<Bytes>> {
        self.rows.get(key)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &Option<Bytes>)> {
        self.rows.range(Key::ALL)
    }

    pub(super) fn range(&self, keys: Range<Key>) -> impl Iterator<Item = (&Key, &Option<Bytes>)> {
        self.rows.range(keys)
    }

    /// Returns the rows that lie in none of the ranges, without visiting the others.
    pub(super) fn outside<'a>(
        &'a self,
        ranges: &'a KeyRanges,
    ) -> impl Iterator<Item = (&'a Key, &'a Option<Bytes>)> {
        let starts = ranges.iter().map(|keys| keys.end.clone());
        let ends = ranges.iter().map(|keys| keys.start.clone());
        let gaps = [Key::ALL.start].into_iter().chain(starts).zip(ends.chain([Key::ALL.end]));
        gaps.flat_map(|(start, end)| self.rows.range(start..end))
    }

    /// Returns the range above the older tables for each type that has at least `bytes_min` there.
    pub(super) fn appended(&self, bytes_min: usize) -> KeyRanges {
        let above_older = |keyspace: Keyspace| {
            let tag = keyspace as u8;
            let start = self.older.get(&tag).map_or_else(|| Key::new(&[tag]), Key::successor);
            start..Key::new(&[tag + 1])
        };
        let is_large = |keys: &Range<Key>| {
            let mut bytes = 0;
            self.range(keys.clone()).any(|(_, value)| {
                bytes += ROW_OVERHEAD_BYTES + value.as_ref().map_or(0, Bytes::len);
                bytes >= bytes_min
            })
        };
        Keyspace::ALL.into_iter().map(above_older).filter(is_large).collect()
    }

    pub(super) fn ordered(
        &self,
        keys: Range<Key>,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = (&Key, &Option<Bytes>)> + '_> {
        match direction {
            Direction::Forward => Box::new(self.rows.range(keys)),
            Direction::Reverse => Box::new(self.rows.range(keys).rev()),
        }
    }
}
