//! Changes requests. Their nonces follow from the idempotency key, so a repetition has the same bytes.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ferry_api::{Code, Envelope, Problem, routes};
use ferry_types::limits::BODY_BYTES_MAX;
use ring::digest::{SHA256, digest};
use serde_json::value::RawValue;
use serde_json::{Map, Value, from_str, json};

use super::parts::{self, Kind, Part, envelope_text};
use super::{Codec, INLINE_BYTES_MAX, Key, Opening, on_thread, store};
use crate::call::Call;
use crate::worker::bounded_millis;
use crate::{Client, Error, client, outbox};

const STORED_BYTES_MAX: usize = 256 << 20;
// The sizes of texts whose envelopes the nodes keep whole.
const ERROR_BYTES_MAX: usize = 2_900;
const STEP_ERROR_BYTES_MAX: usize = 240;
const LOG_BYTES_MAX: usize = 6_000;
/// About the size of an empty envelope.
const ENVELOPE_BYTES: usize = 80;
const STORE_PAUSE: Duration = Duration::from_secs(2);
const NAMED_PATHS: [&str; 4] =
    ["/v1/queues/", "/v1/schedules/", "/v1/workers/", "/v1/applications/"];

/// The changes that a body still needs. A combined write gets its key only when it is sent.
#[derive(Clone, Debug)]
pub(crate) struct Encoding {
    pub(crate) codec: Arc<Codec>,
    parts: Vec<Part>,
    may_store: bool,
}

/// The changed body, and the names and bytes that the store must have first.
type Encoded = (Box<RawValue>, Vec<(String, Vec<u8>)>);

impl Client {
    /// Changes a call, or gives it the encoding for its attempts.
    pub(crate) async fn encode(&self, call: &mut Call) -> Result<(), Error> {
        let (codec, body) = (&self.codec, call.body.as_deref().map_or("", RawValue::get));
        let is_plain =
            codec.keys().is_empty() && codec.store.is_none() && codec.prefix().is_empty();
        if self.passes_envelopes() || is_plain && !body.contains(Envelope::FIELD) {
            return Ok(());
        }
        Box::pin(self.change(call)).await
    }

    /// Returns the envelope for the result of a worker, unless its settlement can do without the store.
    pub(crate) async fn encode_result(
        &self,
        result: &RawValue,
    ) -> Result<Option<Box<RawValue>>, Error> {
        let is_due = self.codec.stores(result) || envelope_text(result.get()).is_some();
        if self.passes_envelopes() || !is_due {
            return Ok(None);
        }
        let parts = vec![(Kind::Result, 0..result.get().len())];
        let encoding = Encoding { codec: self.codec.clone(), parts, may_store: true };
        Box::pin(encoding.run(result.to_owned(), self.shared.keys.fresh().to_string(), true))
            .await
            .map(Some)
    }

    async fn change(&self, call: &mut Call) -> Result<(), Error> {
        prefix_target(call, self.codec.prefix());
        let done = Encoding { codec: self.codec.clone(), parts: Vec::new(), may_store: false };
        call.encoding = Some(done.clone());
        let Some(body) = call.body.take() else { return Ok(()) };
        if call.path.starts_with(&routes::PUT_APPLICATION.path_with("")) {
            call.body = Some(declaration(&self.codec, &body)?);
            return Ok(());
        }
        let mut encoding = Encoding::of(&self.codec, &body)?;
        encoding.may_store = !call.path.starts_with(&routes::PUT_SCHEDULE.path_with(""));
        encoding.parts.retain(|(kind, range)| {
            (self.opening, *kind) != (Opening::Worker, Kind::Result)
                || envelope_text(&body.get()[range.clone()]).is_none()
        });
        if call.is_combinable && encoding.bytes(&body) <= outbox::WRITE_BYTES_MAX {
            (call.body, call.encoding) = (Some(body), Some(encoding));
        } else {
            let seed = call.key(&self.shared).map(ToString::to_string).unwrap_or_default();
            let is_step = call.path.ends_with("/extend") || call.path.ends_with("/children");
            call.body = Some(encoding.run(body, seed, is_step).await?);
        }
        Ok(())
    }
}

