/// A change by an administrator, for the audit log. Stored if the command of the same proposal
/// succeeds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Audit {
    /// Name of the API key that sent the request. Empty if it was sent without one.
    #[prost(string, tag = "1")]
    pub api_key: String,
    /// Number of the node that received the request from the client.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Method, path and query of the request, decoded.
    #[prost(string, tag = "3")]
    pub request: String,
    /// JSON body of the request without payloads of tasks, up to 4 KiB.
    #[prost(string, tag = "4")]
    pub body: String,
    /// IP address of the client, or its network in the case of IPv6.
    #[prost(string, tag = "5")]
    pub address: String,
}

/// Changes nothing. Stores the audit of a change that does not use a command, such as a change of
/// the membership. Proposed before that change.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordChange {}

/// Records that a client has stored a backup.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordBackup {
    /// Real time at which the backup was taken. A time in the future counts as now.
    #[prost(uint64, tag = "1")]
    pub taken_at_ms: u64,
}
