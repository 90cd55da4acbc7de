//! Trusts the certificates of a CA file, and the system's beside them, by the rules for clients and members.
//!
//! The library's own HTTP client would take each of them for an unlimited CA, and refuse a bucket whose certificate is its own CA.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use certificates::{ParsedCertificate, PemBlocks, ServerVerifier, TrustedCertificates, tls_provider};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

/// The certificates that a bucket's CA file lists.
#[derive(Clone, Debug)]
pub(super) struct CaFile {
    path: PathBuf,
    listed: TrustedCertificates,
}

impl CaFile {
    /// The error is one line.
    pub(super) fn read(file: &Path) -> Result<CaFile, String> {
        CaFile::read_in_place_of(file, &[])
    }

    /// Refuses a corrupt file that may have lost one of the CAs `in_use`, because the file may be half written.
    fn read_in_place_of(file: &Path, in_use: &[CertificateDer<'_>]) -> Result<CaFile, String> {
        let pem = text::TypedFile::read(file).and_then(|typed| typed.pem());
        let pem = pem.map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let blocks = PemBlocks::parse(&pem);
        let found = blocks.certificates();
        if found.is_empty() {
            return Err(format!("{} has no certificate in PEM", file.display()));
        }
        if blocks.may_have_lost(in_use) {
            return Err(format!("{} is damaged", file.display()));
        }
        if blocks.is_corrupt() {
            tracing::warn!(file = %file.display(), "a PEM block of the bucket's CAs is damaged; repair or remove it");
        }

        let listed = TrustedCertificates::new(found);
        let listed =
            listed.map_err(|why| format!("{} has a certificate that cannot be read: {why}", file.display()))?;
        Ok(CaFile { path: file.to_owned(), listed })
    }

    /// Also trusts the CA of a proxy, in PEM, and the system's CAs if `with_system` is set.
    pub(super) fn tls(&self, proxy_ca: &str, with_system: bool) -> Result<ClientConfig, Error> {
        let mut others = PemBlocks::parse(proxy_ca.as_bytes()).certificates();
        if with_system {
            // A system without CAs, or with an unreadable one, needs none of them here.
            let of_system = rustls_native_certs::load_native_certs().certs.into_iter();
            others.extend(of_system.filter(|certificate| ParsedCertificate::parse(certificate).is_ok()));
        }

        let loaded = Mutex::new((self.clone(), self.verifier(&others)?));
        let verifier = Arc::new(ReloadingVerifier { others, loaded });
        let mut config = ClientConfig::builder_with_provider(Arc::new(tls_provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        // A resumed session verifies nothing, so it would outlast an expiry.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn verifier(&self, others: &[CertificateDer<'static>]) -> Result<Arc<ServerVerifier>, Error> {
        let all = TrustedCertificates::new([self.listed.certificates(), others].concat())?;
        Ok(Arc::new(ServerVerifier::new(all)))
    }
}

/// Reads the file again for each handshake. That blocks only the bucket's own runtime.
#[derive(Debug)]
struct ReloadingVerifier {
    others: Vec<CertificateDer<'static>>,
    loaded: Mutex<(CaFile, Arc<ServerVerifier>)>,
}

impl ReloadingVerifier {
    /// A file that cannot be loaded changes nothing. A pipe, as of `<(...)`, can be read only once.
    fn reload(&self) -> Result<(), Error> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, verifier) = &mut *loaded;
        if file.path.is_file()
            && let Ok(new) = CaFile::read_in_place_of(&file.path, file.listed.certificates())
            && new.listed != file.listed
        {
            *verifier = new.verifier(&self.others)?;
            *file = new;
        }
        Ok(())
    }

    fn in_use(&self) -> Arc<ServerVerifier> {
        Arc::clone(&self.loaded.lock().unwrap_or_else(PoisonError::into_inner).1)
    }
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for ReloadingVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        stapled: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.reload()?;
        self.in_use().verify_server_cert(own, intermediates, host, stapled, now)
    }

    fn verify_tls12_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.in_use().verify_tls12_signature(text, by, signed)
    }

    fn verify_tls13_signature(&self, text: &[u8], by: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Signed {
        self.in_use().verify_tls13_signature(text, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.in_use().supported_verify_schemes()
    }
}
