//! The state of all queues on disk, in a RocksDB database.
//!
//! - Changed rows, the last applied entry and the membership are collected in memory and written
//!   to disk together. After a crash, missing changes are applied again from the Raft log.
//! - A snapshot contains the state at exactly one entry, even if commits continue while it is
//!   taken.
//! - Taking a snapshot flushes the state, so the Raft log can be purged up to the snapshot (G11).

mod archive;
mod backup;
pub(crate) mod build;
mod changes;
mod damage;
mod db;
mod digest;
mod incoming;
mod install;
pub(crate) mod keyspace;
mod layout;
pub(crate) mod load;
mod output;
mod records;
pub(crate) mod rewrite;
pub(crate) mod salvage;
mod snapshot;
mod space;
mod spilled;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use bytes::Bytes;
use ferry_core::row::{AuditRow, EventRow, ReportRow, TaskRow};
use ferry_core::{Change, FORMAT_LEVELS, Machine};
use ferry_types::{LogIndex, TaskId};
use rocksdb::Direction;
use rocksdb::checkpoint::Checkpoint;

pub use self::backup::lower_priority;
pub use self::damage::mark_damaged;
pub use self::db::Reclaim;
pub use self::incoming::IncomingSnapshot;
pub use self::install::InstalledSnapshot;
pub use self::snapshot::{Snapshot, SnapshotFile, SnapshotMeta, SnapshotReader};

use self::db::Db;
use self::keyspace::{
    CORRUPT_KEY, audit_key, events_key, payload_key, report_slot_key, result_key, task_key,
};
#[cfg(test)]
pub(crate) use self::snapshot::{FileRow, ManifestRow};

pub(crate) use self::layout::CurrentRow;
use self::layout::Layout;
use self::snapshot::SnapshotDir;
use crate::{ActivityKind, LogId, Membership, StoreError, directory};

/// Memory limits of a state, and the highest format level that it may have.
#[derive(Clone, Copy, Debug)]
pub struct StateOptions {
    /// Size of a memtable, in bytes. Changes are collected in a memtable before they are written to
    /// disk. Up to four exist at once.
    pub memtable_bytes: usize,
    /// Size of the cache for reads, in bytes.
    pub block_cache_bytes: usize,
    /// A state with a higher format level is rejected.
    pub format_level_max: u32,
}

impl Default for StateOptions {
    fn default() -> Self {
        Self {
            memtable_bytes: 8 << 20,
            block_cache_bytes: 32 << 20,
            format_level_max: *FORMAT_LEVELS.end(),
        }
    }
}

/// Handle to the state of a group on disk. Cheap to clone.
#[derive(Clone)]
pub struct State(Arc<Shared>);

struct Shared {
    options: StateOptions,
    layout: Layout,
    db: RwLock<Arc<Db>>,
    current: Mutex<Current>,
    /// Locked while a snapshot is taken or installed.
    snapshot_lock: Mutex<()>,
}

/// Content of the file `current`, and the open snapshot.
struct Current {
    row: CurrentRow,
    snapshot: Option<Snapshot>,
}

/// The state on disk, and the state machine that was loaded from it.
pub struct OpenedState {
    pub state: State,
    /// State machine at the last applied entry.
    pub machine: Machine,
    /// The last applied entry; `None` for a new state.
    pub applied: Option<LogId>,
    /// The membership at that entry, and the entry that introduced it.
    pub membership: (Option<LogId>, Membership),
}

impl State {
    /// Opens or creates the state in the directory of a group and loads the state machine. Removes
    /// directories that are left over from a crash.
    ///
    /// # Errors
    /// - `Corrupt`: the data on disk is damaged.
    /// - `Newer`: a newer version of Ferry wrote the state.
    /// - `Io`, `Database`: the directory cannot be used, or another process uses it.
    pub fn open(group_dir: &Path, options: StateOptions) -> Result<OpenedState, StoreError> {
        let layout = Layout::open(group_dir)?;
        let row = match layout.read_current()? {
            Some(row) => row,
            None => create(&layout, options)?,
        };
        layout.remove_all_but(row)?;
        let path = existing_state(&layout, row)?;
        let db = Db::open(&path, options)?;
        if let Some(what) = db.get(&CORRUPT_KEY)? {
            return Err(StoreError::corrupt(&path, String::from_utf8_lossy(&what)));
        }
        let SnapshotMeta { last: applied, membership } = SnapshotMeta::read(&db)?;
        let machine = load::machine(&db, options.format_level_max)?;
        let snapshot = match row.snapshot {
            Some(number) => Some(Snapshot::open_existing(number, layout.snapshot(number))?),
            None => None,
        };
        if snapshot.as_ref().is_some_and(|snapshot| snapshot.meta().last > applied) {
            return Err(StoreError::corrupt(&path, "the state is older than its snapshot"));
        }
        let state = Self(Arc::new(Shared {
            options,
            layout,
            db: RwLock::new(Arc::new(db)),
            current: Mutex::new(Current { row, snapshot }),
            snapshot_lock: Mutex::new(()),
        }));
        state.verify_if_marked(group_dir)?;
        Ok(OpenedState { state, machine, applied, membership })
    }

