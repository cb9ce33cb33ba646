//! Authorities and certificates for the tests of other crates.

use std::fs;
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn generate() -> Self {
        Self::until(4_000)
    }

    /// Generates an authority that expires when `year` begins.
    pub fn until(year: i32) -> Self {
        let (params, key) = authority_until(year);
        Self(CertifiedIssuer::self_signed(params, key).expect("the parameters are valid"))
    }

    /// Signs an intermediate authority that expires when `year` begins.
    pub fn intermediate_until(&self, year: i32) -> Self {
        let (mut params, key) = authority_until(year);
        params.distinguished_name.push(DnType::CommonName, "intermediate");
        Self(CertifiedIssuer::signed_by(params, key, &self.0).expect("the parameters are valid"))
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn der(&self) -> Vec<u8> {
        self.0.der().to_vec()
    }

    /// Signs a certificate for `host`. Writes it to `node.pem`, its key to `node.key` and this
    /// authority to `ca.pem`. Returns the certificate in DER format.
    pub fn write(&self, dir: &Path, host: &str) -> Vec<u8> {
        let params = CertificateParams::new([host.to_owned()]).expect("the host is valid");
        let key = KeyPair::generate().expect("keys can be generated");
        let certificate = params.signed_by(&key, &self.0).expect("the parameters are valid");
        for (name, text) in [
            ("node.pem", certificate.pem()),
            ("node.key", key.serialize_pem()),
            ("ca.pem", self.pem()),
        ] {
            fs::write(dir.join(name), text).expect("the directory is writable");
        }
        certificate.der().to_vec()
    }
}

fn authority_until(year: i32) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(year, 1, 1);
    (params, KeyPair::generate().expect("keys can be generated"))
}
