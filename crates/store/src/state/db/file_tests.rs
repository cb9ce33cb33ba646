//! Tests of the files that flushes write, keep and drop.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;

use ferry_types::TaskId;
use proptest::prelude::*;
use tempfile::TempDir;

use super::tests::{Model, all_rows};
use super::*;
use crate::state::keyspace::{APPLIED_KEY, limit_key, payload_key, task_key};

/// Number of tasks in a flush of [`Queue::enqueue`].
const TASKS: u64 = 100;
const OPTIONS: StateOptions =
    StateOptions { memtable_bytes: 64 << 10, block_cache_bytes: 1 << 20, format_level_max: 2 };

/// A database with tasks, and a map with the same rows.
struct Queue {
    db: Db,
    model: Model,
    dir: TempDir,
}

impl Queue {
    fn new() -> Self {
        let dir = crate::directory::scratch().expect("a temporary directory");
        let db = Db::create(dir.path(), OPTIONS).expect("the directory is empty");
        Self { db, model: Model::new(), dir }
    }

    /// Writes or deletes tasks in one flush.
    fn change(&mut self, tasks: impl IntoIterator<Item = u64>, value: Option<&'static str>) {
        let keys = |id| [task_key(TaskId::new(id)), payload_key(TaskId::new(id))].map(Vec::from);
        let rows = tasks.into_iter().flat_map(keys).map(|key| (key, value));
        self.write(rows.chain([(APPLIED_KEY.into(), Some("applied"))]));
        self.db.flush().expect("the disk works");
    }

