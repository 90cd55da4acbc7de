//! Decides whether a chain of X.509 certificates is trusted, and accepts none that Go's `crypto/x509` refuses.
//!
//! x509-cert parses, and webpki builds paths and checks signatures. `chain.rs` lists the checks that webpki leaves to its caller.

mod algorithm;
mod certificate;
mod chain;
mod encoding;
mod hosts;
mod keys;
mod locations;
mod name_constraints;
mod names;
mod pem;
mod policies;
mod refusal;
mod revocation;
mod server;
mod signatures;
#[cfg(test)]
mod tests;
mod trusted;

pub use certificate::{CertificateSummary, ParsedCertificate, for_webpki};
pub use encoding::Malformed;
pub use hosts::CertifiedHosts;
pub use pem::PemBlocks;
pub use refusal::refuse;
pub use revocation::{RevocationError, RevocationList};
pub use server::ServerVerifier;
pub use trusted::{Purpose, TrustedCertificates};
