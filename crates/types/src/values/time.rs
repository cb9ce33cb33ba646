use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::Pieces;

use super::InvalidValue;
use crate::Timestamp;

/// Parses a time with its offset from UTC: RFC 3339, or a similar form such as
/// `2026-01-31 12:00 +0100`. Drops fractions of a millisecond.
///
/// # Errors
/// The text has no offset, is before 1970, or is no time at all.
pub fn parse_time(text: &str) -> Result<Timestamp, InvalidValue> {
    let text = text.trim();
    let moment = text.parse::<jiff::Timestamp>().ok().or_else(|| with_separate_offset(text));
    let moment = moment.ok_or_else(|| InvalidValue::new(mistake(text)))?;
    let millis = u64::try_from(moment.as_millisecond());
    millis.map(Timestamp::from_millis).map_err(|_| InvalidValue::new("must not be before 1970"))
}

fn with_separate_offset(text: &str) -> Option<jiff::Timestamp> {
    let (local, offset) = text.rsplit_once(' ')?;
    let offset = match offset.to_ascii_uppercase().as_str() {
        "Z" | "UTC" | "GMT" => "Z",
        _ if offset.starts_with(['+', '-']) => offset,
        _ => return None,
    };
    format!("{local}{offset}").parse().ok()
}

fn mistake(text: &str) -> String {
    // The name of a zone, such as CET, is no offset.
    let without_name = text.trim_end_matches(char::is_alphabetic).trim_end();
    let has_name = text.len() - without_name.len() > " PM".len();
    let local = if has_name { without_name } else { text };
    if Pieces::parse(local).is_ok_and(|pieces| pieces.offset().is_none())
        && let Ok(local) = local.parse::<DateTime>()
    {
        return format!(
            "must have an offset, because its time zone is unknown: write {local}Z for UTC, or for \
             example {local}+01:00"
        );
    }
    let is_date = |date: &&str| date.split('-').flat_map(str::parse::<u16>).count() == 3;
    match text.get(.."2026-01-31".len()).filter(is_date) {
        Some(date) if date.find('-') == Some(4) && date.parse::<Date>().is_err() => {
            format!("must have a date that exists, not {date}")
        }
        Some(_) | None => "must be in RFC 3339 format, for example 2026-01-31T12:00:00Z".to_owned(),
    }
}
