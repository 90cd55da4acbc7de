//! Decides whether a chain of X.509 certificates is trusted, and accepts none that Go's `crypto/x509` refuses.
//!
//! Every connection's chain is verified here, and so are revocation lists. Every handshake uses [`tls_provider`].
//! The crate reads no file, no socket and no clock: its caller passes the bytes and the time.
//!
//! x509-cert parses, and webpki builds paths and checks signatures. webpki refuses some certificates that Go accepts,
//! and lacks some of Go's rules. So `chain.rs` gives webpki simplified copies, and checks the remaining rules on the
//! originals. Start reading at [`TrustedCertificates::verify`].

mod algorithm;
mod certificate;
mod chain;
mod encoding;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod hosts;
mod keys;
mod locations;
mod name_constraints;
mod names;
mod pem;
mod policies;
mod provider;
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
pub use provider::tls_provider;
pub use refusal::refuse;
pub use revocation::{RevocationError, RevocationList};
pub use server::ServerVerifier;
pub use trusted::{Purpose, TrustedCertificates};
