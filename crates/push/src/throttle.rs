//! Decides how many requests the target gets at a time.

use std::collections::HashSet;
use std::time::Duration;

use ferry_types::TaskId;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_millis(100);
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
    Disconnecting,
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
    /// Number of tasks that have failed for the first time, since the last success.
    failures: usize,
    /// True once a task had a type. A failure may then concern only that, and must not hold up others.
    has_types: bool,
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
            failures: 0,
            has_types: false,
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
        self.failures >= FAILURES_MAX
    }

    /// Notes the end of a request that began at `start`.
    pub(crate) fn note(
        &mut self,
        (task, has_type): (TaskId, bool),
        health: Health,
        start: Instant,
        now: Instant,
    ) {
        self.has_types |= has_type;
        match health {
            Health::Working => {
                self.failed.remove(&task);
                self.failures = 0;
                self.pause = None;
                self.careful = self.careful.map(|successes| successes + 1);
                if self.careful.is_none_or(|successes| successes.is_multiple_of(CAREFUL_SUCCESSES))
                {
                    self.window = self.concurrency.min(self.window + 1);
                }
            }
            Health::Failing if self.has_types => {}
            Health::Unknown => {}
            Health::Unreachable => {
                self.careful = None;
                self.begin_pause(start, now);
            }
            Health::Failing
            | Health::Disconnecting
            | Health::Overloaded
            | Health::Misconfigured => {
                if health == Health::Overloaded {
                    (self.window, self.careful) = (self.window.div_ceil(2), Some(0));
                }
                if self.failed.len() >= FAILED_MAX {
                    self.failed.clear();
                }
                if self.failed.insert(task) {
                    self.failures += 1;
                    if self.is_failing() {
                        self.begin_pause(start, now);
                    }
                }
            }
        }
    }

    fn begin_pause(&mut self, start: Instant, now: Instant) {
        let pause = match self.pause {
            // The request was on its way already, so it is no news.
            Some((_, end)) if start < end => return,
            Some((pause, _)) => self.pause_max.min(2 * pause),
            None => self.pause_max.min(PAUSE_MIN),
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
            throttle.note((TaskId::new(task), task >= 100), health, now, now);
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
    fn failures_of_typed_tasks_cause_no_pause_unless_the_target_is_in_trouble() {
        let throttle = &mut Throttle::new(8, Duration::from_secs(30));
        assert_eq!(pauses(throttle, 100..130, Health::Failing), [0; 30]);
        assert_eq!(pauses(throttle, 1..31, Health::Failing), [0; 30]);
        assert_eq!(pauses(throttle, 130..160, Health::Overloaded).last(), Some(&30_000));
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
