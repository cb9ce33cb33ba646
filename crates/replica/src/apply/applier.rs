use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ferry_core::{Effect, Machine};
use ferry_store::{LogEntry, LogId, Membership, OpenedState, Snapshot};
use ferry_types::{LogIndex, Timestamp};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::digest::{DIGESTS_MAX, DigestRequest, DigestRequests, DigestResult};
use super::divergence::StateChecks;
use super::state_writer::{StateWriter, UNPOISONED, Work};
use super::task_waiters::TaskWaiters;
use crate::Answer;
use crate::background::FailStop;
use crate::propose::clock::SharedClock;

/// Receives the answers to the proposals of an entry.
pub(crate) type AnswerCallback = Box<dyn FnOnce(Vec<Answer>) + Send>;

/// A committed entry, and the callback for its proposals if this node proposed them.
pub(crate) struct CommittedEntry {
    pub(crate) entry: LogEntry,
    pub(crate) on_applied: Option<AnswerCallback>,
}

/// The state machine as readers see it. It contains either all entries of a batch or none. Its rows
/// may be stored a moment later, so wait for the applied index before reading payloads or results.
pub(crate) struct AppliedState {
    pub(crate) machine: Machine,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: (Option<LogId>, Membership),
}

enum Job {
    Work(Work, oneshot::Sender<io::Result<()>>),
    Digest(DigestRequest),
    Stop,
}

/// Time at which the state writer started its current step, or `None` while it is idle.
pub(super) type BusySince = Arc<Mutex<Option<Instant>>>;

/// Handle to the apply thread, which runs until it is stopped or the last handle is dropped.
#[derive(Clone)]
pub(crate) struct Applier {
    jobs: Sender<Job>,
    /// Owned by the apply thread, so that nothing is applied after the thread has ended.
    writer: Weak<Mutex<StateWriter>>,
    state: Arc<RwLock<AppliedState>>,
    progress: watch::Receiver<Progress>,
    next_deadline: watch::Receiver<Option<Timestamp>>,
    task_waiters: TaskWaiters,
    digests: Arc<Semaphore>,
    busy_since: BusySince,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Index of the last entry that was applied and stored.
    pub(crate) index: LogIndex,
    /// Total size of the commands that were applied since the node started.
    pub(crate) bytes: u64,
    /// Highest format level of the applied entries.
    pub(crate) format_level: u32,
}

impl Applier {
    /// Starts the apply thread. It sends the effects of each batch to `effects`, keeps `clock` up
    /// to date, and reports failures to `fail_stop`. `checks` decides when to hash the state.
    pub(crate) fn start(
        opened: OpenedState,
        clock: SharedClock,
        effects: mpsc::UnboundedSender<Vec<Effect>>,
        fail_stop: FailStop,
        checks: StateChecks,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        let OpenedState { state: store, machine, applied, membership } = opened;
        let index = applied.map_or(LogIndex::default(), |id| id.index);
        let (next_deadline, next_deadline_seen) = watch::channel(machine.next_deadline());
        let progress = Progress { index, bytes: 0, format_level: machine.format_level() };
        let (progress, progress_seen) = watch::channel(progress);
        let state = Arc::new(RwLock::new(AppliedState { machine, applied, membership }));
        let (jobs, queue) = channel();
        let task_waiters = TaskWaiters::default();
        let busy_since = BusySince::default();
        let writer = Arc::new(Mutex::new(StateWriter {
            digests: DigestRequests::new(store.clone()),
            store,
            state: state.clone(),
            busy_since: busy_since.clone(),
            clock,
            progress,
            next_deadline,
            effects,
            fail_stop,
            checks,
            task_waiters: task_waiters.clone(),
        }));
        let applier = Self {
            jobs,
            writer: Arc::downgrade(&writer),
            state,
            progress: progress_seen,
            next_deadline: next_deadline_seen,
            task_waiters,
            digests: Arc::new(Semaphore::new(DIGESTS_MAX)),
            busy_since,
        };
        let thread = std::thread::Builder::new().name("apply".into());
        Ok((applier, thread.spawn(move || run_jobs(&writer, queue))?))
    }

    /// Returns the last applied entry and the membership at that entry.
    pub(crate) fn applied_state(&self) -> (Option<LogId>, (Option<LogId>, Membership)) {
        self.view(|state| (state.applied, state.membership.clone()))
    }

    pub(crate) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Returns the next deadline of the state machine. Receivers are notified only if the deadline
    /// becomes earlier, so a receiver that wakes up at the old time must check again.
    pub(crate) fn next_deadline(&self) -> watch::Receiver<Option<Timestamp>> {
        self.next_deadline.clone()
    }

    /// Returns the duration of the current step, or zero if the thread is idle.
    pub(crate) fn busy_for(&self) -> Duration {
        let since = *self.busy_since.lock().expect("nothing panics while holding the lock");
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(crate) fn task_waiters(&self) -> &TaskWaiters {
        &self.task_waiters
    }

    /// Calls `read` with the applied state. No entry is applied during the call.
    pub(crate) fn view<R>(&self, read: impl FnOnce(&AppliedState) -> R) -> R {
        read(&self.state.read().expect(UNPOISONED))
    }

    /// Applies entries. The previous call of this method or of `install` must have returned.
    pub(crate) async fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<()> {
        let left = match self.writer.upgrade().as_deref().map(Mutex::try_lock) {
            Some(Ok(mut writer)) => {
                // Without an error, consensus would keep waiting for these entries.
                let applied = catch_unwind(AssertUnwindSafe(|| writer.apply_quickly(entries)));
                applied.map_err(|_| io::Error::other("applying an entry has panicked"))??
            }
            Some(Err(_)) | None => Some(Work::Apply(entries, Vec::new())),
        };
        match left {
            Some(work) => self.run(work).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn install(&self, snapshot: Snapshot) -> io::Result<()> {
        self.run(Work::Install(snapshot)).await
    }

    /// Requests a digest of the state at `index`, or at the current index. Returns `None` if there
    /// are too many requests. The receiver fails if the thread ends first.
    pub(crate) fn digest(
        &self,
        index: Option<LogIndex>,
    ) -> Option<oneshot::Receiver<DigestResult>> {
        let permit = self.digests.clone().try_acquire_owned().ok()?;
        let (result, receiver) = oneshot::channel();
        // If the thread has ended, this drops the request, and the receiver fails.
        let _ = self.jobs.send(Job::Digest(DigestRequest { index, result, permit }));
        Some(receiver)
    }

    /// Stops the thread after the jobs that are already queued.
    pub(crate) fn stop(&self) {
        // An error means that the thread has ended already.
        let _ = self.jobs.send(Job::Stop);
    }

    async fn run(&self, work: Work) -> io::Result<()> {
        let stopped = || io::Error::other("the apply thread has stopped");
        let (done, result) = oneshot::channel();
        self.jobs.send(Job::Work(work, done)).map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }
}

fn run_jobs(writer: &Mutex<StateWriter>, jobs: Receiver<Job>) {
    let writer = || writer.lock().expect(UNPOISONED);
    for job in jobs {
        match job {
            Job::Work(work, done) => {
                let result = writer().run(work);
                // The receiver is gone if openraft has stopped before this thread.
                let _ = done.send(result);
            }
            Job::Digest(request) => writer().add_digest(request),
            Job::Stop => return,
        }
    }
}
