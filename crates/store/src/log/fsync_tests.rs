//! Tests that the log calls fsync as often as necessary, and not more often.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use ferry_types::{LogIndex, NodeId};

use super::{Flushed, Log, LogOptions};
use crate::{LogEntry, LogId, Payload, Vote};

fn callback() -> (Flushed, Receiver<()>) {
    let (sender, receiver) = channel();
    let done = move |result: std::io::Result<()>| {
        result.expect("the write succeeds");
        sender.send(()).expect("the test receives");
    };
    (Box::new(done), receiver)
}

fn wait(receiver: &Receiver<()>) {
    receiver.recv_timeout(Duration::from_secs(20)).expect("a result in time");
}

fn id(index: u64) -> LogId {
    LogId { term: 1, node: NodeId::new(1), index: LogIndex::new(index) }
}

fn entry(index: u64) -> LogEntry {
    LogEntry { id: id(index), payload: Payload::Blank }
}

#[test]
fn every_acknowledged_write_was_fsynced() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Log::open(dir.path(), LogOptions::default()).expect("a log");
    type Write<'a> = Box<dyn Fn(Flushed) -> Result<(), crate::StoreError> + 'a>;
    let writes: [Write<'_>; 4] = [
        Box::new(|done| log.append(vec![entry(0), entry(1)], done)),
        Box::new(|done| log.save_vote(Vote { term: 2, ..Vote::default() }, done)),
        Box::new(|done| log.truncate_after(Some(id(0)), done)),
        Box::new(|done| log.purge(id(0), done)),
    ];
    for write in writes {
        let before = log.fsync_times().count();
        let (done, receiver) = callback();
        write(done).expect("write");
        wait(&receiver);
        assert!(log.fsync_times().count() > before);
    }
}

#[test]
fn one_fsync_covers_all_queued_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Log::open(dir.path(), LogOptions::default()).expect("a log");
    let (resume, paused) = channel();
    let (sender, is_paused) = channel();
    let pause = move |_: std::io::Result<()>| {
        sender.send(()).expect("the test receives");
        paused.recv().expect("the test resumes the writer");
    };
    log.append(vec![entry(0)], Box::new(pause)).expect("append");
    wait(&is_paused);
    let before = log.fsync_times().count();
    let receiver: Vec<Receiver<()>> = (1..100)
        .map(|index| {
            let (done, receiver) = callback();
            log.append(vec![entry(index)], done).expect("append");
            receiver
        })
        .collect();
    resume.send(()).expect("the writer waits");
    receiver.iter().for_each(wait);
    assert_eq!(log.fsync_times().count() - before, 1);
}

#[test]
fn recording_a_commit_causes_no_fsync() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Log::open(dir.path(), LogOptions::default()).expect("a log");
    let (done, receiver) = callback();
    log.append(vec![entry(0)], done).expect("append");
    wait(&receiver);
    let before = log.fsync_times().count();
    log.save_committed(id(0)).expect("record the commit");
    assert_eq!(log.state().committed, Some(id(0)));
    assert_eq!(log.fsync_times().count(), before);
}

#[test]
fn a_wait_for_the_disk_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = Log::open(dir.path(), LogOptions::default()).expect("a log");
    let (resume, paused) = channel::<()>();
    let pause = move |_: std::io::Result<()>| paused.recv().expect("the test resumes the writer");
    log.append(vec![entry(0)], Box::new(pause)).expect("append");
    let age = Duration::from_millis(20);
    while log.disk_wait() < age {
        std::thread::yield_now();
    }
    let (done, receiver) = callback();
    log.append(vec![entry(1)], done).expect("append");
    assert!(log.disk_wait() >= age, "a later write reduced the age");
    resume.send(()).expect("the writer waits");
    wait(&receiver);
    while log.disk_wait() > Duration::ZERO {
        std::thread::yield_now();
    }
}
