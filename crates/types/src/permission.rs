//! Permissions of API keys.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Invalid, QueueName};

/// A permission that an API key can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Permission {
    /// Enqueue tasks.
    Produce,
    /// Dequeue tasks, settle their leases and register workers.
    Consume,
    /// Change queues and schedules, and cancel, retry or delete their tasks.
    Manage,
    /// Read queues, tasks and schedules.
    Read,
    /// Everything, including the cluster, API keys, the audit log and named limits.
    Admin,
}

impl Permission {
    /// All permissions.
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Consume, Self::Manage, Self::Read, Self::Admin];

    /// Returns the name used in the API and the documentation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Consume => "consume",
            Self::Manage => "manage",
            Self::Read => "read",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}

/// Selects queues: `mail` selects one queue, `billing.*` all queues whose names begin with
/// `billing.`, and `*` every queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct QueuePattern(Box<str>);

impl QueuePattern {
    /// Pattern that selects every queue.
    pub const EVERY_QUEUE: &str = "*";

    /// Wraps a pattern that was parsed before it was stored. Does not check it again.
    #[doc(hidden)]
    pub fn from_stored(pattern: &str) -> Self {
        Self(pattern.into())
    }

    /// Returns the pattern as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns true if `pattern` selects `queue`.
    pub fn selects(pattern: &str, queue: &str) -> bool {
        match pattern.strip_suffix('*') {
            Some(prefix) => queue.starts_with(prefix),
            None => queue == pattern,
        }
    }
}

impl FromStr for QueuePattern {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let name = text.strip_suffix('*').unwrap_or(text);
        if text == Self::EVERY_QUEUE || name.parse::<QueueName>().is_ok() {
            return Ok(Self(text.into()));
        }
        Err(Invalid {
            what: "a queue pattern",
            grammar: "a queue name, the beginning of one followed by *, or *",
        })
    }
}

impl TryFrom<String> for QueuePattern {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse()
    }
}

impl From<QueuePattern> for String {
    fn from(pattern: QueuePattern) -> Self {
        pattern.0.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_one_queue_a_prefix_or_all() {
        for (pattern, selected, others) in [
            ("mail", vec!["mail"], vec!["mail2", "mai", "Mail", "mail*", ""]),
            (
                "billing.*",
                vec!["billing.eu", "billing."],
                vec!["billing", "billings", "a.billing.b"],
            ),
            ("*", vec!["mail", "billing.eu"], vec![]),
        ] {
            assert!(pattern.parse::<QueuePattern>().is_ok(), "{pattern}");
            for queue in selected {
                assert!(QueuePattern::selects(pattern, queue), "{pattern} selects {queue}");
            }
            for queue in others {
                assert!(
                    !QueuePattern::selects(pattern, queue),
                    "{pattern} does not select {queue}"
                );
            }
        }
        assert!(!QueuePattern::selects("", "mail"));
    }

    #[test]
    fn only_the_last_character_can_be_an_asterisk() {
        for invalid in ["", "**", "a*b", "*a", "a**", "a b", "."] {
            assert!(invalid.parse::<QueuePattern>().is_err(), "{invalid}");
        }
    }
}
