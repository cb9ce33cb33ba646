//! Packs proposals into log entries. Proposals that arrive while an entry is in flight form the
//! next one, as in Nagle's algorithm (RFC 896). Nothing waits for a timer, and entries grow with
//! the load.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferry_core::command::{DigestAt, TableLimits};
use ferry_core::{Entry, Feature, Proposal, Rejection};
use ferry_types::NodeId;
use ferry_types::limits::ENTRY_COMMANDS_MAX;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::backlog::Backlog;
use super::brake::Brake;
use super::clock::SharedClock;
use super::deadline_share::DeadlineShare;
use super::deferred::Deferred;
use super::group::{self, Answers, Caller, Group, Step};
use crate::apply::applier::Progress;
use crate::raft::{Callback, Commands, Config, Raft};
use crate::{Answer, ProposeError, Replica};

/// Maximum number of queued proposals. Further ones are rejected with [`ProposeError::Overloaded`].
const QUEUE_MAX: usize = 65_536;

/// Maximum number of entries that are proposed and not applied yet. A second and third entry are
/// only proposed if they are full, because writing an entry has a high fixed cost.
pub(super) const IN_FLIGHT_MAX: u32 = 3;

type ProposeResult = Result<Answer, ProposeError>;
type TickResult = Result<(), ProposeError>;

enum Request {
    /// With their places in the queue, unless they were deferred.
    Propose(Group, Caller, Option<OwnedSemaphorePermit>),
    /// Moves the time forward, and may log the digest of the majority.
    Tick(Option<DigestAt>, oneshot::Sender<TickResult>),
    /// Raises the format level.
    Raise(u32, oneshot::Sender<TickResult>),
    /// Raises the offset to real time, in milliseconds.
    Offset(u64, oneshot::Sender<TickResult>),
}

/// Determines the format level of entries that do not raise it, and whether they resume deadlines.
pub(crate) struct EntryLevel {
    /// The level of the last release. All nodes that can connect to this one read it.
    pub(crate) lowest: u32,
    pub(crate) progress: watch::Receiver<Progress>,
    /// True if the settings reject an entry. Held deadlines then stay held.
    pub(crate) is_rejecting: bool,
}

/// The node that writes entries, and the random number of its disk.
#[derive(Clone, Copy)]
pub(crate) struct Writer {
    pub(crate) node: NodeId,
    pub(crate) disk: u64,
}

/// Handle to the queue of proposals.
#[derive(Clone)]
pub(crate) struct Proposer {
    queue: mpsc::Sender<Request>,
    /// Has a permit for each further proposal that the queue can take.
    places: Arc<Semaphore>,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) brake: Arc<Brake>,
    pub(crate) limits: watch::Sender<TableLimits>,
}

impl Proposer {
    /// Returns a handle and the loop that proposes entries.
    pub(crate) fn new(
        raft: Raft,
        level: EntryLevel,
        clock: SharedClock,
        limits: TableLimits,
        writer: Writer,
        brake: Arc<Brake>,
    ) -> (Self, impl Future<Output = ()>) {
        let (queue, requests) = mpsc::channel(QUEUE_MAX);
        let (limits, current_limits) = watch::channel(limits);
        let places = Arc::new(Semaphore::new(QUEUE_MAX));
        let requests = Requests { receiver: requests, places: places.clone() };
        (
            Self { queue, places, limits, backlog: Arc::default(), brake: brake.clone() },
            run(raft, level, clock, current_limits, writer, brake, requests),
        )
    }

    /// Queues commands at the first poll, and passes the result of each to `take`, in order. One that
    /// was refused already has its error instead.
    pub(crate) async fn propose(
        &self,
        replica: &Replica,
        checked: impl Iterator<Item = Result<Proposal, ProposeError>>,
        timeout: Duration,
        mut take: impl FnMut(ProposeResult),
    ) {
        let deadline = Instant::now() + timeout;
        let queue = |group: Result<Group, ProposeError>| {
            let (count, bytes) = group.as_ref().map_or((1, 0), |it| (it.proposals.len(), it.bytes));
            (count, self.backlog.add(count, bytes), group.and_then(|it| self.queue_group(it)))
        };
        let queued: Vec<_> = group::pack(checked).into_iter().map(queue).collect();
        for (count, waiting, answers) in queued {
            match async { group::wait(answers?, deadline).await }.await {
                Ok(steps) => {
                    for step in steps {
                        take(self.answer(replica, step, deadline).await);
                    }
                    waiting.end_applied();
                }
                Err(error) => (0..count).for_each(|_| take(Err(error.clone()))),
            }
        }
    }

