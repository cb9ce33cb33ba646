use super::{InvalidValue, in_whole_units, split_number};

/// Sorted by size, largest first.
const UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1_000),
    ("B", 1),
];

/// Parses a size such as `10MB`, `1.5 GiB` or `4096`, and returns it in bytes. With a unit, drops a
/// fraction of a byte.
///
/// # Errors
/// The text has an unknown or ambiguous unit, is too large, or is no size at all.
pub fn parse_size(text: &str) -> Result<u64, InvalidValue> {
    let text = text.trim();
    let invalid = || InvalidValue::new("must be a size, such as 4096, 10MB or 1.5GiB");
    let (number, unit) = split_number(text.strip_prefix('+').unwrap_or(text));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if number.parse::<f64>().is_err() {
        return Err(invalid());
    }
    let unit = unit.to_ascii_uppercase();
    let size = match unit.as_str() {
        "" | "BYTE" | "BYTES" => 1,
        "K" | "M" | "G" | "T" => {
            return Err(InvalidValue::new(format!(
                "must have a full unit: {number}{unit}B for powers of 1000, or {number}{unit}iB \
                 for powers of 1024"
            )));
        }
        _ => UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&unit)).ok_or_else(invalid)?.1,
    };
    if size == 1 && !fraction.is_empty() {
        return Err(InvalidValue::new(
            "must be a whole number of bytes, or have a unit such as MB",
        ));
    }
    // Integers, because 4.35 * 1000 is below 4350 in floating point.
    let digits = fraction.bytes().rev().map(|digit| u64::from(digit - b'0'));
    let part = digits.fold(0, |part, digit| (part + digit * size) / 10);
    let whole = if whole.is_empty() { Some(0) } else { whole.parse::<u64>().ok() };
    let bytes = whole.and_then(|whole| whole.checked_mul(size)?.checked_add(part));
    bytes.ok_or_else(|| InvalidValue::new("is too large for a size"))
}

/// Formats bytes so that [`parse_size`] returns the same number.
pub fn format_size(bytes: u64) -> String {
    in_whole_units(bytes, &UNITS).unwrap_or_else(|| "0B".to_owned())
}
