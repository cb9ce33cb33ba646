//! API keys, and the log of changes by administrators.

use std::fmt;

use ferry_types::limits::{API_KEY_QUEUES_MAX, API_KEY_SECRETS_MAX};
use ferry_types::{ApiKeyName, LogIndex, NodeId, QueuePattern, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::InvalidField;
use crate::json::{self, OptionalRfc3339, Rfc3339};

/// The body of `POST /v1/logout`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LogoutRequest {
    /// The value of the cookie `ferry_session`.
    pub session: String,
}

/// An API key: the body of `PUT /v1/api-keys/{api_key}`. It replaces all earlier settings.
///
/// A permission is a list of queues. `billing.*` selects all queues whose names begin with
/// `billing.`, and `*` selects every queue.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiKeySettings {
    /// The SHA-256 of each new secret, as 64 hexadecimal digits. Choose secrets of at least 32 random
    /// bytes. Nodes never store them.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(length(max = API_KEY_SECRETS_MAX))]
    pub secret_sha256: Vec<String>,
    /// The number of earlier secrets that stay valid, newest first. An API key has at most two.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(range(max = API_KEY_SECRETS_MAX))]
    pub keep_secrets: u32,
    /// The time from which the API key is rejected. By default, it never expires.
    #[serde(default, with = "OptionalRfc3339")]
    pub expires_at: Option<Timestamp>,
    /// The queues to which it can add tasks.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "Vec<String>", length(max = API_KEY_QUEUES_MAX))]
    pub produce: Vec<QueuePattern>,
    /// The queues whose tasks it can lease and settle.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "Vec<String>", length(max = API_KEY_QUEUES_MAX))]
    pub consume: Vec<QueuePattern>,
    /// The queues that it can change, and whose tasks it can cancel and retry.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "Vec<String>", length(max = API_KEY_QUEUES_MAX))]
    pub manage: Vec<QueuePattern>,
    /// The queues that it can read.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "Vec<String>", length(max = API_KEY_QUEUES_MAX))]
    pub read: Vec<QueuePattern>,
    /// Allows everything, including changes of the cluster and of API keys.
    #[serde(deserialize_with = "json::or_default")]
    pub admin: bool,
    /// Allows taking backups, which contain the data of all queues.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// New credentials for signed requests, which the SQS endpoint accepts. Nodes store their secrets.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = API_KEY_SECRETS_MAX))]
    pub signing_keys: Vec<SigningKey>,
    /// The number of earlier signing keys that stay valid, newest first. By default, as many as
    /// fit: an API key has at most two.
    #[schemars(range(max = API_KEY_SECRETS_MAX))]
    pub keep_signing_keys: Option<u32>,
}

/// Credentials for signed requests. They have the permissions and the expiry of their API key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SigningKey {
    /// The access key id: `FERRY`, followed by 15 capital letters and digits.
    pub id: String,
    /// The secret access key: 32 to 128 visible ASCII characters. No route returns it.
    pub secret: String,
}

impl SigningKey {
    /// The beginning of every id.
    pub const ID_PREFIX: &str = "FERRY";

    /// Creates a key without checking it.
    pub const fn new(id: String, secret: String) -> Self {
        Self { id, secret }
    }

    /// Returns true if a text has the form of an id.
    pub fn is_id(text: &str) -> bool {
        let is_valid = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
        text.len() == 20 && text.starts_with(Self::ID_PREFIX) && text.bytes().all(is_valid)
    }

