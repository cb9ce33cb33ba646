use std::fmt;

use bytes::Bytes;

/// Creates an API key or replaces its settings, including its secrets.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutApiKey {
    /// Name of the API key, unique in the cluster. It is not secret.
    #[prost(string, tag = "1")]
    pub api_key: String,
    /// The complete new settings. They replace all old ones.
    #[prost(message, required, tag = "2")]
    pub settings: ApiKeySettings,
}

/// Secrets and permissions of an API key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ApiKeySettings {
    /// SHA-256 of each secret, 32 bytes. Up to two, so that one can be replaced while the other
    /// works. Clients create the secrets and never send them with a command.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub secret_digests: Vec<Bytes>,
    /// Time from which the API key is rejected. It never expires if this is not set.
    #[prost(uint64, optional, tag = "2")]
    pub expires_at_ms: Option<u64>,
    /// Queues to which it may add tasks. Like the other lists, it contains patterns: a name, the
    /// beginning of names followed by `*`, or `*` for every queue.
    #[prost(string, repeated, tag = "3")]
    pub produce: Vec<String>,
    /// Queues whose tasks it may lease and settle.
    #[prost(string, repeated, tag = "4")]
    pub consume: Vec<String>,
    /// Queues that it may change, and whose tasks it may cancel, retry or delete.
    #[prost(string, repeated, tag = "5")]
    pub manage: Vec<String>,
    /// Queues that it may read.
    #[prost(string, repeated, tag = "6")]
    pub read: Vec<String>,
    /// True to allow everything, including changes of the cluster and of API keys.
    #[prost(bool, tag = "7")]
    pub admin: bool,
    /// Up to two keys for signed requests, newest first.
    #[prost(message, repeated, tag = "8")]
    pub signing_keys: Vec<SigningKey>,
    /// True to allow taking backups.
    #[prost(bool, tag = "9")]
    pub backup: bool,
}

/// A secret that nodes store as it is, because they need it to verify signatures.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct SigningKey {
    /// Id that signed requests name, unique in the cluster. It is shorter than a digest.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The secret.
    #[prost(string, tag = "2")]
    pub secret: String,
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("SigningKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Deletes an API key. Its secrets are rejected from this entry on.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteApiKey {
    /// Name of an existing API key. Otherwise the command is rejected.
    #[prost(string, tag = "1")]
    pub api_key: String,
}

/// Ends a session of the dashboard before its time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LogOut {
    /// The replicated time at which the session would end, which identifies it.
    #[prost(uint64, tag = "1")]
    pub end_ms: u64,
}
