//! Trusts the certificates of a CA file by the rules for clients and members, beside the system's CAs.
//!
//! The library's own HTTP client would take each of them for an unlimited CA, and refuse a bucket whose certificate is its own CA.

use std::path::Path;
use std::sync::Arc;

use certificates::{ServerVerifier, TrustedCertificates};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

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
        let of_proxy = CertificateDer::pem_slice_iter(proxy_ca.as_bytes()).map_while(Result::ok);
        let file = ServerVerifier::new(TrustedCertificates::new(self.0.iter().cloned().chain(of_proxy).collect())?);

        let builder = ClientConfig::builder();
        // A system without CAs needs none here.
        let system =
            with_system.then(|| rustls_platform_verifier::Verifier::new(Arc::clone(builder.crypto_provider())));
        let verifier = FileOrSystem { file, system: system.and_then(Result::ok) };
        Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
    }
}

#[derive(Debug)]
struct FileOrSystem {
    file: ServerVerifier,
    system: Option<rustls_platform_verifier::Verifier>,
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for FileOrSystem {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.file.verify_server_cert(own, intermediates, name, ocsp, now);
        let (Err(refusal), Some(system)) = (&verdict, &self.system) else { return verdict };

        match system.verify_server_cert(own, intermediates, name, ocsp, now) {
            // If the file has the issuer, its reason says more.
            Err(_) if *refusal != CertificateError::UnknownIssuer.into() => verdict,
            of_system => of_system,
        }
    }

    fn verify_tls12_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.file.verify_tls12_signature(text, by, signed)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.file.verify_tls13_signature(text, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.file.supported_verify_schemes()
    }
}
