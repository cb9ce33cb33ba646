use std::time::Duration;

use ferry_core::{Entry, FORMAT_LEVELS};
use ferry_store::{LogEntry, LogId, Payload, State, StateOptions};
use ferry_types::{LogIndex, NodeId};
use prost::Message;
use tokio::sync::mpsc;

use crate::apply::applier::{Applier, CommittedEntry};
use crate::apply::divergence::StateChecks;
use crate::background::FailStop;
use crate::propose::clock::SharedClock;

/// If the node skipped the entry, its state would differ from the state of the other nodes.
#[tokio::test]
async fn an_entry_of_a_higher_format_level_stops_the_node() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let opened = State::open(dir.path(), StateOptions::default()).expect("a new state");
    let clock = SharedClock::after_start(&opened.machine);
    let (effects, _) = mpsc::unbounded_channel();
    let fail_stop = FailStop::new();
    let reason = fail_stop.reason();
    let (checks, _) = StateChecks::new(Duration::from_secs(1), fail_stop.clone());
    let marker = super::marker::Marker::open(dir.path(), LogIndex::default());
    let recovery = super::applier::Recovery { marker, rejected: None };
    let (applier, thread) = Applier::start(opened, clock, effects, fail_stop, checks, recovery)
        .expect("the thread starts");
    let apply = async |index, level| {
        let id = LogId { term: 1, node: NodeId::new(1), index: LogIndex::new(index) };
        let encoded = Entry { level, ..Entry::default() }.encode_to_vec();
        let entry = LogEntry { id, payload: Payload::Commands(encoded.into()) };
        applier.apply(vec![CommittedEntry { entry, on_applied: None }]).await
    };
    let highest = *FORMAT_LEVELS.end();
    apply(1, highest).await.expect("this version reads its own level");
    assert_eq!(*reason.borrow(), None);
    apply(2, highest + 1).await.expect_err("the level cannot be read");
    let reason = reason.borrow().clone().expect("the node stops");
    for part in ["entry 2 ", &format!("level {}", highest + 1), "upgrade the binary"] {
        assert!(reason.contains(part), "no {part:?} in: {reason}");
    }
    assert_eq!(applier.progress().borrow().index, LogIndex::new(1));
    applier.stop();
    // RocksDB aborts a process that exits while a thread closes a database.
    thread.join().expect("the thread does not panic");
}
