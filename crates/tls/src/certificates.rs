use std::sync::{Arc, RwLock};

use ferry_types::Timestamp;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig, SupportedProtocolVersion};

use crate::files::{CertificateFiles, Contents, Parsed, TlsError};

/// The current certificates of a node. Clones share them.
#[derive(Clone)]
pub struct Certificates(Arc<Shared>);

struct Shared {
    files: CertificateFiles,
    current: RwLock<Arc<Loaded>>,
}

struct Loaded {
    contents: Contents,
    /// The certificate of the node, followed by intermediate certificates.
    chain: Vec<CertificateDer<'static>>,
    /// Checks the certificates of other nodes.
    verifier: Arc<dyn ClientCertVerifier>,
    expires_at: Timestamp,
    for_clients: Arc<ServerConfig>,
    for_nodes: Arc<ServerConfig>,
    to_nodes: Arc<ClientConfig>,
}

impl Certificates {
    /// Loads the files.
    ///
    /// # Errors
    /// A file cannot be read or used.
    pub fn load(files: CertificateFiles) -> Result<Self, TlsError> {
        let current = RwLock::new(Arc::new(Loaded::new(&files, files.read()?)?));
        Ok(Self(Arc::new(Shared { files, current })))
    }

    /// Loads the files again and returns true if they have changed. Open connections keep their old
    /// certificates.
    ///
    /// # Errors
    /// A file cannot be read or used, for example because only one of them has been replaced so
    /// far. The previous certificates stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let contents = self.0.files.read()?;
        if contents == self.current().contents {
            return Ok(false);
        }
        let loaded = Arc::new(Loaded::new(&self.0.files, contents)?);
        *self.0.current.write().expect("nothing panics while holding the lock") = loaded;
        Ok(true)
    }

    /// Returns the time from which the certificate, an intermediate one or their authority is no
    /// longer accepted.
    pub fn expires_at(&self) -> Timestamp {
        self.current().expires_at
    }

    /// Returns the reason why other nodes reject the certificate of a node with this host name or
    /// IP address, or `None`. Assumes that they trust the same authorities.
    pub fn rejection(&self, host: &str) -> Option<String> {
        let current = self.current();
        let (certificate, intermediates) = current.chain.split_first()?;
        match current.verifier.verify_client_cert(certificate, intermediates, UnixTime::now()) {
            Ok(_) if is_valid_for(certificate, host) => None,
            Ok(_) => Some(format!("it is not valid for {host}, the host in peer_advertise")),
            Err(error) if is_from_unknown_authority(&error) => {
                Some("it is not signed by an authority in tls_authority".into())
            }
            Err(error) => Some(error.to_string()),
        }
    }

    /// Returns the settings for accepting clients. Clients need no certificate.
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        self.current().for_clients.clone()
    }

    /// Returns the settings for accepting other nodes, which must present a certificate.
    pub fn for_nodes(&self) -> Arc<ServerConfig> {
        self.current().for_nodes.clone()
    }

    /// Returns the settings for connecting to other nodes.
    pub fn to_nodes(&self) -> Arc<ClientConfig> {
        self.current().to_nodes.clone()
    }

    fn current(&self) -> Arc<Loaded> {
        self.0.current.read().expect("nothing panics while holding the lock").clone()
    }
}

impl Loaded {
    fn new(files: &CertificateFiles, contents: Contents) -> Result<Self, TlsError> {
        let Parsed { chain, key, authorities, expires_at } = files.parse(&contents)?;
        let unusable = |source| TlsError::Unusable {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            source,
        };
        let mut for_clients = server(&[&TLS13, &TLS12])
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(unusable)?;
        for_clients.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
        let authorities = Arc::new(authorities);
        let verifier = WebPkiClientVerifier::builder_with_provider(authorities.clone(), provider())
            .build()
            .expect("there is an authority and no revocation list");
        let for_nodes = server(&[&TLS13])
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(unusable)?;
        let to_nodes = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3")
            .with_root_certificates(authorities)
            .with_client_auth_cert(chain.clone(), key)
            .map_err(unusable)?;
        Ok(Self {
            contents,
            chain,
            verifier,
            expires_at,
            for_clients: Arc::new(for_clients),
            for_nodes: Arc::new(for_nodes),
            to_nodes: Arc::new(to_nodes),
        })
    }
}

fn server(
    versions: &[&'static SupportedProtocolVersion],
) -> rustls::ConfigBuilder<ServerConfig, rustls::WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .expect("the provider supports TLS 1.2 and 1.3")
}

#[expect(deprecated, reason = "aws-lc-rs, which has post-quantum algorithms, compiles for minutes")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Gives Ferry's algorithms to libraries that set up TLS themselves.
pub fn install_provider() {
    // Fails if that was done before.
    let _ = CryptoProvider::clone(&provider()).install_default();
}

/// Returns true if a certificate was rejected because no trusted authority has signed it.
pub fn is_from_unknown_authority(error: &Error) -> bool {
    // Another authority with the name of a trusted one causes `BadSignature`.
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
    )
}

