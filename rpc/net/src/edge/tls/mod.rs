//! TLS: certificates from files, loaded again when they change, and one way to verify clients for every endpoint.

mod accept;
mod backup_ca;
mod caller_host;
#[cfg(test)]
mod chain_tests;
mod config;
#[cfg(test)]
mod der_elements;
mod dialled;
mod expiry;
mod files;
mod host_check;
#[cfg(test)]
mod key_tests;
mod name;
mod peer_trust;
mod refusals;
mod reload;
mod self_check;
mod self_signed;
mod settings;
pub mod suites;
#[cfg(test)]
pub(super) mod tests;
#[cfg(test)]
mod tool_tests;
#[cfg(test)]
mod trust_tests;
mod verifier;

pub use dialled::DialledStream;
pub use expiry::{CertificateExpiry, CertificateRole, ExpiryStage, LoadedCertificates};
pub use files::Named;
pub use host_check::WrongHost;
pub use name::ClientName;
pub use peer_trust::PeerTrust;
pub(super) use refusals::log_failure;
pub use reload::Tls;
pub use settings::{Allowed, ClientCertificates, SelfSigned, TlsSettings, Versions};
