use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use ferry_types::encoding;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_platform_verifier::Verifier;

use crate::certificates::provider;
use crate::files::TlsError;

/// The authorities that a client trusts.
#[derive(Clone, Copy, Debug)]
pub enum Authorities<'a> {
    /// Rejects every server. For clients that only use plain HTTP, because loading the authorities
    /// of the system takes milliseconds.
    None,
    /// The authorities that the operating system trusts.
    System,
    /// One or more certificates in PEM format. The authorities of the system are not trusted.
    Pem(&'a [u8]),
    /// A file with one or more certificates in PEM format. New connections use its current content.
    File(&'a Path),
}

/// The reason why a client cannot check the certificates of servers.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    #[error("the authority contains no valid certificate in PEM format")]
    Malformed,
    #[error(transparent)]
    File(TlsError),
    #[error(
        "the certificates of the system cannot be loaded; install them, or set the authority of \
         the cluster: {0}"
    )]
    System(rustls::Error),
}

impl Authorities<'_> {
    /// Returns the settings for connecting to nodes as a client, without a certificate.
    ///
    /// # Errors
    /// The authorities cannot be loaded.
    pub fn client_config(self) -> Result<ClientConfig, AuthorityError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports TLS 1.2 and 1.3");
        let verifier: Arc<dyn ServerCertVerifier> = match self {
            Self::None => {
                let none = builder.with_root_certificates(RootCertStore::empty());
                return Ok(none.with_no_client_auth());
            }
            Self::System => Arc::new(Verifier::new(provider()).map_err(AuthorityError::System)?),
            Self::Pem(pem) => verifier(pem).ok_or(AuthorityError::Malformed)?,
            Self::File(path) => Arc::new(AuthorityFile::load(path).map_err(AuthorityError::File)?),
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = builder.with_no_client_auth();
        if matches!(self, Self::File(_)) {
            // Resumed sessions do not check certificates, so they would ignore a changed file.
            config.resumption = Resumption::disabled();
        }
        Ok(config)
    }
}

/// Returns `None` if there is no valid certificate.
fn verifier(pem: &[u8]) -> Option<Arc<WebPkiServerVerifier>> {
    let mut authorities = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        authorities.add(certificate.ok()?).ok()?;
    }
    // Fails if there are no authorities.
    WebPkiServerVerifier::builder_with_provider(authorities.into(), provider()).build().ok()
}

/// Checks certificates against the authorities that a file contains at that time.
struct AuthorityFile {
    path: PathBuf,
    current: Mutex<Loaded>,
}

struct Loaded {
    pem: Vec<u8>,
    verifier: Arc<WebPkiServerVerifier>,
}

impl AuthorityFile {
    fn load(path: &Path) -> Result<Self, TlsError> {
        let pem =
            encoding::read(path).map_err(|source| TlsError::Read { path: path.into(), source })?;
        let malformed = || TlsError::Malformed { path: path.into(), expected: "certificate" };
        let verifier = verifier(&pem).ok_or_else(malformed)?;
        Ok(Self { path: path.into(), current: Mutex::new(Loaded { pem, verifier }) })
    }

    fn verifier(&self) -> Arc<WebPkiServerVerifier> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).verifier.clone()
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        CertificateDer::pem_slice_iter(&current.pem).flatten().any(|it| it == *certificate)
    }

    /// Reads the file again. If it cannot be used, for example because it is being replaced, the
    /// previous authorities stay in use.
    fn reload(&self) {
        let Ok(pem) = encoding::read(&self.path) else { return };
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if pem != current.pem
            && let Some(verifier) = verifier(&pem)
        {
            *current = Loaded { pem, verifier };
        }
    }
}

impl fmt::Debug for AuthorityFile {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("AuthorityFile").field(&self.path).finish()
    }
}

impl ServerCertVerifier for AuthorityFile {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.reload();
        let verifier = self.verifier();
        match verifier.verify_server_cert(certificate, intermediates, server, ocsp_response, now) {
            // `openssl req -x509` marks a self-signed certificate as an authority. Its time was checked.
            Err(error)
                if format!("{error:?}").contains("CaUsedAsEndEntity")
                    && self.contains(certificate) =>
            {
                rustls::client::verify_server_name(&certificate.try_into()?, server)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier().verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier().verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier().supported_verify_schemes()
    }
}