impl Encoding {
    fn of(codec: &Arc<Codec>, body: &RawValue) -> Result<Self, Error> {
        let parts = parts::find(body.get())
            .map_err(|error| Error::Invalid(format!("the request is invalid: {error}")))?;
        if codec.sealing_key().is_some() && parts.iter().any(|it| it.0 == Kind::PayloadBase64) {
            return Err(Error::Invalid("bytes cannot be sealed: encode them as text".into()));
        }
        Ok(Self { codec: codec.clone(), parts, may_store: false })
    }

    /// Estimates the size of the changed body.
    pub(crate) fn bytes(&self, body: &RawValue) -> usize {
        body.get().len() * 4 / 3 + self.parts.len() * ENVELOPE_BYTES
    }

    /// Returns the changed body of a small request, or `None` if it stays.
    pub(crate) fn of_attempt(&self, body: &RawValue, key: &str) -> Option<Box<RawValue>> {
        (!self.parts.is_empty()).then(|| self.apply(body.get(), key).0)
    }

    /// Changes a body, and stores its large values. Those of finished work `wait` for the store.
    async fn run(
        self,
        body: Box<RawValue>,
        seed: String,
        wait: bool,
    ) -> Result<Box<RawValue>, Error> {
        let largest = self.parts.iter().map(|it| it.1.len()).max().unwrap_or(0);
        let Some(store) = self.codec.store.clone().filter(|_| largest > INLINE_BYTES_MAX) else {
            return within_limit(self.apply(body.get(), &seed).0);
        };
        check_size("a value", largest, STORED_BYTES_MAX)?;
        let (body, uploads) = on_thread(move || self.apply(body.get(), &seed)).await;
        let body = within_limit(body)?;
        for (name, data) in uploads {
            while let Err(error) = store.upload(&name, data.clone()).await {
                if !wait {
                    return Err(Error::unavailable(format!("the store has not taken it: {error}")));
                }
                tracing::warn!("the store has not taken a value, so its job waits: {error}");
                tokio::time::sleep(STORE_PAUSE).await;
            }
        }
        Ok(body)
    }

    fn apply(&self, body: &str, seed: &str) -> Encoded {
        let (mut edits, mut uploads) = (Vec::new(), Vec::new());
        let (key, mut nonces) = (self.codec.sealing_key(), nonces(seed));
        for (kind, range) in &self.parts {
            let old = &body[range.clone()];
            let text = || from_str::<String>(old).unwrap_or_else(|_| old.into());
            let mut value = |json: &str, may_store| {
                let may_store = may_store && self.may_store && self.codec.store.is_some();
                envelope(key, nonces(), json, may_store.then_some(&mut uploads))
            };
            let new = match kind {
                Kind::Name => Some(format!("\"{}{}", self.codec.prefix(), &old[1..])),
                Kind::Payload | Kind::Result | Kind::Value => value(old, true),
                Kind::Report => value(old, false),
                Kind::PayloadJson => value(&text(), true).map(|it| json!(it).to_string()),
                Kind::PayloadBase64 => None,
                Kind::Log => key.map(|key| {
                    let log =
                        from_str(old).map_or_else(|_| text(), |it: Vec<String>| it.join("\n"));
                    let start = log.ceil_char_boundary(log.len().saturating_sub(LOG_BYTES_MAX));
                    json!([line(key, nonces(), &log[start..])]).to_string()
                }),
                // It stays whole, because a replay must see the message that the first pass has seen.
                Kind::Message => key.map(|key| json!(line(key, nonces(), &text())).to_string()),
                Kind::Error | Kind::StepError => key.map(|key| {
                    let max =
                        if *kind == Kind::Error { ERROR_BYTES_MAX } else { STEP_ERROR_BYTES_MAX };
                    let error = text();
                    let line = line(key, nonces(), &error[..error.floor_char_boundary(max)]);
                    json!(format!("error (sealed)\n{line}")).to_string()
                }),
            };
            edits.extend(new.map(|new| (range.clone(), new)));
        }
        let changed = RawValue::from_string(parts::replace(body, edits));
        (changed.expect("JSON has replaced JSON"), uploads)
    }
}