/// Returns true if a certificate is valid for a host name or an IP address. Does not check its
/// signature or expiry.
pub fn is_valid_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let (Ok(certificate), Ok(name)) =
        (ParsedCertificate::try_from(certificate), ServerName::try_from(host))
    else {
        return false;
    };
    verify_server_name(&certificate, &name).is_ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use ferry_test_certificates::Authority;

    use super::*;

    fn write(dir: &Path, authority: &Authority, host: &str) -> CertificateDer<'static> {
        authority.write(dir, host).into()
    }

    fn files(dir: &Path) -> CertificateFiles {
        CertificateFiles {
            certificate: dir.join("node.pem"),
            key: dir.join("node.key"),
            authority: dir.join("ca.pem"),
        }
    }

    #[test]
    fn changed_files_replace_the_certificates_once_they_match() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        let authority = Authority::generate();
        write(dir.path(), &authority, "node-1");
        let certificates = Certificates::load(files(dir.path())).expect("the files are valid");
        let before = certificates.for_clients();
        assert!(!certificates.reload().expect("the files are valid"));
        assert!(Arc::ptr_eq(&before, &certificates.for_clients()));

        let old_key = fs::read(dir.path().join("node.key")).expect("the key was written");
        write(dir.path(), &authority, "node-1");
        let new_key = fs::read(dir.path().join("node.key")).expect("the key was written");
        fs::write(dir.path().join("node.key"), old_key).expect("the directory is writable");
        assert!(certificates.reload().is_err(), "the key belongs to another certificate");
        assert!(Arc::ptr_eq(&before, &certificates.for_clients()));

        fs::write(dir.path().join("node.key"), new_key).expect("the directory is writable");
        assert!(certificates.reload().expect("the files match"));
        assert!(!Arc::ptr_eq(&before, &certificates.for_clients()));
    }

    #[test]
    fn a_certificate_that_other_nodes_reject_is_recognized() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        write(dir.path(), &Authority::generate(), "127.0.0.2");
        let certificates = Certificates::load(files(dir.path())).expect("the files are valid");
        assert_eq!(certificates.rejection("127.0.0.2"), None);
        let reason = certificates.rejection("127.0.0.1").expect("this is another node");
        assert!(reason.contains("not valid for 127.0.0.1"), "{reason}");

        let other = Authority::generate().pem();
        fs::write(dir.path().join("ca.pem"), other).expect("the directory is writable");
        assert!(certificates.reload().expect("the files are valid"));
        let reason = certificates.rejection("127.0.0.2").expect("the authority is another one");
        assert!(reason.contains("not signed"), "{reason}");
    }

    #[test]
    fn errors_name_the_file() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        write(dir.path(), &Authority::generate(), "node-1");
        let error = || Certificates::load(files(dir.path())).err().expect("a file is invalid");
        fs::write(dir.path().join("ca.pem"), "no certificate").expect("the directory is writable");
        assert!(
            error().to_string().ends_with("ca.pem contains no valid certificate in PEM format")
        );
        fs::remove_file(dir.path().join("node.key")).expect("the key was written");
        assert!(error().to_string().contains("node.key: No such file"));
    }

    #[test]
    fn certificates_are_valid_for_their_hosts_only() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        let authority = Authority::generate();
        let by_name = write(dir.path(), &authority, "node-1");
        assert!(is_valid_for(&by_name, "node-1") && !is_valid_for(&by_name, "node-2"));
        let by_address = write(dir.path(), &authority, "127.0.0.2");
        assert!(is_valid_for(&by_address, "127.0.0.2") && !is_valid_for(&by_address, "127.0.0.1"));
        let by_address = write(dir.path(), &authority, "::1");
        assert!(is_valid_for(&by_address, "[::1]"));
    }

    #[test]
    fn a_certificate_expires_with_the_first_one_on_the_path_to_its_authority() {
        let dir = tempfile::tempdir().expect("a directory can be created");
        let year_of_expiry = |root: &Authority, intermediate_until| {
            let intermediate = root.intermediate_until(intermediate_until);
            write(dir.path(), &intermediate, "node-1");
            let files = files(dir.path());
            let own = fs::read_to_string(&files.certificate).expect("the file was written");
            fs::write(&files.certificate, own + &intermediate.pem()).expect("it is writable");
            // While an authority is replaced, nodes also trust others.
            let trusted = [&Authority::until(2_900), root, &Authority::until(2_100)];
            fs::write(&files.authority, trusted.map(Authority::pem).concat())
                .expect("it is writable");
            let certificates = Certificates::load(files).expect("the files are valid");
            certificates.expires_at().to_string()[..4].to_owned()
        };
        assert_eq!(year_of_expiry(&Authority::until(2_500), 2_200), "2200");
        assert_eq!(year_of_expiry(&Authority::until(2_500), 2_700), "2500");
    }
}
