//! Trusts a bucket whose certificate is its own CA, as `openssl req -x509` makes it. The usual verifier refuses that.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Accepts only the very certificates of a CA file.
#[derive(Debug)]
struct ListedCertificates {
    listed: Vec<CertificateDer<'static>>,
    usual: Arc<WebPkiServerVerifier>,
}

/// `None` if the file has no usable certificate.
pub(super) fn config(pem: &[u8]) -> Option<ClientConfig> {
    let verifier = Arc::new(ListedCertificates::of(pem)?);
    Some(ClientConfig::builder().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

impl ListedCertificates {
    fn of(pem: &[u8]) -> Option<ListedCertificates> {
        let listed: Vec<_> = CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());

        let provider = rustls::crypto::ring::default_provider().into();
        let usual = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build().ok()?;
        Some(ListedCertificates { listed, usual })
    }
}

impl ServerCertVerifier for ListedCertificates {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.usual.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The dates are checked before the use of a CA as a server, and have errors of their own.
            Err(Error::InvalidCertificate(CertificateError::Other(_))) if self.listed.contains(certificate) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// For 127.0.0.1, and valid for 30 days around `VALID_AT`.
    const PEM: &str = "-----BEGIN CERTIFICATE-----
MIIBiDCCAS6gAwIBAgIUSGx3E3nKZ45CF/ifDwVZ8/gS4z8wCgYIKoZIzj0EAwIw
ETEPMA0GA1UEAwwGYnVja2V0MB4XDTI2MTIyNzIwMTQ1NFoXDTI3MDEyNjIwMTQ1
NFowETEPMA0GA1UEAwwGYnVja2V0MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
1pt9b8AmZaStJn3oEP4eM1P/lqZVGum+zH0gg6o6SbRPCszMGChkkYum49M9r1xr
ZK1zaLfSPvt2i9JLoom7KaNkMGIwHQYDVR0OBBYEFMnWYNw59ZytuxhW44lBz7uF
Tm/bMB8GA1UdIwQYMBaAFMnWYNw59ZytuxhW44lBz7uFTm/bMA8GA1UdEwEB/wQF
MAMBAf8wDwYDVR0RBAgwBocEfwAAATAKBggqhkjOPQQDAgNIADBFAiEAmnxDT5HM
xusjDH9+H2i+HNW+TcfzZ98AXPoTi8i8IbQCIDBwhkLymbjKMM35jGYaRCR0eSvB
3SzKVMK250BNZx6Q
-----END CERTIFICATE-----";
    const VALID_AT: u64 = 1_799_698_494;

    #[test]
    fn only_the_listed_certificate_passes_with_its_name_and_in_its_time() {
        let passes = |verifier: &ListedCertificates, name: &'static str, seconds| {
            let certificate = CertificateDer::from_pem_slice(PEM.as_bytes()).expect("a certificate");
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            verifier.verify_server_cert(&certificate, &[], &name.try_into().expect("a name"), &[], now).is_ok()
        };

        let mut verifier = ListedCertificates::of(PEM.as_bytes()).expect("a certificate");
        assert!(passes(&verifier, "127.0.0.1", VALID_AT));
        assert!(!passes(&verifier, "127.0.0.2", VALID_AT));
        assert!(!passes(&verifier, "127.0.0.1", VALID_AT + 30 * 86_400));
        verifier.listed.clear();
        assert!(!passes(&verifier, "127.0.0.1", VALID_AT));
    }
}
