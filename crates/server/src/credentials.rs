//! The certificates and the operator's API key of this node. Both can be replaced while it runs.

use std::hint::black_box;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ferry_tls::Certificates;
use ferry_types::Timestamp;
use tokio::signal::unix::Signal;
use tokio::time::{Instant, sleep};

use crate::config::{Digest, Protection, operator_keys_in};

/// Interval at which the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Time before the expiry of the certificate from which the node logs warnings.
const EXPIRY_WARNING_TIME: Duration = Duration::from_secs(30 * 86_400);
/// Interval at which a warning about the certificate is repeated.
const CERTIFICATE_WARNING_INTERVAL: Duration = Duration::from_secs(86_400);

#[derive(Default)]
pub(crate) struct Credentials {
    /// `None` if the node uses no TLS.
    pub(crate) certificates: Option<Certificates>,
    pub(crate) operator_keys: Arc<OperatorKeys>,
    /// True if requests do not need an API key although there is an operator's key.
    allow_anonymous: bool,
    /// The configuration file, if it contains the operator's key.
    operator_key_file: Option<PathBuf>,
}

/// The digests of the secrets of the operator's API key.
#[derive(Default)]
pub(crate) struct OperatorKeys(RwLock<Vec<Digest>>);

impl OperatorKeys {
    /// Returns true if `digest` belongs to the operator's key. The time that this takes does not
    /// depend on the digests.
    pub(crate) fn matches(&self, digest: &Digest) -> bool {
        let digests = self.0.read().unwrap_or_else(PoisonError::into_inner);
        digests.iter().fold(false, |found, known| {
            let difference = known.iter().zip(digest).fold(0, |all, (a, b)| black_box(all | a ^ b));
            found | (difference == 0)
        })
    }

    pub(crate) fn digests(&self) -> Vec<Digest> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns true if there is an operator's key, so that requests need an API key.
    pub(crate) fn is_set(&self) -> bool {
        !self.0.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Replaces the digests, unless there would be none left: requests would then have all
    /// permissions without a key.
    pub(crate) fn replace(&self, digests: Vec<Digest>) -> Result<(), String> {
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if digests.is_empty() && !current.is_empty() {
            return Err("operator_key_sha256 was removed; restart the node to apply this".into());
        }
        if *current != digests {
            *current = digests;
            tracing::info!("operator key replaced");
        }
        Ok(())
    }
}

impl Credentials {
    pub(crate) fn new(certificates: Option<Certificates>, protection: &Protection) -> Self {
        Self {
            certificates,
            operator_keys: Arc::new(OperatorKeys(RwLock::new(protection.operator_keys.clone()))),
            allow_anonymous: protection.allow_anonymous,
            operator_key_file: protection.operator_key_file.clone(),
        }
    }

    /// Returns true if requests without an API key have all permissions.
    pub(crate) fn allows_anonymous(&self) -> bool {
        self.allow_anonymous || !self.operator_keys.is_set()
    }

