use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Times at which this node last heard from its leader. While this node is the leader, `caught_up`
/// and `heard` are the time at which a majority last confirmed its leadership. Times are in
/// milliseconds since `start`, plus one; zero means never.
#[derive(Clone)]
pub(crate) struct LeaderContact {
    start: Instant,
    /// Time of the last append whose commit index this node has applied.
    caught_up: Arc<AtomicU64>,
    /// Time and commit index of an append that this node has not caught up with yet. Under load,
    /// each append commits further entries, so the latest one would never be reached.
    goal: Arc<Mutex<Option<(Instant, u64)>>>,
    /// Time of the last accepted append.
    heard: Arc<AtomicU64>,
    /// Time of the last pulse.
    pulse: Arc<AtomicU64>,
    /// Time at which the leader last closed a connection, or was found silent.
    disconnected: Arc<AtomicU64>,
    /// Time at which the process was last seen running.
    awake: Arc<AtomicU64>,
    /// End of the last pause of the process, in which it could not hear any leader.
    resumed: Arc<AtomicU64>,
}

impl LeaderContact {
    pub(crate) fn new() -> Self {
        let never = Arc::<AtomicU64>::default;
        let (start, goal) = (Instant::now(), Arc::default());
        Self {
            start,
            caught_up: never(),
            goal,
            heard: never(),
            pulse: never(),
            disconnected: never(),
            awake: never(),
            resumed: never(),
        }
    }

    /// Records an append that consensus has accepted, with the commit index of the leader and the
    /// index that this node has applied.
    pub(crate) fn record_append(&self, received: Instant, committed: Option<u64>, applied: u64) {
        self.record(&self.heard, received);
        let mut goal = self.goal.lock().expect("nothing panics while holding the lock");
        let goals = [goal.take(), committed.map(|index| (received, index))];
        for (at, index) in goals.into_iter().flatten() {
            if applied >= index {
                self.record(&self.caught_up, at);
            } else {
                goal.get_or_insert((at, index));
            }
        }
    }

    /// Records that a majority has confirmed this node as the leader. It counts as caught up,
    /// because it applies committed entries almost at once.
    pub(crate) fn record_confirmation(&self, at: Instant) {
        self.record(&self.heard, at);
        self.record(&self.caught_up, at);
    }

    /// Records that the leader has closed a connection, or has fallen silent.
    pub(crate) fn record_disconnect(&self) {
        self.record(&self.disconnected, Instant::now());
    }

    pub(crate) fn record_pulse(&self) {
        self.record(&self.pulse, Instant::now());
    }

    /// Returns the time of the last append or pulse.
    pub(crate) fn last_sign(&self) -> Option<Instant> {
        self.time(&self.heard).max(self.time(&self.pulse))
    }

    /// Returns true if the leader was not heard since the last disconnect.
    pub(crate) fn has_lost_leader(&self) -> bool {
        self.time(&self.disconnected) >= self.last_sign()
    }

    /// Returns the age of this node's state; `None` if it has not caught up since the start.
    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.since(&self.caught_up)
    }

    /// Returns the time since the last append; `None` if there was none since the start.
    pub(crate) fn silence(&self) -> Option<Duration> {
        self.since(&self.heard)
    }

    /// Returns the time since the last append, or since the leader's connection closed if that was
    /// later. `None` if there was no leader since the start.
    pub(crate) fn time_since_leader(&self) -> Option<Duration> {
        let disconnected = self.since(&self.disconnected).unwrap_or(Duration::MAX);
        Some(self.silence()?.min(disconnected))
    }

    /// Returns the time since the last append, the start or the last pause, whichever came last.
    pub(crate) fn time_without_leader(&self, election_timeout: Duration) -> Duration {
        self.detect_pause(election_timeout);
        let silence = self.silence().unwrap_or_else(|| self.start.elapsed());
        silence.min(self.since(&self.resumed).unwrap_or(Duration::MAX))
    }

    /// Notices when the process has stood still, as in a migration of its virtual machine.
    pub(crate) async fn watch_pauses(self, election_timeout: Duration) {
        loop {
            self.detect_pause(election_timeout);
            tokio::time::sleep(election_timeout).await;
        }
    }

    fn detect_pause(&self, election_timeout: Duration) {
        if self.since(&self.awake).is_some_and(|gap| gap > 2 * election_timeout) {
            self.record(&self.resumed, Instant::now());
        }
        self.record(&self.awake, Instant::now());
    }

    /// Stores a time, unless a later one is already stored.
    fn record(&self, time: &AtomicU64, at: Instant) {
        let since_start = at.saturating_duration_since(self.start);
        let millis = u64::try_from(since_start.as_millis()).unwrap_or(u64::MAX);
        time.fetch_max(millis.saturating_add(1), Ordering::Relaxed);
    }

    fn since(&self, time: &AtomicU64) -> Option<Duration> {
        Some(self.time(time)?.elapsed())
    }

    fn time(&self, time: &AtomicU64) -> Option<Instant> {
        Some(self.start + Duration::from_millis(time.load(Ordering::Relaxed).checked_sub(1)?))
    }
}