    fn write(&mut self, rows: impl IntoIterator<Item = (Vec<u8>, Option<&'static str>)>) {
        let change = |table: &mut Memtable| {
            for (key, value) in rows {
                match value {
                    Some(value) => table.put(&key, value.into()),
                    None => table.delete(&key),
                }
                match value {
                    Some(value) => self.model.insert(key, value.into()),
                    None => self.model.remove(&key),
                };
            }
        };
        self.db.write(change).expect("the disk works");
    }

    fn enqueue(&mut self, flushes: Range<u64>) {
        flushes.for_each(|flush| self.change(flush * TASKS..(flush + 1) * TASKS, Some("waiting")));
    }

    /// Returns the names of the files that begin with a payload, once all compactions have ended.
    fn payload_files(&self) -> BTreeSet<String> {
        let files = self.db.files();
        files.wait_for_compact(&Default::default()).expect("the disk works");
        let is_payload = |key: &Option<Vec<u8>>| {
            key.as_deref().and_then(Keyspace::of) == Some(Keyspace::Payload)
        };
        let files = files.live_files().expect("the files can be listed").into_iter();
        files.filter(|file| is_payload(&file.start_key)).map(|file| file.name).collect()
    }

    fn reopen(self) -> Self {
        let Self { db, model, dir } = self;
        drop(db);
        Self { db: Db::open(dir.path(), OPTIONS).expect("the database is intact"), model, dir }
    }
}

#[test]
fn flushes_and_compactions_write_the_table_format_of_the_releases() {
    let mut queue = Queue::new();
    let check_tables = |queue: &Queue| {
        let files = queue.db.files().live_files().expect("the files can be listed");
        for file in &files {
            let path = queue.dir.path().join(file.name.trim_start_matches('/'));
            let table = fs::read(path).expect("the file exists");
            // The footer begins with the type of the checksums, and has the format before its magic number.
            let footer = &table[table.len() - 53..];
            assert_eq!((footer[0], &footer[41..45]), (4, &[7, 0, 0, 0][..]), "{}", file.name);
        }
        files.into_iter().map(|file| file.name).collect::<BTreeSet<_>>()
    };
    queue.enqueue(0..2);
    queue.change(0..1, Some("changed"));
    let flushed = check_tables(&queue);
    queue.db.files().compact_range(None::<&[u8]>, None::<&[u8]>);
    assert!(!check_tables(&queue).is_subset(&flushed), "the compaction has written no file");
}

#[test]
fn the_payloads_of_a_growing_queue_are_written_once() {
    let mut queue = Queue::new();
    let mut written = BTreeSet::new();
    for flush in 0..30 {
        queue.enqueue(flush..flush + 1);
        written.extend(queue.payload_files());
    }
    let queue = queue.reopen();
    assert_eq!((written.len(), &written), (30, &queue.payload_files()));
    assert_eq!(all_rows(&queue.db), queue.model);
}

#[test]
fn drained_files_are_dropped_at_once() {
    let mut queue = Queue::new();
    queue.enqueue(0..4);
    let files: Vec<_> = queue.payload_files().into_iter().collect();
    let slow_task = TASKS + 1;
    queue.change((0..TASKS * 5 / 2).filter(|id| *id != slow_task), None);
    assert_eq!(Vec::from_iter(queue.payload_files()), files[1..]);
    queue.change(TASKS * 5 / 2..TASKS * 3, None);
    assert_eq!(Vec::from_iter(queue.payload_files()), [files[1].clone(), files[3].clone()]);
    queue.change([slow_task], None);
    assert_eq!(Vec::from_iter(queue.payload_files()), files[3..]);
    assert_eq!(all_rows(&queue.db), queue.model);
}

#[test]
fn small_flushes_leave_few_files() {
    let mut queue = Queue::new();
    (0..100).for_each(|id| queue.change([id], Some("dead")));
    queue.payload_files();
    let files = queue.db.files().live_files().expect("the files can be listed").len();
    assert!(files < 25, "{files} files");
}

#[test]
fn names_that_look_like_numbers_are_deleted_one_by_one() {
    let mut queue = Queue::new();
    let names = || ('0'..='z').map(|last| limit_key(&format!("limit--{last}")));
    queue.write(names().chain([limit_key("limit--Ax")]).map(|key| (key, Some("limit"))));
    queue.db.flush().expect("the disk works");
    queue.write(names().map(|key| (key, None)));
    queue.db.flush().expect("the disk works");
    assert_eq!(Vec::from_iter(all_rows(&queue.db).into_keys()), [limit_key("limit--Ax")]);
}

#[test]
fn all_files_of_a_failed_flush_are_restored() {
    for has_wrong_link in [false, true] {
        let mut queue = Queue::new();
        queue.enqueue(0..1);
        let tables = |dir: &Path| {
            let names = crate::directory::names(dir).expect("the directory exists").into_iter();
            Vec::from_iter(names.filter(|name| name.ends_with(".sst")).map(|name| dir.join(name)))
        };
        let old = tables(queue.dir.path()).len();
        queue.enqueue(1..2);
        let Queue { db, model, dir } = queue;
        drop(db);
        let new = tables(dir.path()).split_off(old);
        assert_eq!(new.len(), 3);
        for (position, table) in new.iter().enumerate() {
            fs::rename(table, new_file::path(dir.path(), position)).expect("the file exists");
        }
        if has_wrong_link {
            fs::hard_link(new_file::path(dir.path(), 0), &new[1]).expect("the file exists");
        }
        assert_eq!(all_rows(&Db::open(dir.path(), OPTIONS).expect("nothing is lost")), model);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    /// Compactions run meanwhile.
    #[test]
    fn ranges_of_tasks_behave_like_a_map(
        steps in prop::collection::vec((0..600_u64, 0..300_u64, 1..3_usize, 0..10_u8), 0..60)
    ) {
        let (mut queue, mut end) = (Queue::new(), 0);
        for (back, count, stride, kind) in steps {
            let first = u64::saturating_sub(end, back);
            let old = (first..end.min(first + count)).step_by(stride);
            match kind {
                0..3 => {
                    queue.change(end..end + count, Some("new"));
                    end += count;
                }
                3..8 => queue.change(old, None),
                8 => queue.change(old, Some("changed")),
                _ => queue = queue.reopen(),
            }
            prop_assert_eq!(&all_rows(&queue.db), &queue.model);
        }
    }
}

#[test]
fn damage_below_a_range_tombstone_is_found() {
    let mut queue = Queue::new();
    queue.change(0..20_000, Some("waiting"));
    let files = queue.db.files().live_files().expect("the disk works");
    let largest = files.iter().max_by_key(|file| file.size).expect("there are files");
    let path = queue.dir.path().join(largest.name.trim_start_matches('/'));
    queue.change(1..19_999, None);
    let mut content = fs::read(&path).expect("the file has live rows");
    content[largest.size / 3] ^= 1;
    fs::write(&path, content).expect("the disk works");
    assert_eq!(all_rows(&queue.db), queue.model, "a scan does not read the block");
    assert!(queue.db.verify().is_err());
}
