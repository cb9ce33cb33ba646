//! Opens the values of responses, and removes the prefix from their names.

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ferry_api::Envelope;
use serde_json::value::RawValue;
use serde_json::{from_str, json};

use super::parts::{self, Kind, envelope_text};
use super::{Codec, Key, Opening, on_thread, store};
use crate::{Client, Error};

/// A value, and the key that has sealed it.
type Opened = (Box<RawValue>, Option<Arc<Key>>);

impl Client {
    /// Returns `None` if a response stays as it is. Only `Whole` and `Outcome` wait or fail.
    pub(crate) async fn decode(&self, body: &[u8]) -> Result<Option<String>, Error> {
        let has_envelope = || memchr::memmem::find(body, Envelope::FIELD.as_bytes()).is_some();
        if self.passes_envelopes() || self.codec.prefix().is_empty() && !has_envelope() {
            return Ok(None);
        }
        // The reader of the response reports invalid JSON.
        let Ok(json) = str::from_utf8(body) else { return Ok(None) };
        let Ok(parts) = parts::find(json) else { return Ok(None) };
        let mut edits = Vec::new();
        for (kind, range) in parts {
            let is_needed = match (self.opening, kind) {
                (Opening::Worker, Kind::Payload) => continue,
                // The readable line of an error says enough, but a replay needs its messages.
                (_, Kind::Error | Kind::StepError | Kind::Log) => false,
                (Opening::Outcome, _) => kind != Kind::Payload,
                _ => self.opening == Opening::Whole,
            };
            match Box::pin(self.codec.decoded(kind, &json[range.clone()], is_needed)).await {
                Ok(new) => edits.extend(new.map(|new| (range, new))),
                Err(error) if is_needed => return Err(error),
                Err(_) => {}
            }
        }
        Ok(Some(parts::replace(json, edits)))
    }

    /// Opens the payload of a worker's task. Returns `None` if it stays as it is.
    pub(crate) async fn decode_payload(&self, payload: &RawValue) -> Result<Option<Opened>, Error> {
        let text = envelope_text(payload.get()).filter(|_| !self.passes_envelopes());
        let Some(text) = text else { return Ok(None) };
        Box::pin(self.codec.open_value(&text, true)).await.map(Some)
    }
}

impl Codec {
    async fn decoded(
        &self,
        kind: Kind,
        json: &str,
        may_fetch: bool,
    ) -> Result<Option<String>, Error> {
        Ok(match kind {
            Kind::Name => json[1..].strip_prefix(self.prefix()).map(|rest| format!("\"{rest}")),
            Kind::Payload | Kind::Result | Kind::Value | Kind::Report => {
                match envelope_text(json) {
                    Some(text) => {
                        Some(Box::<str>::from(self.open_value(&text, may_fetch).await?.0).into())
                    }
                    None => None,
                }
            }
            Kind::Error | Kind::StepError | Kind::Message => {
                let text: String = from_str(json).unwrap_or_default();
                let last = text.rsplit_once('\n').filter(|_| kind != Kind::Message);
                self.open_line(last.map_or(&text, |it| it.1))?.map(|it| json!(it).to_string())
            }
            // `ferry push` can add lines to a sealed log.
            Kind::Log => {
                let mut lines = Vec::new();
                for line in from_str::<Vec<String>>(json).unwrap_or_default() {
                    match self.open_line(&line)? {
                        Some(text) => lines.extend(text.split('\n').map(String::from)),
                        None => lines.push(line),
                    }
                }
                Some(json!(lines).to_string())
            }
            Kind::PayloadJson | Kind::PayloadBase64 => None,
        })
    }

    pub(super) async fn open_value(&self, text: &str, may_fetch: bool) -> Result<Opened, Error> {
        let (form, rest) = text.split_once('.').unwrap_or((text, ""));
        let (id, data) = rest.split_once('.').unwrap_or((rest, ""));
        let (content, key) = match form {
            "raw1" => (rest.into(), None),
            "siv1" => (self.unseal(id, data)?, Some(self.key(id)?.clone())),
            "ref1" if may_fetch => {
                let key = if id == "plain" { None } else { Some(self.key(id)?.clone()) };
                (self.fetch(data.split('.').next().unwrap_or_default(), key.clone()).await?, key)
            }
            _ => {
                let reason = format!("it has the form {form:.8}; upgrade this program");
                return Err(Error::unavailable(reason));
            }
        };
        let json = String::from_utf8(content).ok().and_then(|it| RawValue::from_string(it).ok());
        Ok((json.ok_or_else(|| Error::damaged("it is not JSON"))?, key))
    }

    fn open_line(&self, line: &str) -> Result<Option<String>, Error> {
        let sealed = line.strip_prefix(Envelope::FIELD).and_then(|it| it.strip_prefix(" siv1."));
        let Some((id, data)) = sealed.and_then(|it| it.split_once('.')) else { return Ok(None) };
        // Other libraries may cut a text inside a character.
        Ok(Some(self.unseal(id, data)?.utf8_chunks().map(|it| it.valid()).collect()))
    }

    fn unseal(&self, id: &str, data: &str) -> Result<Vec<u8>, Error> {
        self.key(id)?.open(&BASE64_URL_SAFE_NO_PAD.decode(data).unwrap_or_default())
    }

    fn key(&self, id: &str) -> Result<&Arc<Key>, Error> {
        self.keys().iter().flatten().find(|key| key.id == id).ok_or_else(|| {
            Error::unavailable(format!(
                "it needs the key {id:.8}; add it to FERRY_SEALING_KEYS_FILE"
            ))
        })
    }

    async fn fetch(&self, name: &str, key: Option<Arc<Key>>) -> Result<Vec<u8>, Error> {
        // A store may use the name as a path.
        if name.len() != 64 || !name.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(Error::damaged("its name in the store is invalid"));
        }
        let no_store = || Error::unavailable("it is in a store, and this program has none");
        let found = self.store.as_ref().ok_or_else(no_store)?.download(name).await;
        let data = found
            .map_err(|error| {
                Error::unavailable(format!("the store has not returned {name}: {error}"))
            })?
            .ok_or_else(|| Error::damaged(format!("{name} is missing from the store")))?;
        let name = name.to_owned();
        on_thread(move || match key {
            _ if store::name_of(&data) != name => {
                Err(Error::damaged(format!("{name} has other bytes in the store")))
            }
            Some(key) => key.open(&data),
            None => Ok(data),
        })
        .await
    }
}
