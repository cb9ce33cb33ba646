use std::path::{Path, PathBuf};
use std::time::Duration;

use ferry_types::{Timestamp, encoding};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::certificates::provider;

/// Paths of PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate of the node, followed by intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// The authorities that may sign the certificates of nodes.
    pub authority: PathBuf,
}

/// The reason why certificates cannot be used. The message names the file and says what to do.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{} contains no valid {expected} in PEM format", path.display())]
    Malformed { path: PathBuf, expected: &'static str },
    #[error("{} and {} cannot be used together: {source}", certificate.display(), key.display())]
    Unusable { certificate: PathBuf, key: PathBuf, source: rustls::Error },
}

/// The content of the files. Equal contents need not be parsed again.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authority: Vec<u8>,
}

pub(crate) struct Parsed {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) authorities: RootCertStore,
    /// The time from which the certificate is no longer accepted.
    pub(crate) expires_at: Timestamp,
}

impl CertificateFiles {
    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        let read = |path: &Path| {
            encoding::read(path).map_err(|source| TlsError::Read { path: path.into(), source })
        };
        Ok(Contents {
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
            authority: read(&self.authority)?,
        })
    }

    pub(crate) fn parse(&self, contents: &Contents) -> Result<Parsed, TlsError> {
        let malformed = |path: &Path, expected| TlsError::Malformed { path: path.into(), expected };
        let no_certificate = |path: &Path| malformed(path, "certificate");
        let parse = |bytes, path| {
            let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
            certificates.ok().filter(|all| !all.is_empty()).ok_or_else(|| no_certificate(path))
        };
        let chain = parse(&contents.certificate, &self.certificate)?;
        let authority = parse(&contents.authority, &self.authority)?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key)
            .map_err(|_| malformed(&self.key, "private key"))?;
        let end = |certificate: &CertificateDer<'_>, path| {
            expiry(certificate).ok_or_else(|| no_certificate(path))
        };
        let mut chain_ends_at = Timestamp::MAX;
        for certificate in &chain {
            chain_ends_at = chain_ends_at.min(end(certificate, &self.certificate)?);
        }
        // Authorities that have not signed the chain only count if none has.
        let (mut authorities, mut last) = (RootCertStore::empty(), (false, Timestamp::default()));
        for certificate in authority {
            let ends_at = end(&certificate, &self.authority)?;
            last = last.max((has_signed(&certificate, &chain, chain_ends_at), ends_at));
            authorities.add(certificate).map_err(|_| no_certificate(&self.authority))?;
        }
        Ok(Parsed { chain, key, authorities, expires_at: chain_ends_at.min(last.1) })
    }
}

/// Returns true if a node that trusts only `authority` accepts the chain at the given time.
fn has_signed(authority: &CertificateDer<'_>, chain: &[CertificateDer<'_>], at: Timestamp) -> bool {
    let mut trusted = RootCertStore::empty();
    trusted.add_parsable_certificates([authority.clone()]);
    let verifier = WebPkiClientVerifier::builder_with_provider(trusted.into(), provider()).build();
    let at = UnixTime::since_unix_epoch(Duration::from_millis(at.as_millis()));
    verifier.is_ok_and(|verifier| verifier.verify_client_cert(&chain[0], &chain[1..], at).is_ok())
}

fn expiry(certificate: &CertificateDer<'_>) -> Option<Timestamp> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    Some(Timestamp::from_millis(seconds.saturating_mul(1_000)))
}
