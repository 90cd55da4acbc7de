//! TLS: certificates from files, loaded again when they change, and one way to verify clients for every endpoint.

mod accept;
mod certificate;
mod chain;
#[cfg(test)]
mod chain_tests;
mod config;
mod dialled;
mod ec_key;
mod files;
mod hosts;
mod member_certificate;
mod name;
mod name_constraints;
mod peer_trust;
mod policies;
mod refusals;
mod reload;
mod revocation;
mod self_signed;
mod settings;
mod signatures;
pub mod suites;
#[cfg(test)]
pub(super) mod tests;
mod verifier;
mod x509;

pub use dialled::DialledStream;
pub use ec_key::with_public_point;
pub use files::Named;
pub use name::ClientName;
pub use peer_trust::PeerTrust;
pub(super) use refusals::tell;
pub use reload::Tls;
pub use settings::{Allowed, ClientCertificates, SelfSigned, TlsSettings, Versions};
