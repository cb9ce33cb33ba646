use crate::command::{ApiKeySettings, Audit};

/// An API key. Expired ones stay until they are deleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ApiKeyRow {
    /// Name of the API key, unique in the cluster.
    #[prost(string, tag = "1")]
    pub api_key: String,
    /// Settings from the last `PutApiKey`.
    #[prost(message, required, tag = "2")]
    pub settings: ApiKeySettings,
}

/// A row of the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditRow {
    /// Number of the row. The first is 1. Rows that were removed leave gaps.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Log index of the entry that made the change.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Replicated time of the entry.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// The change and the API key that made it.
    #[prost(message, required, tag = "4")]
    pub audit: Audit,
}

/// The sessions of the dashboard that have ended early, by their regular ends. There is at most one such row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LogoutsRow {
    /// Ascending replicated times.
    #[prost(uint64, repeated, tag = "1")]
    pub ends_ms: Vec<u64>,
    /// All sessions up to this end have ended too, because the list had no room for one of them.
    #[prost(uint64, tag = "2")]
    pub all_until_ms: u64,
}
