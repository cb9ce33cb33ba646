//! A sorted map for keys that mostly arrive and leave in ascending order.
//!
//! With such keys, a `BTreeMap` alone searches whole nodes and leaves them half empty.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::key::Key;

const CHUNK_ROWS: usize = 128;

type Value = Option<Bytes>;
/// Sorted rows of one type.
type Chunk = VecDeque<(Key, Value)>;

#[derive(Default)]
pub(super) struct SortedRows {
    /// By the lowest key that each may contain. No chunk is empty.
    chunks: BTreeMap<Key, Chunk>,
}

impl SortedRows {
    pub(super) fn get(&self, key: &Key) -> Option<&Value> {
        let (_, chunk) = self.chunks.range(..=key).next_back()?;
        position(chunk, key).ok().map(|at| &chunk[at].1)
    }

    /// Returns the value that the row had before.
    pub(super) fn insert(&mut self, key: Key, value: Value) -> Option<Value> {
        let found = self.chunks.range_mut(..=&key).next_back();
        let Some((_, chunk)) = found.filter(|(lowest, _)| lowest.tag() == key.tag()) else {
            self.chunks.insert(Key::new(&[key.tag()]), [(key, value)].into());
            return None;
        };
        let at = match position(chunk, &key) {
            Ok(at) => return Some(std::mem::replace(&mut chunk[at].1, value)),
            Err(at) if chunk.len() < CHUNK_ROWS => {
                chunk.insert(at, (key, value));
                return None;
            }
            Err(at) => at,
        };
        // Ascending keys leave the full chunk as it is.
        let kept = if at == CHUNK_ROWS { CHUNK_ROWS } else { CHUNK_ROWS / 2 };
        let mut next = Chunk::with_capacity(CHUNK_ROWS);
        next.extend(chunk.drain(kept..));
        let lowest = chunk[kept - 1].0.successor();
        self.chunks.insert(lowest, next);
        self.insert(key, value)
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Value> {
        let (lowest, chunk) = self.chunks.range_mut(..=key).next_back()?;
        let (_, value) = chunk.remove(position(chunk, key).ok()?)?;
        if chunk.is_empty() {
            let lowest = lowest.clone();
            self.chunks.remove(&lowest);
        } else if chunk.len() < chunk.capacity() / 3 {
            // The size of a memtable counts only its rows.
            chunk.shrink_to_fit();
        }
        Some(value)
    }

    pub(super) fn range(
        &self,
        keys: Range<Key>,
    ) -> impl DoubleEndedIterator<Item = (&Key, &Value)> {
        let first = self.chunks.range(..=&keys.start).next_back();
        let first = first.map_or(&keys.start, |(lowest, _)| lowest);
        self.chunks.range::<Key, _>(first..&keys.end).flat_map(move |(_, chunk)| {
            let at = |key| position(chunk, key).unwrap_or_else(|at| at);
            chunk.range(at(&keys.start)..at(&keys.end)).map(|(key, value)| (key, value))
        })
    }
}

/// Returns the position of a key, or as an error the position at which it belongs.
fn position(chunk: &Chunk, key: &Key) -> Result<usize, usize> {
    match chunk.back() {
        Some((last, _)) if last < key => Err(chunk.len()),
        _ => chunk.binary_search_by(|(other, _)| other.cmp(key)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(tag: u8, number: u16) -> Key {
        Key::new(&[&[tag][..], &number.to_be_bytes()].concat())
    }

    #[test]
    fn rows_behave_like_a_map_and_use_little_spare_memory_in_any_order() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut rows, mut model) = (SortedRows::default(), BTreeMap::new());
        for _ in 0..300 {
            let (tag, first) = (random.u8(1..=3), random.u16(..2_000));
            let mut numbers: Vec<u16> = (first..first + random.u16(..600)).collect();
            match random.u8(..3) {
                0 => numbers.reverse(),
                1 => random.shuffle(&mut numbers),
                _ascending => {}
            }
            let (is_insert, skipped) = (random.bool(), random.u16(2..200));
            for number in numbers.into_iter().filter(|number| number % skipped != 0) {
                let (key, value) = (key(tag, number), Some(Bytes::from(vec![random.u8(..)])));
                assert_eq!(rows.get(&key), model.get(&key));
                if is_insert {
                    assert_eq!(rows.insert(key.clone(), value.clone()), model.insert(key, value));
                } else {
                    assert_eq!(rows.remove(&key), model.remove(&key));
                }
            }

            let mut ends = [0; 2].map(|_| key(random.u8(..=4), random.u16(..2_600)));
            ends.sort();
            let keys = ends[0].clone()..ends[1].clone();
            assert!(rows.range(keys.clone()).rev().eq(model.range(keys).rev()));
            assert!(rows.range(Key::ALL).eq(&model));
            assert!(rows.chunks.values().all(|chunk| !chunk.is_empty()));
            let capacity: usize = rows.chunks.values().map(Chunk::capacity).sum();
            assert!(capacity <= 3 * model.len() + CHUNK_ROWS, "{capacity} for {}", model.len());
        }
    }
}
