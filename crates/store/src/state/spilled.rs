//! Reads the errors and histories that tasks have moved out of memory.

use ferry_core::row::{ArchivedRow, ErrorKey, TaskRow, history_slots};
use ferry_types::TaskId;

use super::State;
use super::db::Db;
use super::keyspace::{archived_key, error_key, history_key, task_key};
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
        let db = self.db();
        let (mut parts, mut spilled) = (Vec::new(), 0);
        // The row is read last, to notice a part that was added or replaced meanwhile.
        while let Some(mut row) = task_row(&db, task)? {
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

fn task_row(db: &Db, id: TaskId) -> Result<Option<TaskRow>, StoreError> {
    let (key, archived) = (task_key(id), archived_key(id.get()));
    match db.get(&key)? {
        Some(value) => db.decode(&key, &value).map(Some),
        None => db
            .get(&archived)?
            .map(|it| Ok(db.decode::<ArchivedRow>(&archived, &it)?.task))
            .transpose(),
    }
}
