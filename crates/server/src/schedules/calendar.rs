//! Cron expressions in a time zone.
//!
//! `croner` calculates local times. This module decides what happens when daylight saving time
//! begins and ends:
//!
//! - **Certain hours** (`30 2 * * *`): a time in the skipped hour fires at the end of that hour.
//!   Several such times fire once. A time in the repeated hour fires only the first time.
//! - **Every hour** (`30 * * * *`): fires in both repeated hours, and not in the skipped one.

use croner::parser::CronParser;
use ferry_api::InvalidField;
use ferry_types::Timestamp;
use ferry_types::limits::CRON_BYTES_MAX;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};

use super::field::{DAY_OF_MONTH, DAY_OF_WEEK, FIELDS, Field, HOUR};
use super::zone::find_zone;

/// Names for whole expressions.
const NICKNAMES: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// Number of years that are searched for the next firing. February 29 can be eight years after the
/// previous one.
const YEARS_MAX: i16 = 12;
/// The last year that `croner` supports.
const YEAR_MAX: i16 = 5_000;

/// The times of a cron expression in a time zone.
pub(crate) struct Calendar {
    /// The expression without nicknames and steps such as `5/15`.
    expression: String,
    /// Six fields, of which the first contains the seconds.
    fields: String,
    pub(super) zone: TimeZone,
    /// True if the expression is for every hour.
    is_hourly: bool,
    /// True if the day of the month and the day of the week must both match, false if one is
    /// enough.
    needs_both_days: bool,
}

impl Calendar {
    /// Parses a new expression and the name of its time zone.
    pub(super) fn new(expression: &str, timezone: &str) -> Result<Self, InvalidField> {
        check_for_crontab(expression)?;
        check_fields(&six_fields(without_nickname(expression)?)?, Field::check_new)?;
        Self::stored(expression, timezone)
    }

    /// Like [`new`](Self::new), but also reads the misleading expressions that older versions have
    /// stored, such as `0 9 * MON-FRI *` for January to May.
    pub(super) fn stored(expression: &str, timezone: &str) -> Result<Self, InvalidField> {
        let expression = without_nickname(expression)?;
        let fields = six_fields(expression)?;
        check_fields(&fields, Field::check_stored)?;
        let is_hourly = ["*", "?", "*/1", "0-23"].contains(&fields[HOUR].1);
        // As in Vixie cron, `*/2` also counts as a star.
        let needs_both_days =
            [DAY_OF_MONTH, DAY_OF_WEEK].iter().any(|day| fields[*day].1.starts_with(['*', '?']));
        let expanded: [_; 6] = std::array::from_fn(|index| FIELDS[index].expand(fields[index].1));
        let expression = if expanded == fields.map(|(_, field)| field) {
            expression.to_owned()
        } else {
            let omitted = FIELDS.len() - expression.split_whitespace().count();
            expanded[omitted..].join(" ")
        };
        if expression.len() > CRON_BYTES_MAX {
            let detail =
                format!("must have at most {CRON_BYTES_MAX} bytes with `5/15` as `5-59/15`");
            return Err(InvalidField::new("cron", detail));
        }
        let fields = FIELDS.iter().zip(fields).map(|(field, (_, value))| field.plain(value));
        let fields = fields.collect::<Vec<_>>().join(" ");
        Ok(Self { expression, fields, zone: find_zone(timezone)?, is_hourly, needs_both_days })
    }

    /// Returns the first firing after `after`, or `None` if there is none within [`YEARS_MAX`]
    /// years.
    pub(super) fn next_after(&self, after: Timestamp) -> Option<Timestamp> {
        let after = jiff::Timestamp::from_millisecond(i64::try_from(after.as_millis()).ok()?);
        let after = after.ok()?;
        let next = if self.is_hourly { self.next_elapsed(after) } else { self.next_local(after) };
        Some(Timestamp::from_millis(u64::try_from(next?.as_millisecond()).ok()?))
    }

    /// Returns the expression in the form that is stored.
    pub(super) fn expression(&self) -> &str {
        &self.expression
    }