    /// Waits until a proposal is applied.
    async fn answer(&self, replica: &Replica, mut step: Step, deadline: Instant) -> ProposeResult {
        loop {
            let later = match step {
                Step::Applied(answer) => return Ok(answer),
                Step::Deferred(later) => later,
                Step::NeedsLookup(mut proposal) => {
                    Box::pin(replica.look_up(&mut proposal, deadline)).await?;
                    self.queue_group(Group::of(*proposal))?
                }
            };
            step = group::wait(later, deadline).await?.pop().ok_or(ProposeError::Stopped)?;
        }
    }

    fn queue_group(&self, group: Group) -> Result<Answers, ProposeError> {
        let count = u32::try_from(group.proposals.len()).expect("a group fits in an entry");
        let places = self.places.clone().try_acquire_many_owned(count);
        let places = places.map_err(|_| ProposeError::Overloaded)?;
        let (caller, answers) = oneshot::channel();
        self.queue(Request::Propose(group, caller, Some(places))).map(|()| answers)
    }

    /// Moves replicated time forward with the next entry, or with a separate entry if no other is
    /// due. If `majority` is set, the entry also contains this digest.
    pub(crate) async fn tick(&self, majority: Option<DigestAt>, timeout: Duration) -> TickResult {
        self.send(|result| Request::Tick(majority, result), timeout).await
    }

    /// Writes an entry with a format level. All members must be able to read that level.
    pub(crate) async fn raise(&self, level: u32, timeout: Duration) -> TickResult {
        self.send(|result| Request::Raise(level, result), timeout).await
    }

    /// Writes an entry that raises the offset between replicated time and real time.
    pub(crate) async fn raise_time_offset(&self, offset_ms: u64, timeout: Duration) -> TickResult {
        self.send(|result| Request::Offset(offset_ms, result), timeout).await
    }

    async fn send(
        &self,
        request: impl FnOnce(oneshot::Sender<TickResult>) -> Request,
        timeout: Duration,
    ) -> TickResult {
        let (result, receiver) = oneshot::channel();
        self.queue(request(result))?;
        group::wait(receiver, Instant::now() + timeout).await
    }

    fn queue(&self, request: Request) -> Result<(), ProposeError> {
        self.queue.try_send(request).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => ProposeError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => ProposeError::Stopped,
        })
    }
}

/// The other end of the queue.
struct Requests {
    receiver: mpsc::Receiver<Request>,
    places: Arc<Semaphore>,
}

impl Requests {
    fn proposals(&self) -> usize {
        QUEUE_MAX - self.places.available_permits()
    }
}

async fn run(
    raft: Raft,
    level: EntryLevel,
    clock: SharedClock,
    limits: watch::Receiver<TableLimits>,
    Writer { node, disk }: Writer,
    brake: Arc<Brake>,
    mut requests: Requests,
) {
    // Copies of a disk differ in the time of their start.
    let process = ((disk ^ clock.now().as_millis()) as u32).max(1);
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX as usize));
    let (mut left_over, mut deferred, mut is_repeating) = (None, Deferred::new(), false);
    let mut deadline_share = DeadlineShare::default();

    loop {
        let is_full = left_over.is_some() || requests.proposals() >= ENTRY_COMMANDS_MAX;
        let needed = if is_full { 1 } else { IN_FLIGHT_MAX };
        let mut permits = in_flight
            .clone()
            .acquire_many_owned(needed)
            .await
            .expect("the semaphore is never closed");
        if let Some(pause) = brake.next_pause() {
            tokio::time::sleep(pause).await;
        }
        if left_over.is_none() && deferred.is_empty() {
            tokio::select! {
                biased;
                first = requests.receiver.recv() => match first {
                    Some(first) => left_over = Some(first),
                    None => return,
                },
                () = deferred.wait() => {}
            }
        }
        // Yields to other Tokio tasks, which may add proposals.
        yield_now().await;
        let progress = *level.progress.borrow();
        // Deferred and new proposals take turns, so that expensive ones hold up no others.
        let has_new = left_over.is_some() || !requests.receiver.is_empty();
        let repeats = !(deferred.is_empty() || is_repeating && has_new);
        let is_for_deadlines = deadline_share.takes_entry(&progress) && !brake.is_overdrawn();
        let (proposals, mut callers) = if is_for_deadlines {
            Default::default()
        } else if repeats {
            is_repeating = true;
            let count = deferred.next_count().min(ENTRY_COMMANDS_MAX);
            let (proposals, callers, rest) = fill(count, || deferred.pop());
            rest.into_iter().for_each(|request| deferred.put_back(request));
            (proposals, callers)
        } else {
            is_repeating = false;
            let count = requests.proposals().clamp(1, ENTRY_COMMANDS_MAX);
            let next = || left_over.take().or_else(|| requests.receiver.try_recv().ok());
            let (proposals, callers, rest) = fill(count, next);
            left_over = rest;
            (proposals, callers)
        };
        let entry_level = progress.format_level.max(level.lowest).max(callers.level);
        let mut limits = *limits.borrow();
        limits.memory_retention_ms.take_if(|_| entry_level < Feature::Archive.level());
        let permit = permits.split(1).expect("at least one permit was acquired");
        drop(permits);
        let (time, outage) = clock.stamp_entry(entry_level);
        let entry = Entry {
            at_ms: time.as_millis(),
            outage,
            limits,
            resumes_deadlines: progress.deadlines_held && !level.is_rejecting,
            proposals,
            node: node.get(),
            level: entry_level,
            majority: callers.majority.take(),
            time_offset_ms: callers.time_offset_ms,
            process: if entry_level >= Feature::Histories.level() { process } else { 0 },
        };
        let encoded = Commands(Bytes::from(entry.encode_to_vec()));
        let callback = callers.into_callback(entry.proposals, deferred.sender.clone(), permit);
        if raft.client_write_ff(encoded, Some(callback)).await.is_err() {
            return;
        }
    }
}

