//! Trusts the certificates of a CA file, and the system's beside them, by the rules for clients and members.
//!
//! The library's own HTTP client would take each of them for an unlimited CA, and refuse a bucket whose certificate is its own CA.

use std::path::Path;
use std::sync::Arc;

use certificates::{ParsedCertificate, ServerVerifier, TrustedCertificates};
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, Error};

/// The certificates that a bucket's CA file lists.
#[derive(Clone, Debug)]
pub(super) struct CaFile(Vec<CertificateDer<'static>>);

impl CaFile {
    /// The error is one line.
    pub(super) fn read(file: &Path) -> Result<CaFile, String> {
        let pem = crate::TypedFile::read(file).and_then(|typed| typed.pem());
        let pem = pem.map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let found = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>().unwrap_or_default();
        if found.is_empty() {
            return Err(format!("{} has no certificate in PEM", file.display()));
        }

        let checked = TrustedCertificates::new(found.clone());
        checked.map_err(|why| format!("{} has a certificate that cannot be read: {why}", file.display()))?;
        Ok(CaFile(found))
    }

    /// Also trusts the CA of a proxy, in PEM, and the system's CAs if `with_system` is set.
    pub(super) fn tls(&self, proxy_ca: &str, with_system: bool) -> Result<ClientConfig, Error> {
        let mut all = self.0.clone();
        all.extend(CertificateDer::pem_slice_iter(proxy_ca.as_bytes()).map_while(Result::ok));
        if with_system {
            // A system without CAs, or with an unreadable one, needs none of them here.
            let of_system = rustls_native_certs::load_native_certs().certs.into_iter();
            all.extend(of_system.filter(|certificate| ParsedCertificate::parse(certificate).is_ok()));
        }

        let verifier = Arc::new(ServerVerifier::new(TrustedCertificates::new(all)?));
        let mut config =
            ClientConfig::builder().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
        // A resumed session verifies nothing, so it would outlast an expiry.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