    /// Returns the canonical name of the time zone.
    pub(super) fn zone_name(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    /// Returns the next firing of an expression for certain hours. A clock change can skip or
    /// repeat its local time.
    fn next_local(&self, after: jiff::Timestamp) -> Option<jiff::Timestamp> {
        let mut civil = self.zone.to_datetime(after);
        loop {
            civil = self.next_civil(civil, false)?;
            let ambiguous = self.zone.to_ambiguous_timestamp(civil);
            let at = match ambiguous.offset() {
                AmbiguousOffset::Unambiguous { offset } => offset.to_timestamp(civil).ok()?,
                AmbiguousOffset::Fold { before, .. } => before.to_timestamp(civil).ok()?,
                AmbiguousOffset::Gap { after, .. } => {
                    // The later offset converts a skipped local time to a time before the clock
                    // change.
                    let before = after.to_timestamp(civil).ok()?;
                    self.zone.following(before).next()?.timestamp()
                }
            };
            // Skips a time in the repeated hour that has already fired.
            if at > after {
                return Some(at);
            }
        }
    }

    /// Returns the next firing of an hourly expression, such as `30 * * * *`. When the clocks go
    /// back, it fires in both repeated hours.
    fn next_elapsed(&self, after: jiff::Timestamp) -> Option<jiff::Timestamp> {
        let (mut from, mut is_included) = (after, false);
        loop {
            let offset = self.zone.to_offset(from);
            let civil = self.next_civil(offset.to_datetime(from), is_included)?;
            let at = offset.to_timestamp(civil).ok()?;
            match self.zone.following(from).next().map(|change| change.timestamp()) {
                Some(change) if at >= change => (from, is_included) = (change, true),
                Some(_) | None => return Some(at),
            }
        }
    }

    /// Returns the first matching local time after `from`, or `from` itself if it `is_included`.
    /// Ignores daylight saving time.
    fn next_civil(&self, from: DateTime, is_included: bool) -> Option<DateTime> {
        let year = from.year();
        let last = year.saturating_add(YEARS_MAX).min(YEAR_MAX);
        let cron = self.parser().parse(&format!("{} {year}-{last}", self.fields)).ok()?;
        let from =
            from.with().subsec_nanosecond(0).build().ok()?.to_zoned_datetime(TimeZone::UTC).ok()?;
        Some(cron.find_next_occurrence(&from, is_included).ok()?.datetime())
    }

    fn parser(&self) -> CronParser {
        CronParser::builder().dom_and_dow(self.needs_both_days).build()
    }
}

/// Returns a stored expression in English words, without a full stop.
pub(crate) fn describe(expression: &str) -> Option<String> {
    let calendar = Calendar::stored(expression, "UTC").ok()?;
    let words = calendar.parser().parse(&calendar.fields).ok()?.describe();
    let words = words.trim_end_matches('.').replace("At every ", "Every ");
    let words =
        words.replace("Monday, Tuesday, Wednesday, Thursday, and Friday", "Monday to Friday");
    Some(words.replace(" of every ", " every "))
}

/// Rejects the parts of a line in a crontab that do not belong to the expression.
fn check_for_crontab(expression: &str) -> Result<(), InvalidField> {
    let is_path = |word: &str| {
        word.strip_prefix(['/', '.', '~']).is_some_and(|rest| rest.contains(char::is_alphabetic))
    };
    let detail = if expression.contains("TZ=") {
        "cannot contain a time zone; set `timezone` instead"
    } else if expression.split_whitespace().skip(5).any(is_path) {
        "cannot contain a command; the schedule enqueues a task, which a worker runs"
    } else {
        return Ok(());
    };
    Err(InvalidField::new("cron", detail).at(1))
}

/// Returns the error for the first field that `check` rejects.
fn check_fields(
    fields: &[(usize, &str); 6],
    check: fn(&Field, &str) -> Result<(), String>,
) -> Result<(), InvalidField> {
    FIELDS.iter().zip(fields).try_for_each(|(field, (position, value))| {
        check(field, value).map_err(|rule| {
            let detail = format!("has {value:?} for the {} at character {position}", field.name);
            InvalidField::new("cron", format!("{detail}; {rule}")).at(*position)
        })
    })
}

/// Returns the error for an expression such as `0 0 30 2 *`, which never fires.
pub(super) fn never_fires(expression: &str) -> InvalidField {
    let fields = six_fields(expression).ok();
    let position = fields.map_or(1, |fields| fields[DAY_OF_MONTH].0);
    let detail = match fields.map(|fields| fields[DAY_OF_WEEK].1) {
        Some("*" | "?") | None => format!(
            "never fires, because the day of month at character {position} does not exist in any \
             selected month"
        ),
        Some(_) => format!(
            "does not fire in the next {YEARS_MAX} years, because no date matches the days and \
             months from character {position} on"
        ),
    };
    InvalidField::new("cron", detail).at(position)
}

/// Returns the five fields for a nickname such as `@daily`, and any other expression unchanged.
fn without_nickname(expression: &str) -> Result<&str, InvalidField> {
    let name = expression.trim();
    if !name.starts_with('@') {
        return Ok(expression);
    }
    let found = NICKNAMES.iter().find(|(nickname, _)| nickname.eq_ignore_ascii_case(name));
    found.map(|(_, fields)| *fields).ok_or_else(|| {
        let known = NICKNAMES.map(|(nickname, _)| nickname).join(", ");
        let detail = if name.eq_ignore_ascii_case("@reboot") {
            "cannot be @reboot, because a schedule belongs to the cluster and not to a machine; \
             enqueue the task when your program starts"
                .to_owned()
        } else {
            format!(
                "has the unknown name {name:?} at character 1; use one of {known}, or an interval (`every_ms`, --every)"
            )
        };
        InvalidField::new("cron", detail).at(1)
    })
}

/// Returns the fields and the positions of their first characters. If there are only five, adds `0`
/// for the seconds.
fn six_fields(expression: &str) -> Result<[(usize, &str); 6], InvalidField> {
    let offset = |field: &str| field.as_ptr() as usize - expression.as_ptr() as usize;
    let position = |field: &str| expression[..offset(field)].chars().count() + 1;
    let fields: Vec<_> =
        expression.split_whitespace().map(|field| (position(field), field)).collect();
    match fields[..] {
        [minute, hour, day, month, weekday] => Ok([(1, "0"), minute, hour, day, month, weekday]),
        [second, minute, hour, day, month, weekday] => {
            Ok([second, minute, hour, day, month, weekday])
        }
        _ => {
            let end = expression.chars().count() + 1;
            let position = fields.get(6).map_or(end, |(position, _)| *position);
            let count = fields.len();
            let hint = if count == 7 { "; there is no field for the year" } else { "" };
            let detail = format!(
                "must have five fields, or six starting with seconds, not {count} (character \
                 {position}){hint}"
            );
            Err(InvalidField::new("cron", detail).at(position))
        }
    }
}

#[cfg(test)]
#[path = "calendar_tests.rs"]
mod tests;