    /// Returns the highest format level that this node accepts.
    pub fn format_level_max(&self) -> u32 {
        self.0.options.format_level_max
    }

    /// Stores the changes of one or more log entries atomically, together with the id of the last
    /// entry and, if it changed, the membership.
    ///
    /// The write is not synced, because after a crash it is repeated from the Raft log.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn commit<'a>(
        &self,
        applied: LogId,
        membership: Option<&(Option<LogId>, Membership)>,
        changes: impl IntoIterator<Item = &'a Change>,
    ) -> Result<(), StoreError> {
        self.db().write(|table| changes::write(table, applied, membership, changes))
    }

    /// Returns true if the next commit does not have to wait for the disk.
    pub fn has_room(&self) -> bool {
        self.db().has_room()
    }

    /// Marks the state as corrupt, so that the node does not start again with it. Returns the error
    /// with which the node must stop.
    pub fn mark_corrupt(&self, what: &str) -> StoreError {
        let db = self.db();
        let what_bytes = Bytes::copy_from_slice(what.as_bytes());
        let marked =
            db.write(|table| table.put(&CORRUPT_KEY, what_bytes)).and_then(|()| db.flush());
        marked.err().unwrap_or_else(|| StoreError::corrupt(db.path(), what))
    }

    /// Returns payloads in the order of `tasks`; `None` for tasks without one.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn payloads(&self, tasks: &[TaskId]) -> Result<Vec<Option<Bytes>>, StoreError> {
        let db = self.db();
        let mut payloads = db.get_all(tasks.iter().map(|id| payload_key(*id)))?;
        // A failure task has the payload of the task that has failed.
        for (id, payload) in tasks.iter().zip(&mut payloads).filter(|(_, it)| it.is_none()) {
            let key = task_key(*id);
            let row = db.get(&key)?.map(|row| db.decode::<TaskRow>(&key, &row)).transpose()?;
            if let Some(owner) = row.and_then(|row| row.payload_owner()) {
                *payload = db.get(&payload_key(TaskId::new(owner)))?;
            }
        }
        Ok(payloads)
    }

    /// Like [`payloads`](Self::payloads), but returns `None` instead of reading from the disk.
    pub fn payloads_from_memory(&self, tasks: &[TaskId]) -> Option<Vec<Option<Bytes>>> {
        let payloads = self.db().get_all_from_memory(tasks.iter().map(|id| payload_key(*id)));
        payloads.filter(|all| all.iter().all(Option::is_some))
    }

    /// Returns the result of a task, if it has one.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn result(&self, task: TaskId) -> Result<Option<Bytes>, StoreError> {
        self.db().get(&result_key(task))
    }

    /// Returns the report in a slot of a task, if there is one.
    ///
    /// # Errors
    /// The database has failed or is corrupt; stop the node.
    pub fn report(&self, task: TaskId, slot: Option<u32>) -> Result<Option<ReportRow>, StoreError> {
        let Some(key) = slot.map(|slot| report_slot_key(task, slot)) else { return Ok(None) };
        let db = self.db();
        db.get(&key)?.map(|value| db.decode(&key, &value)).transpose()
    }

    /// Returns the events of the entries after `after`, in order. Their total size is at most
    /// `bytes_max`, unless the first row is larger.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn events(&self, after: LogIndex, bytes_max: usize) -> Result<Vec<EventRow>, StoreError> {
        let Some(first) = after.get().checked_add(1) else { return Ok(Vec::new()) };
        let (db, [from, to]) = (self.db(), [first, u64::MAX].map(LogIndex::new).map(events_key));
        let rows = db.range(&from, &to, Direction::Forward, usize::MAX, bytes_max)?;
        rows.iter().map(|(key, value)| db.decode(key, value)).collect()
    }

    /// Returns up to `limit` rows of the audit log with numbers below `before`, newest first.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn audit(&self, before: u64, limit: usize) -> Result<Vec<AuditRow>, StoreError> {
        let Some(last) = before.checked_sub(1) else { return Ok(Vec::new()) };
        let db = self.db();
        let rows =
            db.range(&audit_key(0), &audit_key(last), Direction::Reverse, limit, usize::MAX)?;
        rows.iter().map(|(key, value)| db.decode(key, value)).collect()
    }

    /// Writes all committed changes to disk and syncs them.
    ///
    /// # Errors
    /// The database has failed; stop the node.
    pub fn flush(&self) -> Result<(), StoreError> {
        self.db().flush()
    }

    /// Takes a snapshot, which replaces the current one. Commits may continue. If nothing was
    /// applied or compacted since the current snapshot, returns the current one.
    ///
    /// # Errors
    /// The database or the disk has failed; stop the node.
    pub fn snapshot(&self) -> Result<Snapshot, StoreError> {
        let _lock = self.snapshot_lock();
        let db = self.db();
        let before = self.current_snapshot();
        if let Some(before) = &before
            && SnapshotMeta::read(&db)?.last == before.meta().last
            && self.bytes_only_in(before) == 0
        {
            return Ok(before.clone());
        }
        let _activity = ActivityKind::Snapshot.start();
        db.flush()?;
        let layout = &self.0.layout;
        let number = layout.next_number();
        let dir = SnapshotDir::create(layout.snapshot(number))?;
        Checkpoint::new(db.files())
            .and_then(|checkpoint| checkpoint.create_checkpoint(dir.files()))
            .map_err(StoreError::database("take a snapshot of", db.path()))?;
        let meta = SnapshotMeta::read(&Db::open_read_only(&dir.files())?)?;
        let files = snapshot::list_files(&dir.files(), before.as_ref())?;
        let snapshot = Snapshot::create(number, dir, meta, files)?;
        directory::sync(&layout.snapshots())?;
        let row = CurrentRow { snapshot: Some(number), ..self.current().row };
        self.write_current(row, &snapshot)?;
        self.make_current(row, &snapshot);
        Ok(snapshot)
    }

    /// Returns the snapshot that was taken or installed last, if there is one.
    pub fn current_snapshot(&self) -> Option<Snapshot> {
        self.current().snapshot.clone()
    }

    /// Prepares a directory for a snapshot from another node.
    ///
    /// # Errors
    /// The disk has failed; stop the node.
    pub fn receive(&self) -> Result<IncomingSnapshot, StoreError> {
        let number = self.0.layout.next_number();
        IncomingSnapshot::new(number, SnapshotDir::create(self.0.layout.snapshot(number))?)
    }

    /// Replaces the database and the current snapshot after an installation.
    fn replace_db(&self, db: Arc<Db>, row: CurrentRow, snapshot: &Snapshot) {
        let mut current_db = self.0.db.write().expect("nothing panics while holding the lock");
        let old = std::mem::replace(&mut *current_db, db);
        drop(current_db);
        old.delete_when_unused();
        self.make_current(row, snapshot);
    }

    fn write_current(&self, row: CurrentRow, snapshot: &Snapshot) -> Result<(), StoreError> {
        // Comes first, because the file may name the snapshot even if the write reports an error.
        snapshot.keep();
        self.0.layout.write_current(row)
    }

    fn make_current(&self, row: CurrentRow, snapshot: &Snapshot) {
        let mut current = self.current();
        current.row = row;
        let old = current.snapshot.replace(snapshot.clone());
        drop(current);
        if let Some(old) = old
            && !old.is_same(snapshot)
        {
            old.delete_when_unused();
        }
    }

    fn db(&self) -> Arc<Db> {
        self.0.db.read().expect("nothing panics while holding the lock").clone()
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.0.current.lock().expect("nothing panics while holding the lock")
    }

    fn snapshot_lock(&self) -> MutexGuard<'_, ()> {
        self.0.snapshot_lock.lock().expect("nothing panics while holding the lock")
    }
}

