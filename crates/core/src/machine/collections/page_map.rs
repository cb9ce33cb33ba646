use std::sync::atomic::{AtomicUsize, Ordering};

use super::append_map::AppendMap;
use crate::view::Direction;

/// An ordered map that finds the entry of its last lookup without a search. A command looks up each of
/// its tasks many times, and the next task is usually in the same page.
#[derive(Debug, Default)]
pub(super) struct PageMap<V> {
    /// In no order.
    entries: Vec<(u64, V)>,
    positions: AppendMap<usize>,
    /// Only a guess, so that no result depends on what readers have looked up.
    recent: AtomicUsize,
}

impl<V: Default> PageMap<V> {
    fn position(&self, key: u64) -> Option<usize> {
        let recent = self.recent.load(Ordering::Relaxed);
        if self.entries.get(recent).is_some_and(|(other, _)| *other == key) {
            return Some(recent);
        }
        let position = *self.positions.get(key)?;
        self.recent.store(position, Ordering::Relaxed);
        Some(position)
    }

    pub(super) fn get(&self, key: u64) -> Option<&V> {
        self.position(key).map(|position| &self.entries[position].1)
    }

    pub(super) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        self.position(key).map(|position| &mut self.entries[position].1)
    }

    /// Returns the value of a key. Inserts the default value if the key is missing.
    pub(super) fn get_or_default(&mut self, key: u64) -> &mut V {
        let position = self.position(key).unwrap_or_else(|| {
            *self.positions.get_or_default(key) = self.entries.len();
            self.entries.push((key, V::default()));
            self.entries.len() - 1
        });
        &mut self.entries[position].1
    }

    pub(super) fn remove(&mut self, key: u64) {
        let Some(position) = self.position(key) else { return };
        self.positions.remove(key);
        self.entries.swap_remove(position);
        if let Some((moved, _)) = self.entries.get(position) {
            *self.positions.get_or_default(*moved) = position;
        }
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    pub(super) fn into_entries(mut self) -> impl Iterator<Item = (u64, V)> {
        self.entries.sort_unstable_by_key(|(key, _)| *key);
        self.entries.into_iter()
    }

    /// Returns the entries with keys of at least `key`, in order.
    pub(super) fn from(&self, key: u64) -> impl Iterator<Item = (u64, &V)> {
        self.positions.from(key).map(|(key, position)| (key, &self.entries[*position].1))
    }

    /// Returns the keys from `start` on, or all keys if it is `None`.
    pub(super) fn keys(
        &self,
        start: Option<u64>,
        direction: Direction,
    ) -> impl Iterator<Item = u64> {
        self.positions.keys(start, direction)
    }
}

impl<V: Default + PartialEq> PartialEq for PageMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.from(0).eq(other.from(0))
    }
}
