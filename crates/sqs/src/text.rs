//! Digests, ids, and the characters that SQS allows.

use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};

use md5::{Digest, Md5};
use ring::digest::{SHA256, digest};

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

pub(crate) fn md5(bytes: &[u8]) -> String {
    hex(&Md5::digest(bytes))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

/// Formats a UUID of version 4. It keeps the lower 60 bits of each half.
pub(crate) fn uuid(high: u64, low: u64) -> String {
    let mut text = String::with_capacity(36);
    let (first, second, third) = (high >> 28 & 0xffff_ffff, high >> 12 & 0xffff, high & 0xfff);
    let (fourth, fifth) = (low >> 48 & 0xfff, low & 0xffff_ffff_ffff);
    let _ = write!(text, "{first:08x}-{second:04x}-4{third:03x}-8{fourth:03x}-{fifth:012x}");
    text
}

/// Returns a UUID that is unique, but not secret.
pub(crate) fn random_uuid() -> String {
    let state = RandomState::new();
    uuid(state.hash_one(0), state.hash_one(1))
}

/// Returns true for the characters of XML 1.0, which are also those of messages.
pub(crate) fn is_allowed(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// Returns true for 1 to 80 letters, digits, hyphens and underscores.
pub(crate) fn is_name(text: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=80).contains(&text.len()) && text.bytes().all(is_valid)
}
