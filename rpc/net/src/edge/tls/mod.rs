//! TLS: certificates from files, loaded again when they change, and one way to verify clients for every endpoint.

mod accept;
mod config;
mod dialled;
mod files;
mod hosts;
mod member_certificate;
mod name;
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
pub use files::Named;
pub use name::ClientName;
pub(super) use refusals::tell;
pub use reload::Tls;
pub use settings::{Allowed, ClientCertificates, SelfSigned, TlsSettings, Versions};
