//! Sessions of people who use the dashboard.
//!
//! A session is the secret of an API key with an end, encrypted for a cookie. Someone who reads the
//! cookie can use it until then or until a logout, but does not learn the secret. All nodes have the digest of the
//! operator's key, from which the encryption key is derived, so a session is valid on all of them.
//! The digest alone is not enough to create a session.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ferry_types::Timestamp;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::{Digest as _, Sha256};

use crate::config::Digest;
use crate::credentials::OperatorKeys;

/// Time after which users have to log in again.
pub(crate) const SESSION_TIME: Duration = Duration::from_secs(12 * 3_600);

const END_BYTES: usize = size_of::<u64>();

/// Returns the text of a new session.
pub(crate) fn new_session(keys: &OperatorKeys, secret: &str, now: Timestamp) -> String {
    let end = (now + SESSION_TIME).as_millis().to_be_bytes();
    let mut sealed = [&end[..], secret.as_bytes()].concat();
    let mut nonce = [0; NONCE_LEN];
    getrandom::fill(&mut nonce).expect("the operating system has random numbers");
    let digests = keys.digests();
    let key = encryption_key(digests.first().unwrap_or(&Digest::default()));
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
        .expect("secrets are short");
    BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())
}

/// Returns the secret and the end of a session, or `None` if it has reached that or is invalid.
pub(crate) fn open_session(
    keys: &OperatorKeys,
    session: &str,
    now: Timestamp,
) -> Option<(String, Timestamp)> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(session).ok()?;
    let (nonce, sealed) = bytes.split_at_checked(NONCE_LEN)?;
    let mut digests = keys.digests();
    if digests.is_empty() {
        digests.push(Digest::default());
    }
    // While the operator's key is being replaced, there are two.
    let opened = digests.iter().find_map(|digest| {
        let (nonce, mut sealed) = (Nonce::try_assume_unique_for_key(nonce).ok()?, sealed.to_vec());
        let opened = encryption_key(digest).open_in_place(nonce, Aad::empty(), &mut sealed);
        opened.ok().map(|opened| opened.to_vec())
    })?;
    let (end, secret) = opened.split_at_checked(END_BYTES)?;
    let end = Timestamp::from_millis(u64::from_be_bytes(end.try_into().ok()?));
    (end > now).then_some((String::from_utf8(secret.to_vec()).ok()?, end))
}

fn encryption_key(digest: &Digest) -> LessSafeKey {
    let key = Sha256::new().chain_update("ferry session").chain_update(digest).finalize();
    let key = UnboundKey::new(&CHACHA20_POLY1305, &key).expect("the key has 32 bytes");
    LessSafeKey::new(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_and_cannot_be_changed() {
        let keys = OperatorKeys::default();
        keys.replace(vec![[1; 32]]).expect("the key is set");
        let now = Timestamp::from_millis(1_000);
        let session = new_session(&keys, "secret", now);
        let open = |session: &str, now| open_session(&keys, session, now).map(|it| it.0);
        assert_eq!(open(&session, now).as_deref(), Some("secret"));
        assert_eq!(open(&session, now + SESSION_TIME), None);
        let changed = if session.starts_with('A') { 'B' } else { 'A' };
        assert_eq!(open(&format!("{changed}{}", &session[1..]), now), None);
        assert_eq!(open("", now), None);

        keys.replace(vec![[2; 32], [1; 32]]).expect("the key is replaced");
        assert_eq!(open(&session, now).as_deref(), Some("secret"));
        keys.replace(vec![[2; 32]]).expect("the key is replaced");
        assert_eq!(open(&session, now), None);
    }
}
