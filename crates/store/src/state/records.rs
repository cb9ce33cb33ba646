//! Reads the records of tasks.

use ferry_core::command::Record;
use ferry_core::row::{RecordRow, RecordSpan};
use ferry_types::TaskId;

use super::State;
use super::keyspace::record_key;
use crate::StoreError;

impl State {
    /// Returns the records that count in a span, or `None` if some are deleted.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn records(
        &self,
        task: TaskId,
        span: RecordSpan,
    ) -> Result<Option<Vec<Record>>, StoreError> {
        let (db, keys) = (self.db(), span.numbers().map(|number| record_key(task, number)));
        let rows = db.get_all(keys.clone())?.into_iter().zip(keys);
        let records = rows.map(|(row, key)| {
            row.map(|row| Ok(db.decode::<RecordRow>(&key, &row)?.record)).transpose()
        });
        Ok(records.collect::<Result<Option<_>, StoreError>>()?.map(|all| span.select(all)))
    }
}
