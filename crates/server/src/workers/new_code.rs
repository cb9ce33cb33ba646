//! Gives the jobs that wait for a signal one pass after a deploy, while this node leads. The new code
//! may have added a timeout to their wait, or removed it.
//!
//! Sessions and leases take their numbers from one counter. So a job has never met the code of any worker
//! if its last lease is older than all sessions of its queue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferry_api::Declaration;
use ferry_core::command::{Awaited, RunNow, TaskFilter};
use ferry_core::{Command, Direction, Machine, Proposal};
use ferry_replica::Replica;
use ferry_types::TaskId;
use ferry_types::limits::IN_DOUBT_LABEL;
use futures::future::join_all;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);
/// Number of jobs that are woken in each interval, in all queues together.
const WAKES_MAX: usize = 100;
/// Number of bounded searches in each interval.
const SEARCHES_MAX: usize = 20;

/// The search of one queue for leases before a session.
#[derive(Clone, Copy)]
struct Search {
    session: u64,
    after: Option<TaskId>,
    is_complete: bool,
}

/// Runs until `stop` is cancelled.
pub(super) async fn run(replica: &Replica, may_lease: impl Fn() -> bool, stop: &CancellationToken) {
    let mut searches = BTreeMap::<String, Search>::new();
    while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
        let is_leader =
            matches!(&*replica.leader().borrow(), Some((id, _)) if *id == replica.node());
        if !is_leader || !may_lease() {
            continue;
        }
        let sessions = replica.view(|_, machine| oldest_sessions(machine));
        searches.retain(|queue, search| sessions.get(queue) == Some(&search.session));
        for (queue, session) in sessions {
            searches.entry(queue).or_insert(Search { session, after: None, is_complete: false });
        }
        let (mut jobs, mut left) = (Vec::new(), SEARCHES_MAX);
        for (queue, search) in &mut searches {
            while !search.is_complete && left > 0 && jobs.len() < WAKES_MAX {
                let max = WAKES_MAX - jobs.len();
                jobs.extend(replica.view(|_, machine| search.advance(machine, queue, max)));
                left -= 1;
            }
        }
        let wake = |job: &TaskId| {
            let command = Some(Command::RunNow(RunNow { task: job.get() }));
            replica.propose(
                Proposal { command, idempotency: None, audit: None, lookup: None },
                INTERVAL * 10,
            )
        };
        let answers = stop.run_until_cancelled(join_all(jobs.iter().map(wake))).await;
        if answers.is_none_or(|all| all.iter().any(Result::is_err)) {
            searches.clear();
        }
    }
}

/// Returns the queues that run and have a worker of a task library.
fn oldest_sessions(machine: &Machine) -> BTreeMap<String, u64> {
    let (mut sessions, mut declared) = (BTreeMap::new(), BTreeSet::new());
    for worker in machine.workers(None).filter(|it| it.is_registered()) {
        for queue in &worker.settings.queues {
            let oldest = sessions.entry(queue).or_insert(worker.session);
            *oldest = worker.session.min(*oldest);
            declared.extend(worker.settings.labels.get(Declaration::LABEL).map(|_| queue));
        }
    }
    sessions.retain(|queue, _| declared.contains(queue) && !machine.is_paused(queue));
    sessions.into_iter().map(|(queue, session)| (queue.clone(), session)).collect()
}

impl Search {
    /// Leaves out the jobs that a restore holds for an operator.
    fn advance(&mut self, machine: &Machine, queue: &str, max: usize) -> Vec<TaskId> {
        let (queue, waits_for) = (Some(queue.into()), Some(Awaited::Signal.into()));
        let state = Some(ferry_core::StateName::Scheduled.into());
        let filter = TaskFilter { queue, state, waits_for, ..TaskFilter::default() };
        let found = machine.task_ids(&filter, Direction::Ascending, self.after, max, |_| true);
        let (mut jobs, next) = found.unwrap_or_default();
        (self.after, self.is_complete) = (next, next.is_none());
        jobs.retain(|job| {
            machine.task_row(*job).is_some_and(|row| {
                row.token.is_none_or(|token| token < self.session)
                    && !row.options.labels.contains_key(IN_DOUBT_LABEL.0)
            })
        });
        jobs
    }
}
