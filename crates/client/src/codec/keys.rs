//! The keys of an application, and the cipher.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use aes_gcm_siv::aead::{Aead, Payload};
use aes_gcm_siv::{Aes256GcmSiv, KeyInit};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::{hkdf, hmac};

use super::hex;
use crate::Error;

/// Keys of which the first seals values, and all open them. Their text has 32 bytes in base64 on each
/// line, or `plain` for no sealing. The default has no keys.
#[derive(Clone, Debug, Default)]
pub struct SealingKeys(pub(super) Vec<Option<Arc<Key>>>);

/// The keys that one line stands for. Their types show no secret in `Debug`.
#[derive(Debug)]
pub(crate) struct Key {
    pub(super) id: String,
    cipher: Aes256GcmSiv,
    naming: hmac::Key,
}

struct Length(usize);

impl SealingKeys {
    /// Reads a text file.
    ///
    /// # Errors
    /// `Invalid` if the file cannot be read, is empty, or contains something else.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let name = path.as_ref().display().to_string();
        let is_key = name.parse::<Self>().is_ok();
        let name = if is_key { "a file whose name is a key" } else { &name };
        let invalid = |reason| Error::Invalid(format!("cannot read the keys in {name}: {reason}"));
        let text = std::fs::File::open(path).and_then(ferry_types::encoding::decode);
        let keys = text.map_err(|error| invalid(error.to_string()))?.parse();
        keys.map_err(|error: Error| invalid(error.to_string()))
    }
}

impl FromStr for SealingKeys {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        const ADVICE: &str = "create one with `openssl rand -base64 32`";
        let mut keys = Vec::new();
        for (word, number) in text.trim_start_matches('\u{feff}').split_whitespace().zip(1..) {
            let letters = word.trim_end_matches('=').replace('+', "-").replace('/', "_");
            keys.push(match BASE64_URL_SAFE_NO_PAD.decode(letters) {
                _ if word == "plain" => None,
                Ok(secret) if secret.len() == 32 => Some(Arc::new(Key::derive(&secret))),
                _ => {
                    let reason = format!("key {number} is not 32 bytes in base64; {ADVICE}");
                    return Err(Error::Invalid(reason));
                }
            });
        }
        if keys.is_empty() {
            return Err(Error::Invalid(format!("there is no sealing key; {ADVICE}")));
        }
        Ok(Self(keys))
    }
}

impl Key {
    fn derive(secret: &[u8]) -> Self {
        let mut derived = [0; 68];
        let root = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(secret);
        let output = root.expand(&[b"ferry sealing 1"], Length(derived.len()));
        output.and_then(|it| it.fill(&mut derived)).expect("HKDF allows this length");
        Self {
            id: hex(&derived[64..]),
            cipher: Aes256GcmSiv::new_from_slice(&derived[..32]).expect("the key has 32 bytes"),
            naming: hmac::Key::new(hmac::HMAC_SHA256, &derived[32..64]),
        }
    }

    /// Returns the nonce, the ciphertext and the tag.
    pub(super) fn seal(&self, nonce: [u8; 12], content: &[u8]) -> Vec<u8> {
        let header = format!("siv1.{}", self.id);
        let payload = Payload { msg: content, aad: header.as_bytes() };
        let sealed = self.cipher.encrypt(&nonce.into(), payload);
        [&nonce[..], &sealed.expect("a value has less than 64 GiB")].concat()
    }

    pub(super) fn open(&self, data: &[u8]) -> Result<Vec<u8>, Error> {
        let header = format!("siv1.{}", self.id);
        let opened = data.split_first_chunk::<12>().and_then(|(nonce, msg)| {
            self.cipher.decrypt(&(*nonce).into(), Payload { msg, aad: header.as_bytes() }).ok()
        });
        opened.ok_or_else(|| Error::damaged(format!("its key {} does not open it", self.id)))
    }

    /// Returns a digest from which nobody without the key can guess the name.
    pub(crate) fn blind(&self, name: &str) -> String {
        hex(&hmac::sign(&self.naming, name.as_bytes()).as_ref()[..6])
    }
}

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}