    fn check(&self) -> Result<(), InvalidField> {
        if !Self::is_id(&self.id) {
            return Err(InvalidField::new("id", "must be FERRY and 15 capital letters or digits"));
        }
        match (32..=128).contains(&self.secret.len())
            && self.secret.bytes().all(|it| it.is_ascii_graphic())
        {
            true => Ok(()),
            false => {
                Err(InvalidField::new("secret", "must have 32 to 128 visible ASCII characters"))
            }
        }
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("SigningKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl ApiKeySettings {
    /// Checks that all fields have allowed values. Returns the digests of the new secrets.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<Vec<[u8; 32]>, InvalidField> {
        let max = API_KEY_SECRETS_MAX;
        InvalidField::check_length("secret_sha256", self.secret_sha256.len(), max, "items")?;
        InvalidField::check_range("keep_secrets", self.keep_secrets, 0..=max as u32)?;
        InvalidField::check_length("signing_keys", self.signing_keys.len(), max, "items")?;
        InvalidField::check_range(
            "keep_signing_keys",
            self.keep_signing_keys.unwrap_or(0),
            0..=max as u32,
        )?;
        for (index, key) in self.signing_keys.iter().enumerate() {
            key.check().map_err(|invalid| invalid.within(format_args!("signing_keys[{index}]")))?;
        }
        for (field, queues) in [
            ("produce", &self.produce),
            ("consume", &self.consume),
            ("manage", &self.manage),
            ("read", &self.read),
        ] {
            InvalidField::check_length(field, queues.len(), API_KEY_QUEUES_MAX, "items")?;
        }
        let digest = |(index, text): (usize, &String)| {
            digest(text).ok_or_else(|| {
                let detail = "must be a SHA-256 of 64 hexadecimal digits";
                InvalidField::new(format!("secret_sha256[{index}]"), detail)
            })
        };
        self.secret_sha256.iter().enumerate().map(digest).collect()
    }
}

fn digest(text: &str) -> Option<[u8; 32]> {
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut digest = [0; 32];
    for (index, byte) in digest.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * index..2 * index + 2], 16).ok()?;
    }
    Some(digest)
}

/// An API key without its secrets.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiKeyDocument {
    /// The name of the API key, as in `/v1/api-keys/{api_key}`.
    pub api_key: ApiKeyName,
    /// The number of valid secrets. 2 means that the previous secret is still valid. To remove it,
    /// repeat the settings of the API key with `keep_secrets: 1` and without `secret_sha256`.
    pub secrets: usize,
    /// The time from which the API key is rejected. Absent if it never expires.
    #[serde(default, with = "OptionalRfc3339")]
    pub expires_at: Option<Timestamp>,
    /// The queues to which it can add tasks.
    #[schemars(with = "Vec<String>")]
    pub produce: Vec<QueuePattern>,
    /// The queues whose tasks it can lease and settle.
    #[schemars(with = "Vec<String>")]
    pub consume: Vec<QueuePattern>,
    /// The queues that it can change, and whose tasks it can cancel and retry.
    #[schemars(with = "Vec<String>")]
    pub manage: Vec<QueuePattern>,
    /// The queues that it can read.
    #[schemars(with = "Vec<String>")]
    pub read: Vec<QueuePattern>,
    /// True if it can do everything.
    pub admin: bool,
    /// True if it can take backups. Absent if false; `admin` allows that too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// The ids of its signing keys, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signing_key_ids: Vec<String>,
}

/// A page of API keys, sorted by name.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiKeyList {
    /// The API keys on this page.
    pub api_keys: Vec<ApiKeyDocument>,
    /// The token of the next page. Absent on the last page.
    pub next_page_token: Option<String>,
}

/// A change by an administrator.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditDocument {
    /// The log index of the change.
    pub index: LogIndex,
    /// The time of the change.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The API key that made the change. Absent if the request had none.
    pub api_key: Option<String>,
    /// The IP address of the client or its proxy. For IPv6, the network of 64 bits.
    pub address: Option<String>,
    /// The node to which the client sent the request.
    pub node: NodeId,
    /// The method, the path and the query of the request.
    pub request: String,
    /// The JSON body of the request, without payloads and secrets. Truncated after 4 KiB. For a
    /// transaction, only the cancelled tasks.
    pub body: Option<String>,
}

/// A page of the audit log, newest changes first.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditList {
    /// The changes on this page.
    pub changes: Vec<AuditDocument>,
    /// The token of the next page. Absent on the last page.
    pub next_page_token: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_key_has_at_most_two_secrets() {
        let check = |secrets: &[&str], keep_secrets| {
            let secret_sha256 = secrets.iter().map(|text| (*text).to_owned()).collect();
            ApiKeySettings { secret_sha256, keep_secrets, ..ApiKeySettings::default() }.check()
        };
        let digest = "0aFF".repeat(16);
        assert_eq!(check(&[&digest], 0).map(|all| all[0][..2].to_vec()), Ok(vec![0x0a, 0xff]));
        assert!(check(&[&digest], 1).is_ok() && check(&[], 2).is_ok());
        assert!(check(&[], 3).is_err() && check(&[digest.as_str(); 3], 0).is_err());
        for invalid in ["", "ab", &"+1".repeat(32), &"\u{e4}".repeat(32)] {
            assert!(check(&[invalid], 0).is_err(), "{invalid}");
        }
    }
}
