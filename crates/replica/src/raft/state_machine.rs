//! Implements openraft's state machine with the applier and the snapshots of `ferry-store`.

use std::io;

use ferry_store::{Snapshot, State};
use futures::{Stream, TryStreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use super::convert;
use super::types::Config;
use crate::apply::applier::{Applier, CommittedEntry};
use crate::background::{FailStop, run_blocking};

#[derive(Clone)]
pub(crate) struct StateMachine {
    applier: Applier,
    state: State,
    /// Receives the reason if a snapshot fails. openraft stops as well, but with a less readable
    /// message.
    fail_stop: FailStop,
}

impl StateMachine {
    pub(crate) fn new(applier: Applier, state: State, fail_stop: FailStop) -> Self {
        Self { applier, state, fail_stop }
    }
}

impl RaftSnapshotBuilder<Config> for StateMachine {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Config, Snapshot>> {
        let state = self.state.clone();
        let taken = run_blocking(move || state.snapshot()).await;
        convert::snapshot(taken.inspect_err(|error| {
            self.fail_stop.stop_at_io(error);
        })?)
    }
}

impl RaftStateMachine<Config> for StateMachine {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Config>>, StoredMembershipOf<Config>)> {
        let (applied, membership) = self.applier.applied_state();
        Ok((applied.map(convert::log_id), convert::last_membership(&membership)?))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = Result<EntryResponder<Config>, io::Error>> + Unpin + OptionalSend,
    {
        let committed = |(entry, responder): EntryResponder<Config>| CommittedEntry {
            entry: convert::stored_entry(entry),
            on_applied: responder.map(|responder| {
                Box::new(|answers| responder.send(answers)) as crate::apply::applier::AnswerCallback
            }),
        };
        let entries: Vec<CommittedEntry> = entries.map_ok(committed).try_collect().await?;
        self.applier.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<Config>,
        snapshot: Snapshot,
    ) -> io::Result<()> {
        self.applier.install(snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Config, Snapshot>>> {
        self.state.current_snapshot().map(convert::snapshot).transpose()
    }
}
