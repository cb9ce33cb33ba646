//! Decides how many requests the target gets at a time.

use std::collections::{HashMap, HashSet};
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
/// The longest pause of a single failing type. Its other tasks may well succeed.
const TYPE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of different delays of declined tasks. Some task is thus back whenever a pause ends.
const DELAYS: u32 = 16;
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
    /// True once a task had a type. Failures may then concern only that, so they pause only that.
    has_types: bool,
    /// The pauses of the types that have had no success since.
    types: HashMap<String, TypePause>,
    /// Number of tasks that were declined since the last request. Each adds a slot.
    declined: usize,
    /// The retries of these tasks cause no pause. They are first in their queue, so a few that always
    /// fail would otherwise take every turn.
    failed: HashSet<TaskId>,
    /// The length and the end of the last pause, unless a success has followed.
    pause: Option<(Duration, Instant)>,
}

struct TypePause {
    /// The beginning of the first one.
    since: Instant,
    length: Duration,
    /// A request that began earlier is no news.
    start: Instant,
    end: Instant,
    declines: u32,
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
            types: HashMap::new(),
            declined: 0,
            failed: HashSet::new(),
            pause: None,
        }
    }

    pub(crate) fn slots(&self, now: Instant) -> usize {
        match self.pause {
            Some((_, end)) if now < end => 0,
            Some(_) | None => {
                self.concurrency.min(self.window + self.long_requests + self.declined)
            }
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

    pub(crate) fn is_in_trouble(&self) -> bool {
        self.pause.is_some() || !self.types.is_empty()
    }

    /// Returns the time for which a task must stay away. After a pause, one task of its type may go.
    pub(crate) fn admit(&mut self, task_type: &str, now: Instant) -> Option<Duration> {
        let declined = std::mem::take(&mut self.declined);
        let pause = self.types.get_mut(task_type)?;
        if now < pause.end {
            self.declined = self.concurrency.min(declined + 1);
            // The delay outlasts the trouble by no more than a pause of the whole target would.
            let longest = (now - pause.since).max(PAUSE_MIN).min(self.pause_max);
            pause.declines = pause.declines % DELAYS + 1;
            return Some(longest * pause.declines / DELAYS);
        }
        pause.end = now + LONG_REQUEST;
        None
    }

    /// Notes the end of a request that began at `start`. A task without a type has the empty one.
    pub(crate) fn note(
        &mut self,
        (task, task_type): (TaskId, &str),
        health: Health,
        start: Instant,
        now: Instant,
    ) {
        self.has_types |= !task_type.is_empty();
        let pause = self.types.get_mut(task_type).filter(|pause| start >= pause.start);
        let last_length = pause.map(|pause| {
            pause.end = now;
            pause.length
        });
        match health {
            Health::Working => {
                if self.types.remove(task_type).is_some() {
                    self.types.values_mut().for_each(|other| other.end = now);
                }
                self.failed.remove(&task);
                self.failures = 0;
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
                    self.types.clear();
                }
                if !self.failed.insert(task) {
                    return;
                }
                self.failures += 1;
                if self.has_types && health == Health::Failing {
                    self.pause_type(task_type, last_length, now);
                } else if self.is_failing() {
                    self.begin_pause(start, now);
                }
            }
        }
    }

    /// `last` is the length of the pause after which the request was sent.
    fn pause_type(&mut self, task_type: &str, last: Option<Duration>, now: Instant) {
        if self.is_failing() {
            self.window = 1;
        }
        let earlier = self.types.get(task_type).map(|pause| (pause.since, pause.declines));
        if last.is_some() || self.is_failing() && earlier.is_none() {
            let longest = self.pause_max.min(TYPE_PAUSE_MAX);
            let length = last.map_or(PAUSE_MIN, |last| 2 * last).min(longest);
            // The failing types share their requests, because all may have the same cause.
            let types = u32::try_from(self.types.len()).unwrap_or(u32::MAX).max(1);
            let ((since, declines), end) = (earlier.unwrap_or((now, 0)), now + length * types);
            let pause = TypePause { since, length, start: now, end, declines };
            self.types.insert(task_type.into(), pause);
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
    fn pauses(
        throttle: &mut Throttle,
        tasks: impl Iterator<Item = u64>,
        health: Health,
    ) -> Vec<u128> {
        let request = |task| {
            let now = throttle.pause_end().unwrap_or_else(Instant::now);
            throttle.note((TaskId::new(task), ""), health, now, now);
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
    fn a_failing_type_gets_a_request_per_second_and_is_declined_no_longer_than_it_has_failed() {
        let (mut throttle, start) = (Throttle::new(8, Duration::from_secs(30)), Instant::now());
        let mut requests = 0;
        for step in 0..6_000 {
            let now = start + Duration::from_millis(10 * step);
            assert!(throttle.admit("b", now).is_none() && throttle.slots(now) > 0);
            if let Some(delay) = throttle.admit("a", now) {
                assert!(delay <= (now - start).clamp(PAUSE_MIN, Duration::from_secs(30)));
            } else {
                requests += 1;
                throttle.note((TaskId::new(step), "a"), Health::Failing, now, now);
            }
        }
        assert_eq!(requests, 72);
        let end = start + Duration::from_secs(60);
        throttle.note((TaskId::new(0), "a"), Health::Working, end, end);
        assert!(!throttle.is_in_trouble());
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