/// Takes requests for one entry, with up to `count` proposals. Also returns a group that does not
/// fit.
fn fill(
    count: usize,
    mut next: impl FnMut() -> Option<Request>,
) -> (Vec<Proposal>, Callers, Option<Request>) {
    let mut entry = Group { proposals: Vec::with_capacity(count), bytes: 0 };
    let mut callers = Callers::default();
    while entry.proposals.len() < count
        && let Some(request) = next()
    {
        match request {
            Request::Tick(digest, result) => {
                callers.majority = digest.or(callers.majority);
                callers.ticks.push(result);
            }
            Request::Raise(level, result) => {
                callers.level = callers.level.max(level);
                callers.ticks.push(result);
            }
            Request::Offset(offset_ms, result) => {
                callers.time_offset_ms = offset_ms;
                callers.ticks.push(result);
            }
            // The caller has stopped waiting. If this is a dequeue, nobody would run the tasks that
            // it leases.
            Request::Propose(_, caller, _) if caller.is_closed() => {}
            Request::Propose(group, caller, places) => {
                if !entry.has_room(group.proposals.len(), group.bytes, count) {
                    let rest = Request::Propose(group, caller, places);
                    return (entry.proposals, callers, Some(rest));
                }
                callers.groups.push((caller, group.proposals.len()));
                entry.proposals.extend(group.proposals);
                entry.bytes += group.bytes;
            }
        }
    }
    (entry.proposals, callers, None)
}

/// Callers that wait for an entry, and the digest, lowest level and offset that they ask for.
#[derive(Default)]
struct Callers {
    /// Each with the number of its proposals.
    groups: Vec<(Caller, usize)>,
    ticks: Vec<oneshot::Sender<TickResult>>,
    majority: Option<DigestAt>,
    level: u32,
    time_offset_ms: u64,
}

impl Callers {
    /// Returns a callback that sends each caller its result, or its proposal to `deferred`.
    fn into_callback(
        self,
        proposals: Vec<Proposal>,
        deferred: mpsc::UnboundedSender<(Vec<Request>, usize)>,
        permit: OwnedSemaphorePermit,
    ) -> Callback<ClientWriteResult<Config>> {
        Callback(Box::new(move |result| {
            drop(permit);
            // Callers may have stopped waiting, so errors of `send` are ignored.
            match result {
                Ok(response) => {
                    let (count, mut again) = (proposals.len(), Vec::new());
                    let mut steps = proposals.into_iter().zip(response.data).map(|(it, answer)| {
                        let Err(Rejection::Deferred(reason)) = answer.outcome.result else {
                            return Step::Applied(answer);
                        };
                        if reason.needs_lookup {
                            return Step::NeedsLookup(Box::new(it));
                        }
                        let (caller, answers) = oneshot::channel();
                        again.push(Request::Propose(Group::of(it), caller, None));
                        Step::Deferred(answers)
                    });
                    for (caller, count) in self.groups {
                        let own: Vec<_> = steps.by_ref().take(count).collect();
                        let is_whole = own.len() == count;
                        let _ = caller.send(is_whole.then_some(own).ok_or(ProposeError::Stopped));
                    }
                    if !again.is_empty() {
                        let executed = count - again.len();
                        let _ = deferred.send((again, executed));
                    }
                    for caller in self.ticks {
                        let _ = caller.send(Ok(()));
                    }
                }
                Err(error) => {
                    let error = propose_error(&error);
                    for (caller, _) in self.groups {
                        let _ = caller.send(Err(error.clone()));
                    }
                    for caller in self.ticks {
                        let _ = caller.send(Err(error.clone()));
                    }
                }
            }
        }))
    }
}

/// Distinguishes proposals that were certainly not written from proposals with an unknown outcome
/// (G12).
fn propose_error(error: &ClientWriteError<Config>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ProposeError::NotLeader { leader: forward.leader_id.map(NodeId::new) }
        }
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => ProposeError::OutcomeUnknown,
    }
}
