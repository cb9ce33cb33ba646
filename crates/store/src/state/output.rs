//! Reads the output of tasks.

use ferry_core::row::OutputRow;
use ferry_types::TaskId;

use super::State;
use super::keyspace::output_key;
use crate::StoreError;

impl State {
    /// Returns the rows in some slots. Later entries may have replaced the expected ones.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn output(&self, task: TaskId, slots: &[u32]) -> Result<Vec<OutputRow>, StoreError> {
        let (db, keys) = (self.db(), slots.iter().map(|slot| output_key(task, *slot)));
        let rows = db.get_all(keys.clone())?.into_iter().zip(keys);
        rows.filter_map(|(row, key)| Some(db.decode(&key, &row?))).collect()
    }
}
