//! The permissions of the caller.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The permissions of the API key that asks, as patterns of queues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Permissions {
    /// True if it may do everything. The lists then do not matter.
    pub admin: bool,
    /// The queues to which it can add tasks.
    pub produce: Vec<String>,
    /// The queues whose tasks it can lease and settle.
    pub consume: Vec<String>,
    /// The queues that it can change, and whose tasks it can cancel and retry.
    pub manage: Vec<String>,
    /// The queues that it can read.
    pub read: Vec<String>,
}
