//! Reads the errors and histories that tasks have moved out of memory.

use ferry_core::row::{ErrorKey, TaskRow, history_slots};
use ferry_types::TaskId;

use super::State;
use super::keyspace::{error_key, history_key, task_key};
use crate::StoreError;

impl State {
    /// Reads errors into their fields. Those of removed tasks become `None`.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn read_errors<'a>(
        &self,
        errors: impl IntoIterator<Item = (ErrorKey, &'a mut Option<String>)>,
    ) -> Result<(), StoreError> {
        let errors = Vec::from_iter(errors);
        if errors.is_empty() {
            return Ok(());
        }
        let texts = self.db().get_all(errors.iter().map(|(key, _)| error_key(*key)))?;
        for ((_, field), text) in errors.into_iter().zip(texts) {
            *field = text.map(|text| String::from_utf8_lossy(&text).into_owned());
        }
        Ok(())
    }

    /// Returns the row of a task, with the spilled events before its own.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn task_with_history(&self, task: TaskId) -> Result<Option<TaskRow>, StoreError> {
        let (db, key) = (self.db(), task_key(task));
        let (mut parts, mut spilled) = (Vec::new(), 0);
        // The row is read last, to notice a part that was added or replaced meanwhile.
        while let Some(value) = db.get(&key)? {
            let mut row: TaskRow = db.decode(&key, &value)?;
            if row.spilled_histories == spilled {
                row.history = parts.into_iter().flatten().flatten().chain(row.history).collect();
                return Ok(Some(row));
            }
            spilled = row.spilled_histories;
            parts = db.get_all(history_slots(spilled).map(|slot| history_key(task, slot)))?;
        }
        Ok(None)
    }
}
