use std::collections::{BTreeMap, VecDeque};

use ferry_types::limits::AUDIT_MAX;

/// The numbers of all rows in the audit log. The rows themselves are only on disk.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct AuditLog {
    /// By name of the API key, oldest first. No list is empty.
    by_api_key: BTreeMap<Box<str>, VecDeque<u64>>,
    len: usize,
}

impl AuditLog {
    /// Returns the number of API keys that have rows.
    pub(crate) fn api_keys(&self) -> usize {
        self.by_api_key.len()
    }

    /// Adds the newest row. If there are too many, removes the oldest row of the API key that has
    /// the most, and returns its number. An API key can therefore not remove all rows of another.
    pub(crate) fn add(&mut self, api_key: &str, number: u64) -> Option<u64> {
        self.restore(api_key, number);
        if self.len <= AUDIT_MAX {
            return None;
        }
        let (api_key, rows) = self.by_api_key.iter_mut().max_by_key(|(_, rows)| rows.len())?;
        let removed = rows.pop_front();
        if rows.is_empty() {
            let api_key = api_key.clone();
            self.by_api_key.remove(&api_key);
        }
        self.len -= 1;
        removed
    }

    /// Adds a stored row. Rows must be added in the order of their numbers.
    pub(crate) fn restore(&mut self, api_key: &str, number: u64) {
        self.by_api_key.entry(api_key.into()).or_default().push_back(number);
        self.len += 1;
    }
}
