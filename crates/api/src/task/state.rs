use std::str::FromStr;

use ferry_types::Invalid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

/// The stage of a task between its enqueue and its deletion.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    Display,
    IntoStaticStr,
    strum::VariantNames,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(extend("x-fallback" = TaskState::Blocked))]
pub enum TaskState {
    /// Waits for its `run_at`, or for the end of its `delay_ms`.
    Scheduled,
    /// Waits for the tasks that it depends on.
    Blocked,
    /// Waits for a worker.
    Ready,
    /// Leased to a worker, which runs it.
    Leased,
    /// Waits for its next attempt after a failure.
    Retrying,
    /// Completed by a worker. The queue setting `result_retention_ms` limits the time for which it
    /// is kept.
    Succeeded,
    /// Out of attempts, or given up by its worker. An operator can retry it.
    Dead,
    /// Cancelled by a client, or because a task that it depends on failed.
    Cancelled,
    /// Its time to live (`ttl_ms`) ended, and it was not leased.
    Expired,
}

impl TaskState {
    /// Every state, in the order of a task's life.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// The allowed values, as listed in error messages.
    pub const GRAMMAR: &str =
        "scheduled, blocked, ready, leased, retrying, succeeded, dead, cancelled or expired";

    /// The state as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        <Self as strum::VariantNames>::VARIANTS[self as usize]
    }

    /// Returns true if the task has ended. An operator can still retry a dead task.
    pub const fn is_finished(self) -> bool {
        match self {
            Self::Succeeded | Self::Dead | Self::Cancelled | Self::Expired => true,
            Self::Scheduled | Self::Blocked | Self::Ready | Self::Leased | Self::Retrying => false,
        }
    }
}

impl FromStr for TaskState {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let invalid = Invalid { what: "a task's state", grammar: Self::GRAMMAR };
        Self::ALL.iter().copied().find(|state| state.as_str() == text).ok_or(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_have_one_spelling() {
        for &state in TaskState::ALL {
            assert_eq!(state.as_str().parse(), Ok(state));
            assert!(TaskState::GRAMMAR.contains(state.as_str()), "{state}");
            let json = serde_json::to_string(&state).expect("a state has a JSON form");
            assert_eq!(json, format!("\"{state}\""));
        }
        assert!("Ready".parse::<TaskState>().is_err());
    }
}
