//! Decides how many requests the target gets at a time.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::time::Duration;

use ferry_types::TaskId;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest pause while tasks of a single type fail, unless others are known. They may wait behind.
const TYPE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of different tasks that must fail in a row before the pauses begin.
const FAILURES_MAX: usize = 10;
/// Number of successes for each further request, after an overload.
const CAREFUL_SUCCESSES: usize = 10;
/// Time after which a request to a healthy target lets another one start.
const LONG_REQUEST: Duration = Duration::from_secs(1);
/// Number of failed tasks that are remembered.
const FAILED_MAX: usize = 100_000;

/// The state of the target, as one request has found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Working,
    /// The outcome concerns only its task.
    Unknown,
    Failing,
    /// It would refuse any task, for example because of a wrong secret.
    Misconfigured,
    Overloaded,
    Unreachable,
}

pub(crate) struct Throttle {
    concurrency: usize,
    pause_max: Duration,
    /// Number of requests that may run, apart from long ones.
    window: usize,
    /// After an overload: the number of successes since then.
    careful: Option<usize>,
    /// Number of running requests that do not count towards the window. One slow task would
    /// otherwise hold up all others.
    pub(crate) long_requests: usize,
    /// The types of the last tasks that have failed for the first time, since the last success.
    failures: VecDeque<Option<String>>,
    /// The first two types of any tasks.
    types: BTreeSet<Option<String>>,
    /// The retries of these tasks cause no pause. They are first in their queue, so a few that always
    /// fail would otherwise take every turn.
    failed: HashSet<TaskId>,
    /// The length and the end of the last pause, unless a success has followed.
    pause: Option<(Duration, Instant)>,
}

impl Throttle {
    pub(crate) fn new(concurrency: usize, pause_max: Duration) -> Self {
        Self {
            concurrency,
            pause_max,
            window: 1,
            careful: None,
            long_requests: 0,
            failures: VecDeque::new(),
            types: BTreeSet::new(),
            failed: HashSet::new(),
            pause: None,
        }
    }

    pub(crate) fn slots(&self, now: Instant) -> usize {
        match self.pause {
            Some((_, end)) if now < end => 0,
            Some(_) | None => self.concurrency.min(self.window + self.long_requests),
        }
    }

    /// Returns the end of the last pause, as long as the target is in trouble.
    pub(crate) fn pause_end(&self) -> Option<Instant> {
        self.pause.map(|(_, end)| end)
    }

    /// Returns the time after which a new request counts as long.
    pub(crate) fn patience(&self) -> Duration {
        self.pause.map_or(LONG_REQUEST, |(pause, _)| LONG_REQUEST.max(pause))
    }

    /// Returns true after `FAILURES_MAX` consecutive failures, which suggest an outage.
    pub(crate) fn is_failing(&self) -> bool {
        self.failures.len() >= FAILURES_MAX
    }

    /// Notes the end of a request that began at `start`.
    pub(crate) fn note(
        &mut self,
        (task, task_type): (TaskId, Option<&str>),
        health: Health,
        start: Instant,
        now: Instant,
    ) {
        if self.types.len() < 2 {
            self.types.insert(task_type.map(Into::into));
        }
        match health {
            Health::Working => {
                self.failed.remove(&task);
                self.failures.clear();
                self.pause = None;
                self.careful = self.careful.map(|successes| successes + 1);
                if self.careful.is_none_or(|successes| successes.is_multiple_of(CAREFUL_SUCCESSES))
                {
                    self.window = self.concurrency.min(self.window + 1);
                }
            }
            Health::Unknown => {}
            Health::Unreachable => {
                self.careful = None;
                self.begin_pause(self.pause_max, start, now);
            }
            Health::Failing | Health::Overloaded | Health::Misconfigured => {
                if health == Health::Overloaded {
                    (self.window, self.careful) = (self.window.div_ceil(2), Some(0));
                }
                if self.failed.len() >= FAILED_MAX {
                    self.failed.clear();
                }
                if self.failed.insert(task) {
                    self.failures.push_front(task_type.map(Into::into));
                    self.failures.truncate(FAILURES_MAX);
                    if self.is_failing() {
                        self.begin_pause(self.pause_limit(health, task_type), start, now);
                    }
                }
            }
        }
    }

    /// A bug in one type must not hold up the others for hours.
    fn pause_limit(&self, health: Health, task_type: Option<&str>) -> Duration {
        let of_type =
            self.failures.iter().flatten().filter(|name| Some(name.as_str()) == task_type).count();
        match health == Health::Failing && of_type > FAILURES_MAX * 3 / 4 {
            true if self.types.len() > 1 => self.pause_max.min(PAUSE_MIN),
            true => self.pause_max.min(TYPE_PAUSE_MAX),
            false => self.pause_max,
        }
    }

    fn begin_pause(&mut self, limit: Duration, start: Instant, now: Instant) {
        let pause = match self.pause {
            // The request was on its way already, so it is no news.
            Some((_, end)) if start < end => return,
            Some((pause, _)) => limit.min(2 * pause),
            None => limit.min(PAUSE_MIN),
        };
        (self.window, self.pause) = (1, Some((pause, now + pause)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ends one request after another, each as early as allowed. Returns the pauses in milliseconds.
    /// Tasks from 100 on have a type.
    fn pauses(
        throttle: &mut Throttle,
        tasks: impl Iterator<Item = u64>,
        health: Health,
    ) -> Vec<u128> {
        let request = |task| {
            let now = throttle.pause_end().unwrap_or_else(Instant::now);
            throttle.note((TaskId::new(task), (task >= 100).then_some("mail")), health, now, now);
            throttle.pause_end().map_or(0, |end| (end - now).as_millis())
        };
        tasks.map(request).collect()
    }

    #[test]
    fn only_new_failures_lengthen_the_pause_and_a_success_ends_it() {
        let throttle = &mut Throttle::new(8, Duration::from_millis(500));
        assert_eq!(pauses(throttle, 1..10, Health::Failing), [0; 9]);
        assert_eq!(pauses(throttle, 10..15, Health::Failing), [100, 200, 400, 500, 500]);
        assert_eq!(pauses(throttle, 1..15, Health::Failing), [0; 14]);
        assert_eq!(pauses(throttle, 20..21, Health::Working), [0]);
        assert_eq!(pauses(throttle, [1, 1].into_iter(), Health::Unreachable), [100, 200]);
    }

    #[test]
    fn the_failures_of_one_type_cause_short_pauses() {
        let throttle = &mut Throttle::new(8, Duration::from_secs(30));
        assert_eq!(pauses(throttle, 100..130, Health::Failing).last(), Some(&1_000));
        pauses(throttle, 1..2, Health::Working);
        assert_eq!(pauses(throttle, 130..160, Health::Failing).last(), Some(&100));
        assert_eq!(pauses(throttle, 2..20, Health::Failing).last(), Some(&30_000));
    }

    #[test]
    fn the_window_grows_slowly_after_an_overload() {
        let throttle = &mut Throttle::new(8, Duration::from_secs(30));
        for (count, health, slots) in [
            (3, Health::Working, 4),
            (9, Health::Working, 8),
            (2, Health::Overloaded, 2),
            (29, Health::Working, 4),
        ] {
            pauses(throttle, 1..=count, health);
            assert_eq!(throttle.slots(Instant::now()), slots, "{count} times {health:?}");
        }
    }
}
