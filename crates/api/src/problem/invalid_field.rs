use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A field whose value is not allowed. Such a request is rejected before it reaches the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {detail}")]
pub struct InvalidField {
    /// The field's path, for example `priority` or `tasks[3].priority`.
    pub field: String,
    /// The rest of a sentence that begins with the field, for example "must not be empty".
    pub detail: String,
    /// The position of the first invalid character in a string, counted from 1.
    pub position: Option<u32>,
}

impl InvalidField {
    /// Creates the error for a value that is not allowed. `detail` continues a sentence that begins
    /// with the name of the field.
    pub fn new(field: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { field: field.into(), detail: detail.into(), position: None }
    }

    /// Prepends the path of the enclosing object to the path of the field.
    pub fn within(self, outer: impl Display) -> Self {
        Self { field: format!("{outer}.{}", self.field), ..self }
    }

    /// Sets the position of the first invalid character, counted from 1.
    #[must_use]
    pub fn at(self, position: usize) -> Self {
        Self { position: u32::try_from(position).ok(), ..self }
    }

    /// Checks that an integer is in `range`.
    pub(crate) fn check_range<T: PartialOrd + Display>(
        field: &str,
        value: T,
        range: RangeInclusive<T>,
    ) -> Result<(), Self> {
        Self::check_between(field, "an integer", value, &range)
    }

    /// Checks that a number is in `range`.
    pub(crate) fn check_number(
        field: &str,
        value: f64,
        range: RangeInclusive<f64>,
    ) -> Result<(), Self> {
        Self::check_between(field, "a number", value, &range)
    }

    fn check_between<T: PartialOrd + Display>(
        field: &str,
        kind: &str,
        value: T,
        range: &RangeInclusive<T>,
    ) -> Result<(), Self> {
        if range.contains(&value) {
            return Ok(());
        }
        let (min, max) = (range.start(), range.end());
        Err(Self::new(field, format!("must be {kind} from {min} to {max}, not {value}")))
    }

    /// Checks that a duration in milliseconds is from `min` to `max`.
    pub(crate) fn check_millis(
        field: &str,
        value: u64,
        min: u64,
        max: Duration,
    ) -> Result<(), Self> {
        Self::check_range(field, value, min..=millis(max))
    }

    /// Checks that a string or a list has at most `max` of `unit`, for example bytes.
    pub(crate) fn check_length(
        field: &str,
        length: usize,
        max: usize,
        unit: &str,
    ) -> Result<(), Self> {
        if length <= max {
            return Ok(());
        }
        Err(Self::new(field, format!("must have at most {max} {unit}, not {length}")))
    }

    /// Checks that a list has at least one item and at most `max`.
    pub(crate) fn check_items(field: &str, length: usize, max: usize) -> Result<(), Self> {
        if (1..=max).contains(&length) {
            return Ok(());
        }
        Err(Self::new(field, format!("must have 1 to {max} items, not {length}")))
    }

    /// Checks that a string has 1 to `bytes_max` bytes.
    pub(crate) fn check_text(field: &str, text: &str, bytes_max: usize) -> Result<(), Self> {
        if text.is_empty() {
            return Err(Self::new(field, "must not be empty"));
        }
        Self::check_length(field, text.len(), bytes_max, "bytes")
    }
}

/// Converts a limit to milliseconds.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("limits are far below 2^64 milliseconds")
}