/// Returns true if the directory of a group contains a state.
pub(crate) fn exists(group_dir: &Path) -> bool {
    Layout::current_in(group_dir).exists()
}

/// Returns the directory of the valid state.
fn existing_state(layout: &Layout, row: CurrentRow) -> Result<PathBuf, StoreError> {
    let path = layout.state(row.state);
    if path.is_dir() { Ok(path) } else { Err(StoreError::corrupt(&path, "the file is missing")) }
}

/// Creates an empty state. A crash in this function leaves an unused directory.
fn create(layout: &Layout, options: StateOptions) -> Result<CurrentRow, StoreError> {
    if !layout.is_empty()? {
        check_unused(layout)?;
    }
    let number = layout.next_number();
    drop(Db::create(&layout.state(number), options)?);
    directory::sync(&layout.states())?;
    let row = CurrentRow { state: number, snapshot: None };
    layout.write_current(row)?;
    Ok(row)
}

/// Returns an error if there is a snapshot, or a state that contains changes. The file `current` is
/// created before the first change, so in this case it was lost.
fn check_unused(layout: &Layout) -> Result<(), StoreError> {
    let missing = || StoreError::corrupt(&layout.current_path(), "the file is missing");
    if !directory::names(&layout.snapshots())?.is_empty() {
        return Err(missing());
    }
    for name in directory::names(&layout.states())? {
        // A database that cannot be opened was not completely created.
        if let Ok(db) = Db::open_read_only(&layout.states().join(name))
            && SnapshotMeta::read(&db)? != SnapshotMeta::default()
        {
            return Err(missing());
        }
    }
    Ok(())
}