/// Returns a function for the next nonce. The cipher stays safe if a seed is used again.
pub(super) fn nonces(seed: &str) -> impl FnMut() -> [u8; 12] + use<> {
    let hash = digest(&SHA256, seed.as_bytes());
    let mut next = hash.as_ref()[..12].iter().fold(0, |all, it| (all << 8) | u128::from(*it));
    move || {
        let bytes = next.to_be_bytes();
        next += 1;
        *bytes.last_chunk().expect("the number has 16 bytes")
    }
}

/// Returns `None` if a value needs no envelope.
pub(super) fn envelope(
    key: Option<&Key>,
    nonce: [u8; 12],
    json: &str,
    uploads: Option<&mut Vec<(String, Vec<u8>)>>,
) -> Option<String> {
    let text = if let Some(uploads) = uploads.filter(|_| json.len() > INLINE_BYTES_MAX) {
        let data = key.map_or_else(|| json.into(), |key| key.seal(nonce, json.as_bytes()));
        let name = store::name_of(&data);
        let text = format!("ref1.{}.{name}.{}", key.map_or("plain", |key| &key.id), json.len());
        uploads.push((name, data));
        text
    } else if let Some(key) = key {
        sealed(key, nonce, json)
    } else {
        envelope_text(json).map(|_| format!("raw1.{json}"))?
    };
    Some(format!(r#"{{"{}":{}}}"#, Envelope::FIELD, Value::String(text)))
}

fn line(key: &Key, nonce: [u8; 12], text: &str) -> String {
    format!("{} {}", Envelope::FIELD, sealed(key, nonce, text))
}

fn sealed(key: &Key, nonce: [u8; 12], text: &str) -> String {
    format!("siv1.{}.{}", key.id, BASE64_URL_SAFE_NO_PAD.encode(key.seal(nonce, text.as_bytes())))
}

fn prefix_target(call: &mut Call, prefix: &str) {
    if let Some(start) = NAMED_PATHS.iter().find(|it| call.path.starts_with(**it)) {
        call.path.insert_str(start.len(), prefix);
    }
    for (name, value) in &mut call.query {
        // In a write, `after` lists idempotency keys.
        if name == "queue" || name == "worker" || name == "after" && call.body.is_some() {
            *value = prefix.to_owned() + &value.replace(',', &format!(",{prefix}"));
        }
    }
}

/// The name of a schedule is its seed, so that equal code declares equal bytes.
fn declaration(codec: &Arc<Codec>, body: &RawValue) -> Result<Box<RawValue>, Error> {
    const IS_VALUE: &str = "a declaration was a `Value` before";
    let mut body: Value = from_str(body.get()).expect(IS_VALUE);
    let is_strict = !codec.keys().is_empty() && codec.keys().iter().all(Option::is_some);
    for field in ["queues", "schedules"] {
        let mut changed = Map::new();
        for (name, settings) in body[field].as_object().into_iter().flatten() {
            let (name, settings) = (codec.prefix().to_owned() + name, client::json(settings));
            let (settings, _) = Encoding::of(codec, &settings)?.apply(settings.get(), &name);
            let mut settings: Value = from_str(settings.get()).expect(IS_VALUE);
            if is_strict && settings.get("types").is_some() {
                settings["sealed"] = true.into();
            }
            changed.insert(name, settings);
        }
        body[field] = changed.into();
    }
    if let Some(time) = codec.store.as_ref().and_then(|it| it.retention()) {
        body["values_kept_ms"] = bounded_millis(time).into();
    }
    within_limit(client::json(&body))
}

/// A node may close the connection during a request that is too large.
fn within_limit(body: Box<RawValue>) -> Result<Box<RawValue>, Error> {
    check_size("the request with its envelopes", body.get().len(), BODY_BYTES_MAX).map(|()| body)
}

fn check_size(subject: &str, bytes: usize, max: usize) -> Result<(), Error> {
    if bytes <= max {
        return Ok(());
    }
    let detail = format!("{subject} has {bytes} bytes as JSON, and the limit is {} MiB", max >> 20);
    Err(Error::Refused(Box::new(Problem::new(Code::BodyTooLarge, detail))))
}
