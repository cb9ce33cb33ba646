//! Rebuilds the state machine from its rows.

use std::sync::mpsc;
use std::thread;

use ferry_core::row::{CountersRow, TaskRow};
use ferry_core::{Machine, RestoreBuilder};
use prost::{DecodeError, Message};

use super::db::Db;
use super::keyspace::{COUNTERS_KEY, Keyspace};
use crate::StoreError;

/// Number of tasks that are passed between the threads at a time.
const CHUNK_ROWS: usize = 256;

/// Loads the state machine. The contents of tasks and of the audit log stay on disk, like the events.
/// A format level above `highest` is an error.
pub(super) fn machine(db: &Db, highest: u32) -> Result<Machine, StoreError> {
    check_level(db, highest)?;
    check_no_unknown_keys(db)?;
    let mut restoring = RestoreBuilder::default();
    for keyspace in Keyspace::ALL {
        if keyspace == Keyspace::Task {
            load_tasks(db, &mut restoring)?;
            continue;
        }
        let Some(load) = loader(keyspace) else { continue };
        scan(db, keyspace, |key, value| {
            load(&mut restoring, value).map_err(|error| db.invalid_row(key, &error))
        })?;
    }
    restoring.finish().map_err(|what| StoreError::corrupt(db.path(), what))
}

/// Reads and decodes the rows in a second thread, because that takes as long as adding them.
fn load_tasks(db: &Db, restoring: &mut RestoreBuilder) -> Result<(), StoreError> {
    let (sender, chunks) = mpsc::sync_channel(2);
    let read = move || {
        let mut rows = Vec::new();
        // This fails only if the other thread has panicked.
        let send = |rows| _ = sender.send(rows);
        scan(db, Keyspace::Task, |key, value| {
            rows.push(db.decode::<TaskRow>(key, value)?);
            if rows.len() == CHUNK_ROWS {
                send(std::mem::replace(&mut rows, Vec::with_capacity(CHUNK_ROWS)));
            }
            Ok(())
        })
        .map(|()| send(rows))
    };
    thread::scope(|scope| {
        let reader = thread::Builder::new().name("load".into()).spawn_scoped(scope, read);
        let reader = reader.map_err(StoreError::io("start the reader of", db.path()))?;
        chunks.into_iter().flatten().for_each(|row| restoring.task(row));
        reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

type Loader = fn(&mut RestoreBuilder, &[u8]) -> Result<(), DecodeError>;

/// Returns the function that loads a row of this type, or `None` if such rows stay on disk.
pub(crate) fn loader(keyspace: Keyspace) -> Option<Loader> {
    Some(match keyspace {
        Keyspace::Meta
        | Keyspace::Payload
        | Keyspace::Result
        | Keyspace::Report
        | Keyspace::Record
        | Keyspace::Error
        | Keyspace::History
        | Keyspace::Output
        | Keyspace::LaterReport
        | Keyspace::Archived
        | Keyspace::Index
        | Keyspace::Events => return None,
        Keyspace::Segment => |to, row| Message::decode(row).map(|row| to.segment(row)),
        Keyspace::Audit => |to, row| Message::decode(row).map(|row| to.audit(row)),
        Keyspace::Failure => |to, row| Message::decode(row).map(|row| to.failure(row)),
        Keyspace::ApiKey => |to, row| Message::decode(row).map(|row| to.api_key(row)),
        Keyspace::Counters => |to, row| Message::decode(row).map(|row| to.counters(row)),
        Keyspace::Queue => |to, row| Message::decode(row).map(|row| to.queue(row)),
        Keyspace::Task => |to, row| Message::decode(row).map(|row| to.task(row)),
        Keyspace::Idempotency => |to, row| Message::decode(row).map(|row| to.idempotency(row)),
        Keyspace::Limit => |to, row| Message::decode(row).map(|row| to.limit(row)),
        Keyspace::Lane => |to, row| Message::decode(row).map(|row| to.key_turn(row)),
        Keyspace::Schedule => |to, row| Message::decode(row).map(|row| to.schedule(row)),
        Keyspace::KeyBucket => |to, row| Message::decode(row).map(|row| to.key_bucket(row)),
        Keyspace::ReleasedLock => |to, row| Message::decode(row).map(|row| to.released_lock(row)),
        Keyspace::Leftover => |to, row| Message::decode(row).map(|row| to.leftover(row)),
        Keyspace::Ended => |to, row| Message::decode(row).map(|row| to.ended(row)),
        Keyspace::Worker => |to, row| Message::decode(row).map(|row| to.worker(row)),
        Keyspace::Workflow => |to, row| Message::decode(row).map(|row| to.workflow(row)),
        Keyspace::Wait => |to, row| Message::decode(row).map(|row| to.wait(row)),
        Keyspace::Logouts => |to, row| Message::decode(row).map(|row| to.logouts(row)),
        Keyspace::Leaders => |to, row| Message::decode(row).map(|row| to.leaders(row)),
    })
}

/// Passes the key and value of each row of a keyspace to `take`. Sees only the rows on disk.
pub(super) fn scan(
    db: &Db,
    keyspace: Keyspace,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut reading = Db::scan_options();
    reading.set_iterate_upper_bound([keyspace as u8 + 1]);
    let mut rows = db.files().raw_iterator_opt(reading);
    rows.seek([keyspace as u8]);
    while let Some((key, value)) = rows.item() {
        take(key, value)?;
        rows.next();
    }
    rows.status().map_err(StoreError::database("scan", db.path()))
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
