//! Values as people type them, for the command line, the dashboard and the API.
//! `docs/reference/values.md` lists the spellings.

mod duration;
mod frequency;
mod labels;
mod size;
mod time;

pub use duration::{format_duration, parse_duration};
pub use frequency::Frequency;
pub use labels::{format_labels, parse_labels};
pub use size::{format_size, parse_size};
pub use time::parse_time;

/// The reason why a text is not a valid value. It continues a sentence that begins with the name
/// of the value, as in "must not be negative".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidValue(String);

impl InvalidValue {
    fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl From<InvalidValue> for String {
    fn from(invalid: InvalidValue) -> Self {
        invalid.0
    }
}

/// Splits a text into its leading digits and dots, and the rest.
fn split_number(text: &str) -> (&str, &str) {
    let end = text.find(|character: char| !character.is_ascii_digit() && character != '.');
    let (number, rest) = text.split_at(end.unwrap_or(text.len()));
    (number, rest.trim_start())
}

/// Formats an amount in the first unit that divides it.
fn in_whole_units(amount: u64, units: &[(&str, u64)]) -> Option<String> {
    let (name, size) = units.iter().find(|(_, size)| amount > 0 && amount.is_multiple_of(*size))?;
    Some(format!("{}{name}", amount / size))
}

#[cfg(test)]
mod tests;
