//! The backups in one folder: their names, which of them expire, and which is the newest.
//!
//! A folder can get the backups of several histories, for example from an empty cluster that has
//! replaced a lost one. So a backup only follows another if both its time and its log index say so.

use std::fmt;
use std::num::NonZeroUsize;
use std::str::FromStr;

use ferry_types::{LogIndex, Timestamp};
use jiff::civil::DateTime;

/// Has no colons, which URLs and some file systems would have to escape.
const TIME_FORMAT: &str = "%Y-%m-%dT%H%M%SZ";

/// The number of backups that a folder keeps.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keep {
    Newest(NonZeroUsize),
    All,
}

impl FromStr for Keep {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "all" => Ok(Self::All),
            _ => text.parse().map(Self::Newest).map_err(|_| "must be a number from 1, or all"),
        }
    }
}

/// A backup with a name such as `2027-01-02T190412Z-production-4711.ferry`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    time: DateTime,
    index: u64,
    cluster: String,
}

impl Member {
    pub(super) fn new(time: Timestamp, cluster: &str, index: LogIndex) -> Self {
        let seconds = i64::try_from(time.as_millis() / 1_000).unwrap_or(i64::MAX);
        let time = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
        let time = jiff::tz::Offset::UTC.to_datetime(time);
        Self { time, index: index.get(), cluster: cluster.into() }
    }

    /// Returns `None` for every name that `ferry backup --keep` would not have chosen.
    pub(super) fn named(name: &str) -> Option<Self> {
        let (time, rest) = name.strip_suffix(".ferry")?.split_at(name.find("Z-")? + 1);
        let (cluster, index) = rest.strip_prefix('-')?.rsplit_once('-')?;
        let time = DateTime::strptime(TIME_FORMAT, time).ok()?;
        let member = Self { time, index: index.parse().ok()?, cluster: cluster.into() };
        (member.to_string() == name).then_some(member)
    }

    fn follows(&self, other: &Self) -> bool {
        self != other
            && self.cluster == other.cluster
            && self.time >= other.time
            && self.index >= other.index
    }

    /// Returns the backups that this one makes needless, if it is to be one of `count`.
    pub(super) fn expires(&self, mut all: Vec<Self>, count: NonZeroUsize) -> Vec<Self> {
        all.retain(|other| self.follows(other));
        all.sort();
        all.truncate(all.len().saturating_sub(count.get() - 1));
        all
    }
}

impl fmt::Display for Member {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, index, cluster } = self;
        write!(out, "{}-{cluster}-{index}.ferry", time.strftime(TIME_FORMAT))
    }
}

/// Returns the last backup of each history, newest first.
pub(super) fn newest(mut all: Vec<Member>) -> Vec<Member> {
    all.sort();
    let mut last: Vec<Member> = Vec::new();
    for member in all.into_iter().rev() {
        if !last.iter().any(|later| later.follows(&member)) {
            last.push(member);
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(second: u64, cluster: &str, index: u64) -> Member {
        Member::new(Timestamp::from_millis(second * 1_000 + 7), cluster, LogIndex::new(index))
    }

    #[test]
    fn only_the_names_of_backups_are_read() {
        let backup = member(1_798_916_652, "eu-1Z-a", 4711);
        assert_eq!(backup.to_string(), "2027-01-02T190412Z-eu-1Z-a-4711.ferry");
        assert_eq!(Member::named(&backup.to_string()), Some(backup));
        for other in [
            "monday.ferry",
            "2027-01-02T190412Z.ferry",
            "2027-01-02T190412Z-a-1.ferry.age",
            "2027-01-02T190412Z-a-01.ferry",
            "2027-01-02T190412Z-a-1-copy.ferry",
            "Z-.ferry",
        ] {
            assert_eq!(Member::named(other), None, "{other}");
        }
    }

    /// Clusters with two names write to one folder, lose their data, and have their clocks set.
    #[test]
    fn the_last_backup_of_a_history_never_expires() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let count = NonZeroUsize::new(random.usize(1..4)).expect("it is not 0");
            let (mut folder, mut ever) = (Vec::new(), Vec::new());
            for _ in 0..30 {
                let cluster = if random.u8(..4) == 0 { "staging" } else { "production" };
                let new = member(random.u64(..20), cluster, random.u64(..20));
                for list in [&mut folder, &mut ever] {
                    list.retain(|other| *other != new);
                    list.push(new.clone());
                }
                let expired = new.expires(folder.clone(), count);
                folder.retain(|other| !expired.contains(other));
                assert!(folder.contains(&new), "seed {seed}");
                let earlier = folder.iter().filter(|other| new.follows(other)).count();
                assert!(earlier < count.get(), "seed {seed}");
                assert!(expired.is_empty() || earlier + 1 == count.get(), "seed {seed}");
                assert_eq!(newest(folder.clone()), newest(ever.clone()), "seed {seed}");
            }
        }
    }
}