    /// Reads the files again. Returns a message for each file that cannot be used; the previous
    /// certificates or keys then stay in use.
    pub(crate) fn reload(&self) -> Vec<String> {
        let mut errors = Vec::new();
        match self.certificates.as_ref().map_or(Ok(false), Certificates::reload) {
            Ok(true) => tracing::info!("certificates replaced"),
            Ok(false) => {}
            Err(error) => errors.push(error.to_string()),
        }
        if let Some(file) = &self.operator_key_file {
            let replaced = operator_keys_in(file).and_then(|keys| self.operator_keys.replace(keys));
            errors.extend(replaced.err());
        }
        errors
    }
}

/// Reloads the credentials at intervals and at each SIGHUP. Warns if other nodes reject the
/// certificate for the address `peer`, or will do so soon.
pub(crate) async fn reload(credentials: Arc<Credentials>, peer: String, mut hangup: Signal) {
    let mut last_errors = Vec::new();
    let (mut last_reason, mut next_warning) = (None, Instant::now());
    loop {
        let certificates = credentials.certificates.as_ref();
        let reason = certificates.and_then(|current| reason_to_replace(current, &peer, now()));
        if reason != last_reason || Instant::now() >= next_warning {
            if let Some(reason) = &reason {
                tracing::warn!(reason, "replace the certificate of this node");
            }
            (last_reason, next_warning) = (reason, Instant::now() + CERTIFICATE_WARNING_INTERVAL);
        }
        tokio::select! {
            () = sleep(RELOAD_INTERVAL) => {}
            _ = hangup.recv() => {}
        }
        let reloaded = Arc::clone(&credentials);
        let reload = tokio::task::spawn_blocking(move || reloaded.reload());
        let Ok(errors) = reload.await else { continue };
        if errors != last_errors {
            for error in &errors {
                tracing::warn!(
                    %error,
                    "cannot load the new certificate or key; still using the old one"
                );
            }
            last_errors = errors;
        }
    }
}

fn reason_to_replace(certificates: &Certificates, peer: &str, now: Timestamp) -> Option<String> {
    let expires_at = certificates.expires_at();
    if expires_at <= now {
        return Some(format!("it expired at {expires_at}"));
    }
    let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
    let expires_soon = || expires_at < now + EXPIRY_WARNING_TIME;
    let warning = || expires_soon().then(|| format!("it expires at {expires_at}"));
    certificates.rejection(host).or_else(warning)
}

fn now() -> Timestamp {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::default() + now
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ferry_test_certificates::Authority;
    use ferry_tls::CertificateFiles;
    use nix::sys::signal::{self, raise};
    use tokio::signal::unix::{SignalKind, signal};

    use super::*;

    #[tokio::test]
    async fn sighup_applies_changes_immediately() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        let file = dir.path().join("ferry.toml");
        fs::write(&file, "").expect("the directory is writable");
        let credentials =
            Credentials { operator_key_file: Some(file.clone()), ..Credentials::default() };
        let credentials = Arc::new(credentials);
        let hangup = signal(SignalKind::hangup()).expect("the handler can be installed");
        let reload = tokio::spawn(reload(Arc::clone(&credentials), String::new(), hangup));
        let started = Instant::now();
        let text = format!("operator_key_sha256 = '{}'", "ab".repeat(32));
        fs::write(&file, text).expect("the directory is writable");
        raise(signal::Signal::SIGHUP).expect("signals can be raised");
        while !credentials.operator_keys.is_set() {
            assert!(started.elapsed() < RELOAD_INTERVAL, "the signal was ignored");
            tokio::task::yield_now().await;
        }
        reload.abort();
    }

    #[test]
    fn an_expired_certificate_and_one_of_another_host_must_be_replaced() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        Authority::generate().write(dir.path(), "127.0.0.1");
        let [certificate, key, authority] =
            ["node.pem", "node.key", "ca.pem"].map(|name| dir.path().join(name));
        let certificates = Certificates::load(CertificateFiles { certificate, key, authority });
        let certificates = certificates.expect("the files are valid");
        let reason = |peer, now| reason_to_replace(&certificates, peer, now).unwrap_or_default();
        assert_eq!(reason("127.0.0.1:7201", now()), "");
        assert!(reason("127.0.0.2:7201", now()).starts_with("it is not valid for 127.0.0.2"));
        let end = certificates.expires_at();
        assert!(reason("127.0.0.1:7201", end).starts_with("it expired"));
        let day_before = Timestamp::from_millis(end.as_millis() - 86_400_000);
        assert!(reason("127.0.0.1:7201", day_before).starts_with("it expires at"));
    }

    #[test]
    fn a_changed_key_replaces_the_old_one_unless_it_is_malformed_or_missing() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        let file = dir.path().join("ferry.toml");
        let write = |value: &str| {
            let text = format!("cluster = 'a'\noperator_key_sha256 = '{value}'\n");
            fs::write(&file, text).expect("the directory is writable");
        };
        let credentials =
            Credentials { operator_key_file: Some(file.clone()), ..Credentials::default() };
        let matches = |byte| credentials.operator_keys.matches(&[byte; 32]);
        write("");
        assert!(credentials.reload().is_empty() && !credentials.operator_keys.is_set());
        write(&"ab".repeat(32));
        assert!(credentials.reload().is_empty() && matches(0xab) && !matches(0xcd));
        write(&format!("{},{}", "AB".repeat(32), "cd".repeat(32)));
        assert!(credentials.reload().is_empty() && matches(0xab) && matches(0xcd));
        for invalid in ["abc", "", "\u{0}"] {
            write(invalid);
            assert_eq!(credentials.reload().len(), 1, "{invalid:?}");
            assert!(matches(0xab) && credentials.operator_keys.is_set());
        }
        write(&"cd".repeat(32));
        assert!(credentials.reload().is_empty() && matches(0xcd) && !matches(0xab));
    }
}
