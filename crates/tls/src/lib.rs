//! TLS settings of nodes and clients.
//!
//! A node has one certificate. It presents it to clients, and both ends of a connection between
//! nodes present theirs. The authority file contains the authorities that may sign the certificates
//! of nodes. While an authority is replaced, it contains the old one and the new one.

mod authorities;
mod certificates;
mod files;

pub use authorities::{Authorities, AuthorityError};
pub use certificates::{Certificates, install_provider, is_from_unknown_authority, is_valid_for};
pub use files::{CertificateFiles, TlsError};
pub use rustls;
