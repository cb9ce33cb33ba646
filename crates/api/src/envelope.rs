//! Envelopes, which stand for sealed and stored values. Nodes can describe them, but not open them.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;

/// Bytes that sealing adds: a nonce and a tag.
const SEAL_BYTES: usize = 12 + 16;

/// The readable facts about a sealed or stored value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The id of the key; `None` for a stored value that is not sealed.
    pub key: Option<String>,
    /// True if the store of the application has the value.
    pub is_stored: bool,
    /// The size of the opened value.
    pub bytes: usize,
}

impl Envelope {
    /// The only field of an envelope. With a space, it also begins the line that has a sealed text.
    pub const FIELD: &str = "$ferry:value";

    /// Returns the text of a JSON value that has the shape of an envelope.
    pub fn text_of(json: &[u8]) -> Option<Cow<'_, str>> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Shape<'a> {
            #[serde(borrow, rename = "$ferry:value")]
            text: Cow<'a, str>,
        }
        let shape = (json.first() == Some(&b'{')).then(|| serde_json::from_slice::<Shape>(json));
        Some(shape?.ok()?.text)
    }

    /// Returns `None` for a plain value.
    pub fn of_json(json: &[u8]) -> Option<Self> {
        Self::parse(&Self::text_of(json)?)
    }

    /// Returns `None` unless this is the last line of a sealed error, or a sealed log.
    pub fn of_line(line: &str) -> Option<Self> {
        Self::parse(line.strip_prefix(Self::FIELD)?.strip_prefix(' ')?)
    }

    /// Returns the size of a JSON value before any sealing.
    pub fn opened_bytes(json: &str) -> usize {
        Self::of_json(json.as_bytes()).filter(|it| !it.is_stored).map_or(json.len(), |it| it.bytes)
    }

    fn parse(text: &str) -> Option<Self> {
        let (form, rest) = text.split_once('.')?;
        let (id, data) = rest.split_once('.')?;
        let is_key = id.len() == 8 && id.bytes().all(|it| it.is_ascii_hexdigit());
        let (is_stored, bytes) = match form {
            "siv1" if is_key => (false, (data.len() * 3 / 4).checked_sub(SEAL_BYTES)?),
            "ref1" if is_key || id == "plain" => (true, data.split_once('.')?.1.parse().ok()?),
            _ => return None,
        };
        Some(Self { key: is_key.then(|| id.into()), is_stored, bytes })
    }
}

impl fmt::Display for Envelope {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key.as_ref().map(|id| format!(", sealed with the key {id}"));
        let place = if self.is_stored { ", in the store of the application" } else { "" };
        write!(out, "({} bytes{}{place})", self.bytes, key.unwrap_or_default())
    }
}
