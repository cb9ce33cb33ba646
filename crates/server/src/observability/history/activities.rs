use std::cmp::Reverse;
use std::time::Duration;

use ferry_api::{ActivityDocument, ActivityName, Election};
use ferry_replica::{Activity, ActivityKind};
use ferry_types::Timestamp;

use super::History;

impl History {
    /// Returns the elections and the recent work of the storage, oldest first.
    pub(crate) fn activities(&self, now: Timestamp) -> Vec<ActivityDocument> {
        let mut activities: Vec<_> = Activity::recent().into_iter().map(of_storage).collect();
        activities.extend(self.lock().elections.iter().map(|election| of_election(election, now)));
        activities.sort_by_key(|activity| Reverse(activity.age_ms));
        activities
    }
}

fn of_storage(Activity { kind, started, duration }: Activity) -> ActivityDocument {
    let kind = match kind {
        ActivityKind::Fsync => ActivityName::Fsync,
        ActivityKind::Flush => ActivityName::Flush,
        ActivityKind::Compaction => ActivityName::Compaction,
        ActivityKind::Snapshot => ActivityName::Snapshot,
        ActivityKind::Digest => ActivityName::Digest,
    };
    ActivityDocument { kind, age_ms: millis(started.elapsed()), duration_ms: millis(duration) }
}

fn of_election(election: &Election, now: Timestamp) -> ActivityDocument {
    let duration_ms = election.without_leader_ms.unwrap_or(0);
    let age_ms = millis(now.saturating_since(election.at)) + duration_ms;
    ActivityDocument { kind: ActivityName::Election, age_ms, duration_ms }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
