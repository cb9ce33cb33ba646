//! Runs openraft's test suite for storage implementations on the real store.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ferry_store::{Identity, Log, LogOptions, State, StateOptions};
use ferry_types::NodeId;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::{Config, LogStorage, StateMachine};
use crate::apply::applier::{Applier, Recovery};
use crate::apply::divergence::StateChecks;
use crate::apply::marker::Marker;
use crate::background::FailStop;
use crate::leadership::known_commit::KnownCommit;
use crate::propose::clock::SharedClock;

struct RealStore {
    apply_threads: mpsc::UnboundedSender<JoinHandle<()>>,
}

impl StoreBuilder<Config, LogStorage, StateMachine, TempDir> for RealStore {
    async fn build(&self) -> Result<(TempDir, LogStorage, StateMachine), StorageError<Config>> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let options = LogOptions { cache_bytes: 1 << 20, segment_bytes: 1 << 20 };
        let cluster = "test".parse().expect("the name is valid");
        let identity = Identity::open(dir.path(), &cluster, NodeId::new(1)).expect("a new node");
        let log = Log::open(&dir.path().join("log"), options).expect("a new log");
        let opened = State::open(dir.path(), StateOptions::default()).expect("a new state");
        let state = opened.state.clone();
        let clock = SharedClock::after_start(&opened.machine);
        let (effects, _) = mpsc::unbounded_channel();
        let fail_stop = FailStop::new();
        let (checks, _) = StateChecks::new(Duration::from_secs(1), fail_stop.clone());
        let recovery =
            Recovery { marker: Marker::open(dir.path(), Default::default()), rejected: None };
        let (applier, thread) =
            Applier::start(opened, clock, effects, fail_stop.clone(), checks, recovery)
                .expect("the thread starts");
        self.apply_threads.send(thread).expect("the test has the receiver");
        Ok((
            dir,
            LogStorage::new(log, Arc::new(identity), KnownCommit::default()),
            StateMachine::new(applier, state, fail_stop),
        ))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_passes_the_tests_of_openraft() {
    let (apply_threads, mut started) = mpsc::unbounded_channel();
    Suite::test_all(RealStore { apply_threads }).await.expect("the suite passes");
    // RocksDB aborts a process that exits while a thread closes a database.
    while let Some(thread) = started.recv().await {
        thread.join().expect("the thread does not panic");
    }
}
