//! Verifies AWS Signature Version 4, in the header `Authorization` or in a presigned query.

use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;

use crate::error::{self, Error, Result};
use crate::{DEFAULT_REGION, text, wire};

pub(crate) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// Maximum difference between the clocks of client and node, in seconds.
const SKEW_MAX: i64 = 15 * 60;
/// Maximum lifetime of a presigned query, in seconds.
const EXPIRES_MAX: i64 = 7 * 24 * 3_600;
const UNRESERVED: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH: AsciiSet = UNRESERVED.remove(b'/');

/// The claim of a request about its sender.
#[derive(Debug)]
pub struct Signature {
    /// The access key id, the day, the region, the service and `aws4_request`, between slashes.
    credential: String,
    signed_headers: String,
    signature: String,
    time: Option<String>,
    /// The lifetime of a presigned query.
    expires: Option<String>,
}

impl Signature {
    /// Returns `None` if the request is not signed.
    ///
    /// # Errors
    /// A part of the signature is missing.
    pub fn read(request: &Parts) -> Result<Option<Self>> {
        let header = |name: &str| request.headers.get(name)?.to_str().ok();
        let required = |name: &str, value: Option<&str>| {
            let message = || format!("The signature requires the parameter '{name}'.");
            value.map(str::to_owned).ok_or_else(|| error::INCOMPLETE_SIGNATURE.with(message()))
        };
        if let Some(parts) =
            header(AUTHORIZATION.as_str()).and_then(|it| it.strip_prefix(ALGORITHM))
        {
            let part = |name| {
                let mut pairs = parts.split([',', ' ']).filter_map(|part| part.split_once('='));
                required(name, pairs.find(|(key, _)| *key == name).map(|(_, value)| value))
            };
            return Ok(Some(Self {
                credential: part("Credential")?,
                signed_headers: part("SignedHeaders")?,
                signature: part("Signature")?,
                time: header("x-amz-date").or_else(|| header("date")).map(Into::into),
                expires: None,
            }));
        }
        let query = wire::pairs(request.uri.query().unwrap_or_default().as_bytes())?;
        let find = |name| query.iter().find(|(key, _)| key == name).map(|(_, it)| it.as_str());
        if find("X-Amz-Algorithm") != Some(ALGORITHM) {
            return Ok(None);
        }
        let part = |name| required(name, find(name));
        Ok(Some(Self {
            credential: part("X-Amz-Credential")?,
            signed_headers: part("X-Amz-SignedHeaders")?,
            signature: part("X-Amz-Signature")?,
            time: find("X-Amz-Date").map(Into::into),
            expires: find("X-Amz-Expires").map(Into::into),
        }))
    }

    /// Returns the access key id.
    pub fn key_id(&self) -> &str {
        self.credential.split('/').next().unwrap_or_default()
    }

    pub(crate) fn region(&self) -> &str {
        let region = self.credential.rsplit('/').nth(2);
        region.filter(|region| text::is_name(region)).unwrap_or(DEFAULT_REGION)
    }

    /// Checks that the request was signed with the secret. `now` is in seconds since 1970.
    ///
    /// # Errors
    /// The signature is incomplete, too old or wrong.
    pub fn verify(&self, request: &Parts, body: &[u8], secret: &str, now: i64) -> Result<()> {
        let time = self.check_time(now)?;
        let is_signed = |name: &str| self.signed_headers.split(';').any(|signed| signed == name);
        let has_target = request.headers.contains_key(wire::TARGET);
        if !is_signed("host") || (has_target && !is_signed(wire::TARGET.as_str())) {
            return Err(error::INCOMPLETE_SIGNATURE.with("Host and X-Amz-Target must be signed."));
        }
        let scope = format!("{}/{}/sqs/aws4_request", &time[..8], self.region());
        if self.credential != format!("{}/{scope}", self.key_id()) {
            return Err(
                error::WRONG_SIGNATURE.with(format!("Credential should be scoped to {scope}."))
            );
        }
        let canonical = text::sha256(self.canonical_request(request, body)?.as_bytes());
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        for part in scope.split('/') {
            key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        }
        let signed = format!("{ALGORITHM}\n{time}\n{scope}\n{canonical}");
        hmac::verify(&key, signed.as_bytes(), &self.bytes().unwrap_or_default()).map_err(|_| {
            error::WRONG_SIGNATURE.with(
                "The request signature we calculated does not match the signature you provided. \
                 Check your AWS Secret Access Key and signing method.",
            )
        })
    }

    /// Returns the time of the signature, if it is still valid.
    fn check_time(&self, now: i64) -> Result<&str> {
        let invalid = |message: &str| -> Error { error::INCOMPLETE_SIGNATURE.with(message) };
        let time = self.time.as_deref().filter(|time| time.len() == 16 && time.is_ascii());
        let parsed = time.and_then(|time| DateTime::strptime("%Y%m%dT%H%M%SZ", time).ok());
        let parsed = parsed.and_then(|time| TimeZone::UTC.to_timestamp(time).ok());
        let (time, at) =
            time.zip(parsed).ok_or_else(|| invalid("X-Amz-Date is missing or invalid."))?;
        let lifetime = self.expires.as_ref().map_or(Some(SKEW_MAX), |text| text.parse().ok());
        let lifetime = lifetime.filter(|seconds| (0..=EXPIRES_MAX).contains(seconds));
        let lifetime = lifetime.ok_or_else(|| invalid("X-Amz-Expires must be at most a week."))?;
        match (-SKEW_MAX..=lifetime).contains(&(now - at.as_second())) {
            true => Ok(time),
            false => {
                Err(error::REQUEST_EXPIRED.with(format!("Request has expired: it is of {time}.")))
            }
        }
    }

    fn canonical_request(&self, request: &Parts, body: &[u8]) -> Result<String> {
        let encode = |text: &str| utf8_percent_encode(text, &UNRESERVED).to_string();
        let query = wire::pairs(request.uri.query().unwrap_or_default().as_bytes())?;
        let query = query.iter().filter(|(name, _)| name != "X-Amz-Signature");
        let mut query: Vec<_> = query.map(|(name, value)| (encode(name), encode(value))).collect();
        query.sort();
        let query: Vec<_> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let path = utf8_percent_encode(request.uri.path(), &PATH);
        let mut canonical = format!("{}\n{path}\n{}\n", request.method, query.join("&"));
        // More names than a request has headers would only repeat them.
        for name in self.signed_headers.split(';').take(request.headers.len() + 1) {
            let values = request.headers.get_all(name).iter().map(|value| {
                String::from_utf8_lossy(value.as_bytes())
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
            });
            let mut values: Vec<_> = values.collect();
            // HTTP/2 has the host in the URI.
            if name == HOST && values.is_empty() {
                values.extend(request.uri.authority().map(ToString::to_string));
            }
            canonical += &format!("{name}:{}\n", values.join(","));
        }
        Ok(canonical + &format!("\n{}\n{}", self.signed_headers, text::sha256(body)))
    }

    fn bytes(&self) -> Option<Vec<u8>> {
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
        self.signature.as_bytes().chunks(2).map(byte).collect()
    }
}
