//! Entries that a release wrote must produce the state that the release produced.
//!
//! `tests/releases/*/histories.tar.gz` contains directories of groups, written by the code of each
//! release: a log of random entries, and the state after the last of them.

#[path = "../../../core/tests/steps/mod.rs"]
#[expect(dead_code, reason = "only the model test needs all of it")]
mod steps;

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;

use ferry_core::{Entry, FORMAT_LEVELS, Machine};
use ferry_pages::Release;
use ferry_store::{Log, LogEntry, LogId, LogOptions, Payload, State, StateOptions};
use ferry_types::LogIndex;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use prost::Message;
use steps::progress::Progress;
use tempfile::TempDir;

const ARCHIVE: &str = "histories.tar.gz";
const HISTORIES: usize = 24;
const STEPS: usize = 300;
/// Larger entries are left out, to keep the archives small.
const ENTRY_BYTES_MAX: usize = 64 << 10;

#[test]
fn the_entries_of_every_release_produce_the_state_that_they_did() {
    for archive in Release::all().iter().map(|release| release.file(ARCHIVE)) {
        let dir = unpack(&archive);
        let groups = entries_of(dir.path());
        assert!(groups.len() >= HISTORIES, "{} is incomplete", archive.display());
        let changed: Vec<_> = groups.iter().filter(|group| !is_reproduced(group)).collect();
        assert!(changed.is_empty(), "other states than in {}: {changed:?}", archive.display());
    }
}

/// With `FERRY_RECORD=ARCHIVE`, this test also writes the archive for a new release.
#[test]
fn the_entries_of_this_version_produce_the_same_state_twice() {
    let (dir, mut runner) =
        (tempfile::tempdir().expect("a directory"), TestRunner::deterministic());
    for number in 0..HISTORIES {
        let history = prop::collection::vec(steps::step(), STEPS).new_tree(&mut runner);
        let history = history.expect("steps can be generated").current();
        record(&dir.path().join(number.to_string()), &history, number % 2 == 0);
    }
    if let Some(archive) = std::env::var_os("FERRY_RECORD") {
        let tar = Command::new("tar").arg("-czf").arg(archive).arg(".").current_dir(&dir).status();
        assert!(tar.expect("tar is installed").success());
    }
    assert!(entries_of(dir.path()).iter().all(|group| is_reproduced(group)));
}

#[test]
fn a_migration_keeps_the_owner_and_the_permissions() {
    let dir = unpack(&Release::named("0.0.1").file(ARCHIVE));
    let group = dir.path().join("0");
    fs::set_permissions(&group, Permissions::from_mode(0o700)).expect("the test owns the group");
    // Only root can give the group to another user.
    let _ = chown(&group, Some(4_321), None);
    let metadata = |path: &Path| fs::metadata(path).expect("the file exists");
    let owner = metadata(&group).uid();
    ferry_store::migrate(&group).expect("the group can be migrated");
    assert_eq!(metadata(&group).mode() & 0o777, 0o700);
    assert_eq!(metadata(&group.join("log/newest")).uid(), owner);
}

#[test]
fn a_migration_does_not_move_a_log_from_another_disk() {
    let dir = unpack(&Release::named("0.0.1").file(ARCHIVE));
    let (group, elsewhere) = (dir.path().join("0"), dir.path().join("log"));
    fs::rename(group.join("log"), &elsewhere).expect("the log can be moved");
    symlink(&elsewhere, group.join("log")).expect("a link can be created");
    let error = ferry_store::migrate(&group).expect_err("the log is a link").to_string();
    assert!(error.contains("log is a link") && error.contains("unchanged"), "{error}");

    fs::remove_file(group.join("log")).expect("the link can be removed");
    fs::rename(&elsewhere, group.join("log")).expect("the log can be moved");
    assert!(is_reproduced(&group));
}

fn unpack(archive: &Path) -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let tar = Command::new("tar").arg("-xzf").arg(archive).current_dir(&dir).status();
    assert!(tar.expect("tar is installed").success());
    dir
}

fn entries_of(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory is readable");
    entries.map(|entry| entry.expect("the directory is readable").path()).collect()
}

/// Applies the log of a group to an empty state. Returns true if that results in the stored state.
fn is_reproduced(group: &Path) -> bool {
    ferry_store::migrate(group).expect("the group can be migrated");
    let log = Log::open(&group.join("log"), LogOptions::default()).expect("the log opens");
    let stored = State::open(group, StateOptions::default()).expect("the state opens");
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut new = State::open(dir.path(), StateOptions::default()).expect("an empty state");
    for LogEntry { id, payload } in log.read(0, u64::MAX, None).expect("the log is readable") {
        let Payload::Commands(commands) = payload else { continue };
        let entry = Entry::read(commands, *FORMAT_LEVELS.end()).expect("the entry is readable");
        let changes = new.machine.apply(id.index, entry).changes;
        new.state.commit(id, None, &changes).expect("the disk works");
    }
    stored.applied.is_some() && digest(&new.state) == digest(&stored.state)
}

fn digest(state: &State) -> [u8; 32] {
    let (done, digest) = mpsc::channel();
    state.digest(move |result| drop(done.send(result))).expect("a thread starts");
    digest.recv().expect("the thread answers").expect("the disk works")
}

/// Stores the entries of a history and their state. A history that `keeps_all` evicts nothing, so
/// that its state shows more of what has happened.
fn record(group: &Path, history: &[steps::Step], keeps_all: bool) {
    let log = Log::open(&group.join("log"), LogOptions::default()).expect("an empty log");
    let state = State::open(group, StateOptions::default()).expect("an empty state").state;
    let (mut machine, mut progress) = (Machine::default(), Progress::default());
    let mut clock = 0_u64;
    let mut entries = vec![LogEntry { id: LogId::default(), payload: Payload::Blank }];
    for step in history {
        clock = clock.saturating_add_signed(step.clock);
        progress.tasks = machine.next_task().get() - 1;
        progress.schedules = machine.schedules(None, usize::MAX);
        let mut entry = step.entry(clock, &progress);
        if keeps_all {
            let limits = &mut entry.limits;
            (limits.idempotency_keys_max, limits.finished_tasks_max) = (1_000, 1_000);
            limits.events_max = 1_000;
        }
        if entry.encoded_len() > ENTRY_BYTES_MAX {
            continue;
        }
        let id = LogId { index: LogIndex::new(entries.len() as u64), ..LogId::default() };
        entries.push(LogEntry { id, payload: Payload::Commands(entry.encode_to_vec().into()) });
        let applied = machine.apply(id.index, entry);
        progress.record(&applied, &step.registered_workers());
        state.commit(id, None, &applied.changes).expect("the disk works");
    }
    log.append(entries, Box::new(|result| result.expect("the disk works"))).expect("the log works");
    state.flush().expect("the disk works");
}
