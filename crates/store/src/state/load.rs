//! Rebuilds the state machine from its rows.

use ferry_core::row::{
    ApiKeyRow, AuditRow, CountersRow, EndedRow, FailureRow, IdempotencyRow, KeyTurnRow, LeadersRow,
    LimitRow, QueueRow, ReleasedLockRow, ScheduleRow, TaskRow, WaitRow, WorkerRow, WorkflowRow,
};
use ferry_core::{Machine, RestoreBuilder};
use prost::Message;
use rocksdb::{Direction, IteratorMode};

use super::db::Db;
use super::keyspace::{COUNTERS_KEY, Keyspace};
use crate::StoreError;

/// Loads the state machine. Payloads, results, reports, events and the content of the audit log
/// stay on disk.
/// A format level above `highest` is an error.
pub(super) fn machine(db: &Db, highest: u32) -> Result<Machine, StoreError> {
    check_level(db, highest)?;
    check_no_unknown_keys(db)?;
    let mut restoring = RestoreBuilder::default();
    for keyspace in Keyspace::ALL {
        match keyspace {
            Keyspace::Meta
            | Keyspace::Payload
            | Keyspace::Result
            | Keyspace::Report
            | Keyspace::Events => {}
            Keyspace::Audit => each::<AuditRow>(db, keyspace, |row| restoring.audit(row))?,
            Keyspace::Failure => each::<FailureRow>(db, keyspace, |row| restoring.failure(row))?,
            Keyspace::ApiKey => each::<ApiKeyRow>(db, keyspace, |row| restoring.api_key(row))?,
            Keyspace::Counters => {
                each::<CountersRow>(db, keyspace, |row| restoring.counters(row))?;
            }
            Keyspace::Queue => each::<QueueRow>(db, keyspace, |row| restoring.queue(row))?,
            Keyspace::Task => each::<TaskRow>(db, keyspace, |row| restoring.task(row))?,
            Keyspace::Idempotency => {
                each::<IdempotencyRow>(db, keyspace, |row| restoring.idempotency(row))?;
            }
            Keyspace::Limit => each::<LimitRow>(db, keyspace, |row| restoring.limit(row))?,
            Keyspace::Lane => each::<KeyTurnRow>(db, keyspace, |row| restoring.key_turn(row))?,
            Keyspace::Schedule => {
                each::<ScheduleRow>(db, keyspace, |row| restoring.schedule(row))?;
            }
            Keyspace::ReleasedLock => {
                each::<ReleasedLockRow>(db, keyspace, |row| restoring.released_lock(row))?;
            }
            Keyspace::Ended => each::<EndedRow>(db, keyspace, |row| restoring.ended(row))?,
            Keyspace::Worker => each::<WorkerRow>(db, keyspace, |row| restoring.worker(row))?,
            Keyspace::Workflow => {
                each::<WorkflowRow>(db, keyspace, |row| restoring.workflow(row))?;
            }
            Keyspace::Wait => each::<WaitRow>(db, keyspace, |row| restoring.wait(row))?,
            Keyspace::Leaders => each::<LeadersRow>(db, keyspace, |row| restoring.leaders(row))?,
        }
    }
    restoring.finish().map_err(|what| StoreError::corrupt(db.path(), what))
}

fn each<M: Message + Default>(
    db: &Db,
    keyspace: Keyspace,
    mut take: impl FnMut(M),
) -> Result<(), StoreError> {
    scan(db, keyspace, |key, value| db.decode(key, value).map(&mut take))
}

/// Passes the key and value of each row of a keyspace to `take`. Sees only the rows on disk.
pub(super) fn scan(
    db: &Db,
    keyspace: Keyspace,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut reading = Db::scan_options();
    reading.set_iterate_upper_bound([keyspace as u8 + 1]);
    let start = [keyspace as u8];
    let from = IteratorMode::From(&start, Direction::Forward);
    for item in db.files().iterator_opt(from, reading) {
        let (key, value) = item.map_err(StoreError::database("scan", db.path()))?;
        take(&key, &value)?;
    }
    Ok(())
}

/// Checks the format level before other rows are read, so that the error names the real cause.
fn check_level(db: &Db, highest: u32) -> Result<(), StoreError> {
    let Some(row) = db.get(&COUNTERS_KEY)? else { return Ok(()) };
    let level = db.decode::<CountersRow>(&COUNTERS_KEY, &row)?.level;
    if level > highest {
        return Err(StoreError::Newer { path: db.path().to_owned(), level, highest });
    }
    Ok(())
}

/// Rejects unknown types of rows, which only a newer version of Ferry can have written.
fn check_no_unknown_keys(db: &Db) -> Result<(), StoreError> {
    let mut keys = db.files().raw_iterator_opt(Db::scan_options());
    keys.seek_to_first();
    while let Some(key) = keys.key() {
        let Some(keyspace) = Keyspace::of(key) else {
            return Err(StoreError::corrupt(
                db.path(),
                format!("the key {key:02x?} has an unknown type"),
            ));
        };
        keys.seek([keyspace as u8 + 1]);
    }
    keys.status().map_err(StoreError::database("scan", db.path()))
}
