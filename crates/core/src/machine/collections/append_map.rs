use std::collections::BTreeMap;

use crate::view::Direction;

/// An ordered map, optimized for keys that are added in increasing order. The entry with the
/// highest key, which is used most often, is stored outside the tree.
#[derive(Debug, PartialEq)]
pub(crate) struct AppendMap<V> {
    /// The entry with the highest key.
    last: Option<(u64, V)>,
    rest: BTreeMap<u64, V>,
}

impl<V> Default for AppendMap<V> {
    fn default() -> Self {
        Self { last: None, rest: BTreeMap::new() }
    }
}

impl<V: Default> AppendMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.rest.len() + usize::from(self.last.is_some())
    }

    pub(crate) fn get(&self, key: u64) -> Option<&V> {
        match &self.last {
            Some((last, value)) if *last == key => Some(value),
            _ => self.rest.get(&key),
        }
    }

    pub(crate) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        match &mut self.last {
            Some((last, value)) if *last == key => Some(value),
            _ => self.rest.get_mut(&key),
        }
    }

    /// Returns the value of a key. Inserts the default value if the key is missing.
    pub(crate) fn get_or_default(&mut self, key: u64) -> &mut V {
        if self.last.as_ref().is_some_and(|(last, _)| key < *last) {
            return self.rest.entry(key).or_default();
        }
        if let Some((lower, value)) = self.last.take_if(|(last, _)| *last < key) {
            self.rest.insert(lower, value);
        }
        &mut self.last.get_or_insert_with(|| (key, V::default())).1
    }

    pub(crate) fn remove(&mut self, key: u64) {
        if self.last.take_if(|(last, _)| *last == key).is_some() {
            self.last = self.rest.pop_last();
        } else {
            self.rest.remove(&key);
        }
    }

    /// Returns the entry with the lowest key.
    pub(crate) fn first(&self) -> Option<(u64, &V)> {
        let rest = self.rest.first_key_value().map(|(key, value)| (*key, value));
        rest.or_else(|| self.last.as_ref().map(|(key, value)| (*key, value)))
    }

    /// Returns the entries with keys of at least `key`, in order.
    pub(crate) fn from(&self, key: u64) -> impl Iterator<Item = (u64, &V)> {
        let rest = self.rest.range(key..).map(|(key, value)| (*key, value));
        let last = self.last.as_ref().map(|(key, value)| (*key, value));
        rest.chain(last.filter(move |(last, _)| *last >= key))
    }

    /// Returns the keys from `start` on, or all keys if it is `None`.
    pub(crate) fn keys(
        &self,
        start: Option<u64>,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = u64> + '_> {
        match direction {
            Direction::Ascending => Box::new(self.from(start.unwrap_or(0)).map(|(key, _)| key)),
            Direction::Descending => {
                let start = start.unwrap_or(u64::MAX);
                let last = self.last.iter().map(|(last, _)| *last);
                let rest = self.rest.range(..=start).rev().map(|(key, _)| *key);
                Box::new(last.filter(move |last| *last <= start).chain(rest))
            }
        }
    }
}
