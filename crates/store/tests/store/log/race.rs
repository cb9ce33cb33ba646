//! Reads entries from disk while the log is written, and while files are reused for new segments.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use ferry_store::{Log, LogOptions};

use crate::disk;
use crate::writer::{all, append, durably, entries, entry, id};

/// Options without a cache, so that entries are read from disk.
const COLD: LogOptions = LogOptions { cache_bytes: 0, segment_bytes: 8192 };

const ROUNDS: u64 = 4_000;

#[test]
fn entries_are_read_correctly_while_files_are_overwritten() {
    let dir = disk::scratch();
    let log = Log::open(dir.path(), COLD).expect("a log");
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let readers = [0, 1].map(|_| scope.spawn(|| read_until(&log, &is_over)));
        for round in 0..ROUNDS {
            append(&log, entries(1, round * 3..round * 3 + 3));
            if round % 10 == 9 {
                durably(|done| log.purge(id(1, round * 3 - 15), done));
            }
        }
        is_over.store(true, Ordering::Relaxed);
        for reader in readers {
            let found = reader.join().expect("all entries were read correctly");
            assert!(found > ROUNDS, "{found} entries were read: the test proves nothing");
        }
    });
}

/// A concurrent read could see half of the old and half of the new page.
#[test]
fn the_page_of_the_next_write_is_not_read() {
    let dir = disk::scratch();
    let log = Log::open(dir.path(), COLD).expect("a log");
    for index in 0..30 {
        append(&log, vec![entry(1, index)]);
        let newest = disk::segments(dir.path()).pop().expect("a log has a segment");
        let written = fs::read(&newest).expect("read a segment");
        disk::flip_all(&newest);
        let read = log.read(index, index + 1, None).expect("it is in memory");
        assert_eq!(read, [entry(1, index)]);
        fs::write(&newest, written).expect("restore a segment");
    }
    assert_eq!(all(&log), entries(1, 0..30));
}

#[test]
fn a_reader_knows_which_entries_need_the_disk() {
    let dir = disk::scratch();
    let log = Log::open(dir.path(), LogOptions { cache_bytes: 8192, ..COLD }).expect("a log");
    assert!(log.is_cached_from(0));
    append(&log, entries(1, 0..100));
    disk::segments(dir.path()).iter().for_each(|segment| disk::flip_all(segment));

    let first = (0..100).find(|index| log.is_cached_from(*index)).expect("the last are cached");
    assert_eq!(log.read(first, 100, None).expect("they are in memory"), entries(1, first..100));
    log.read(first - 1, 100, None).expect_err("the file is damaged");
}

/// Reads the whole log repeatedly and returns the number of entries read.
fn read_until(log: &Log, is_over: &AtomicBool) -> u64 {
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        let found = log.read(0, u64::MAX, None).expect("read the log");
        for (place, read) in (0..).zip(&found) {
            let index = found[0].id.index.get() + place;
            assert_eq!(*read, entry(1, index));
        }
        count += found.len() as u64;
    }
    count
}
