//! The secrets and the headers of requests. No message quotes their files.

use std::fs::File;
use std::path::Path;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use ferry_types::encoding;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use ring::hmac;
use ring::rand::{SystemRandom, generate};

const PREFIX: &str = "whsec_";
/// The minimum of Standard Webhooks.
const SECRET_BYTES_MIN: usize = 24;
/// The headers that describe a single request.
const RESERVED: [&str; 6] = [
    "content-length",
    "transfer-encoding",
    "traceparent",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// Creates a random secret.
///
/// # Errors
/// The system has no random bytes.
pub fn new_secret() -> Result<String, String> {
    let bytes: [u8; 32] =
        generate(&SystemRandom::new()).map_err(|_| "cannot get random bytes")?.expose();
    Ok(format!("{PREFIX}{}", BASE64_STANDARD.encode(bytes)))
}

pub(crate) fn read_keys(path: &Path) -> Result<Vec<hmac::Key>, String> {
    if path.to_string_lossy().starts_with(PREFIX) && !path.exists() {
        return Err("--secret-file takes a file, and not the secret itself".into());
    }
    let keys = read_lines(path, "secret", |line| {
        let secret = line
            .strip_prefix(PREFIX)
            .and_then(|it| BASE64_STANDARD_NO_PAD.decode(it.trim_end_matches('=')).ok());
        let secret = secret.filter(|secret| secret.len() >= SECRET_BYTES_MIN).ok_or_else(|| {
            format!("must be {PREFIX} and at least {SECRET_BYTES_MIN} bytes in base64; create a secret with `ferry push --new-secret`")
        })?;
        Ok(hmac::Key::new(hmac::HMAC_SHA256, &secret))
    })?;
    match keys.len() {
        ..=2 => Ok(keys),
        _ => Err(format!("{} has more than two secrets", path.display())),
    }
}

pub(crate) fn read_headers(path: &Path) -> Result<HeaderMap, String> {
    let headers = read_lines(path, "header", |line| {
        let header = line.split_once(':').and_then(|(name, value)| {
            name.parse::<HeaderName>().ok().zip(value.trim().parse::<HeaderValue>().ok())
        });
        match header.ok_or("must be a header of the form `Name: value`")? {
            (name, _) if RESERVED.contains(&name.as_str()) => {
                Err(format!("cannot set the header {name}"))
            }
            header => Ok(header),
        }
    })?;
    match headers.len() {
        ..=100 => Ok(headers.into_iter().collect()),
        _ => Err(format!("{} has more than 100 headers", path.display())),
    }
}

/// An empty file is an error, because a file is empty for a moment while it is rewritten.
fn read_lines<T>(
    path: &Path,
    kind: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let name = path.display();
    let text = File::open(path)
        .and_then(encoding::decode)
        .map_err(|error| format!("cannot read the {kind}s in {name}: {error}"))?;
    let lines = (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let items = lines.map(|(number, line)| {
        parse(line).map_err(|rule| format!("line {number} of {name} {rule}"))
    });
    let items = items.collect::<Result<Vec<_>, _>>()?;
    if items.is_empty() { Err(format!("{name} contains no {kind}")) } else { Ok(items) }
}

/// Returns the value of the header `webhook-signature`.
pub(crate) fn sign(keys: &[hmac::Key], id: &str, timestamp: u64, body: &[u8]) -> String {
    let signature = |key| {
        let mut context = hmac::Context::with_key(key);
        context.update(format!("{id}.{timestamp}.").as_bytes());
        context.update(body);
        format!("v1,{}", BASE64_STANDARD.encode(context.sign()))
    };
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}
