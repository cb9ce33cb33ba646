use std::fmt;
use std::str::FromStr;

use super::{InvalidValue, format_duration, parse_duration};
use crate::limits::{RATE_PER_SECOND_MAX, RATE_PER_SECOND_MIN};

/// Relative difference up to which a number stands for a fraction. Calculations and JSON parsers
/// change the last bits of a number.
const TOLERANCE: f64 = 1e-14;
/// Maximum of both parts of a fraction.
const PART_MAX: u64 = 1 << 52;

/// An exact rate, such as 100 per minute: a count and a number of seconds without a common divisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frequency {
    count: u64,
    seconds: u64,
}

impl Frequency {
    /// Returns the simple fraction that a number stands for, such as 1/3600 for
    /// 0.0002777777777777778. Returns `None` if the number is not allowed as a rate limit.
    pub fn from_per_second(per_second: f64) -> Option<Self> {
        const SCALE: u128 = 1 << 80;
        if !(RATE_PER_SECOND_MIN..=RATE_PER_SECOND_MAX as f64).contains(&per_second) {
            return None;
        }
        // Expands the continued fraction. The scale makes every allowed number an integer.
        let (mut above, mut below) = ((per_second * SCALE as f64) as u128, SCALE);
        let (mut before, mut best) = (Self { count: 0, seconds: 1 }, Self { count: 1, seconds: 0 });
        while below > 0 && (best.per_second() - per_second).abs() > per_second * TOLERANCE {
            let part = |best: u64, before: u64| {
                let part = (above / below).checked_mul(best.into())? + u128::from(before);
                u64::try_from(part).ok().filter(|part| *part <= PART_MAX)
            };
            let next = part(best.count, before.count).zip(part(best.seconds, before.seconds));
            let Some((count, seconds)) = next else { break };
            (before, best) = (best, Self { count, seconds });
            (above, below) = (below, above % below);
        }
        Some(best)
    }

    /// Returns the number of events in [`seconds`](Self::seconds).
    pub const fn count(self) -> u64 {
        self.count
    }

    /// Returns the time for [`count`](Self::count) events.
    pub const fn seconds(self) -> u64 {
        self.seconds
    }

    /// Returns the nearest floating-point number.
    pub fn per_second(self) -> f64 {
        self.count as f64 / self.seconds as f64
    }

    /// Returns the number of events in a period of `seconds`, if it is a whole number.
    pub fn whole_count_in(self, seconds: u64) -> Option<u64> {
        let periods = seconds.is_multiple_of(self.seconds).then(|| seconds / self.seconds)?;
        periods.checked_mul(self.count)
    }
}

/// Parses `100/m`, `1000 per day`, `1/10m`, or a number per second.
impl FromStr for Frequency {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let invalid = || InvalidValue::new("must be a rate, such as 5/s, 100/m, 1000/day or 1/10m");
        let parts = text.split_once('/').or_else(|| text.split_once(" per "));
        let (count, period) = parts.unwrap_or((text, "s"));
        let count = count.trim().parse::<f64>().ok().filter(|count| !count.is_nan());
        let count = count.ok_or_else(invalid)?;
        let millis = match period.trim() {
            "" => return Err(invalid()),
            unit if unit.chars().all(char::is_alphabetic) => parse_duration(&format!("1{unit}")),
            period => parse_duration(period),
        };
        let millis =
            millis.map_err(|reason| InvalidValue::new(format!("has a period that {reason}")))?;
        let per_second = count / (millis as f64 / 1_000.0);
        Self::from_per_second(per_second).ok_or_else(|| {
            InvalidValue::new(match per_second {
                _ if count <= 0.0 => "must be greater than 0".to_owned(),
                _ if millis == 0 => "must have a period of at least 1ms".to_owned(),
                ..1.0 => format!("must be at least {RATE_PER_SECOND_MIN}/s, or one in three years"),
                _ => format!("must be at most {RATE_PER_SECOND_MAX}/s"),
            })
        })
    }
}

/// Writes the rate in a unit that makes it short. Parsing the text gives the same rate.
impl fmt::Display for Frequency {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_decimal = self.whole_count_in(1_000).is_some();
        let in_unit = |(name, seconds)| Some((self.whole_count_in(seconds)?, name));
        match [("m", 60), ("h", 3_600), ("d", 86_400)].into_iter().find_map(in_unit) {
            _ if is_decimal && self.count >= self.seconds => write!(out, "{}/s", self.per_second()),
            Some((count, unit)) => write!(out, "{count}/{unit}"),
            None if is_decimal || self.count > 10_000 => write!(out, "{}/s", self.per_second()),
            None => write!(out, "{}/{}", self.count, format_duration(self.seconds * 1_000)),
        }
    }
}
