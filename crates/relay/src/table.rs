use std::fmt;
use std::str::FromStr;

/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;

/// The name of an outbox table, which may include its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table(String);

impl Table {
    /// Returns the statements that create the table. They are a stored format.
    pub fn schema(&self) -> String {
        include_str!("schema.sql").replace(&Self::default().0, &self.sql())
    }

    pub(crate) fn sql(&self) -> String {
        match *self == Self::default() {
            true => self.0.clone(),
            false => format!("\"{}\"", self.0.replace('.', "\".\"")),
        }
    }
}

impl Default for Table {
    fn default() -> Self {
        Self("ferry_outbox".into())
    }
}

impl FromStr for Table {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let is_valid = |part: &str| {
            part.len() <= NAME_BYTES_MAX
                && part.starts_with(|first: char| !first.is_ascii_digit())
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        match name.splitn(2, '.').all(is_valid) {
            true => Ok(Self(name.into())),
            false => Err(format!(
                "must be TABLE or SCHEMA.TABLE, each of up to {NAME_BYTES_MAX} letters, digits and \
                 underscores, and not begin with a digit"
            )),
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}
