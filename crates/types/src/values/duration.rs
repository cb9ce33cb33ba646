use jiff::{SignedDuration, Span, SpanRelativeTo};

use super::{InvalidValue, in_whole_units, split_number};

const UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Parses a duration such as `2d`, `1.5h` or `1 hour 30 min`, and returns it in milliseconds. A day
/// has 24 hours.
///
/// # Errors
/// The text has no unit, has months or years, is negative, or is no duration at all.
pub fn parse_duration(text: &str) -> Result<u64, InvalidValue> {
    let text = text.trim();
    // Zero is the same in every unit.
    if text == "0" {
        return Ok(0);
    }
    let lower = text.to_ascii_lowercase();
    let mut units = text.split(|character: char| !character.is_ascii_alphabetic());
    // ISO 8601, as in `PT5M`, separates months from minutes with the `T`.
    if !lower.contains('p') && units.any(|unit| unit == "M") {
        return Err(InvalidValue::new("must have m or min for minutes, because M can mean months"));
    }
    let duration = whole(&lower).or_else(|| fraction(&lower));
    let duration = duration.ok_or_else(|| InvalidValue::new(mistake(&lower)))?;
    u64::try_from(duration.as_millis()).map_err(|_| {
        InvalidValue::new(if duration.is_negative() { "must not be negative" } else { TOO_LONG })
    })
}

/// Formats milliseconds so that [`parse_duration`] returns the same number.
pub fn format_duration(millis: u64) -> String {
    in_whole_units(millis, &UNITS).unwrap_or_else(|| "0s".to_owned())
}

const TOO_LONG: &str = "is too long for a duration";

fn whole(text: &str) -> Option<SignedDuration> {
    let with_days =
        || text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok();
    text.parse().ok().or_else(with_days)
}

/// Parses one number with its unit. `jiff` allows no fractions of days and weeks, and no `.5h`.
fn fraction(text: &str) -> Option<SignedDuration> {
    let (number, unit) = number_and_unit(text)?;
    let millis = (number * unit.as_millis_f64()).round();
    SignedDuration::try_from_secs_f64(millis / 1_000.0).ok()?.round(jiff::Unit::Millisecond).ok()
}

fn number_and_unit(text: &str) -> Option<(f64, SignedDuration)> {
    let (number, unit) = split_number(text);
    let unit = Some(unit).filter(|unit| unit.chars().all(char::is_alphabetic))?;
    Some((number.parse().ok()?, whole(&format!("1{unit}"))?))
}

fn mistake(text: &str) -> String {
    let (number, unit) = split_number(text);
    let span = text.parse::<Span>().or_else(|_| format!("1{unit}").parse());
    if unit.is_empty() && number.parse::<f64>().is_ok() {
        format!("must have a unit, as in {number}s, {number}m or {number}h")
    } else if span.is_ok_and(|span| span.get_months() != 0 || span.get_years() != 0) {
        "must not have months or years, because their lengths vary; use days, as in 30d".to_owned()
    } else if number_and_unit(text).is_some() {
        TOO_LONG.to_owned()
    } else {
        "must be a duration, such as 30s, 5m, 1h30m or 7d".to_owned()
    }
}
