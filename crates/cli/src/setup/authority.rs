use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use super::host::{Host, Name};

const DAY: Duration = Duration::from_secs(86_400);
const AUTHORITY_VALIDITY: Duration = DAY.saturating_mul(3_650);
const CERTIFICATE_VALIDITY: Duration = DAY.saturating_mul(365);

/// A certificate and its private key in PEM format.
pub(super) struct KeyedCertificate {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl KeyedCertificate {
    /// Creates an authority that signs the certificates of a cluster's nodes. `id` distinguishes it
    /// from earlier authorities of the cluster.
    pub(super) fn new_authority(cluster: &str, id: &str) -> Result<Self, rcgen::Error> {
        let name = format!("Ferry authority {id} of {}", shortened(cluster));
        let mut params = params(&[], &name, AUTHORITY_VALIDITY)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?;
        Ok(Self { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Signs a certificate for a node. It is valid for the host of no other node, because nodes use
    /// it to identify each other.
    pub(super) fn sign(&self, host: &Host, names: &[Name]) -> Result<Self, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?;
        let name = format!("Ferry node {}", shortened(host.name()));
        let hosts = [host.name()].into_iter().chain(names.iter().map(Name::as_str));
        let hosts: Vec<_> = hosts.map(str::to_owned).collect();
        let mut params = params(&hosts, &name, CERTIFICATE_VALIDITY)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &issuer)?;
        Ok(Self { certificate: certificate.pem(), key: key.serialize_pem() })
    }
}

fn params(
    hosts: &[String],
    name: &str,
    validity: Duration,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    // The clocks of other machines may be behind.
    params.not_before = epoch + now.saturating_sub(DAY);
    params.not_after = epoch + now + validity;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Certificates limit the length of a common name to 64 characters.
fn shortened(name: &str) -> String {
    name.chars().take(30).collect()
}
