//! Certificates for mutual TLS: a CA, and one P-256 certificate that serves server and client.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore};

use crate::Failure;

/// The paths of the files, and a client that uses them.
#[derive(Clone)]
pub(crate) struct Certificates {
    pub(crate) ca: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) client: Arc<ClientConfig>,
}

impl Certificates {
    /// Writes new files into a directory.
    pub(crate) fn make(directory: &Path) -> Result<Certificates, Failure> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &ca)?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone())?;
        let mut provider = aws_lc_rs::default_provider();
        // The first choice of Go's clients.
        provider.cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256];
        let mut client = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        let write = |name: &str, text: String| {
            let path = directory.join(name);
            fs::write(&path, text).map(|()| path.display().to_string())
        };
        Ok(Certificates {
            ca: write("ca.crt", ca.pem())?,
            certificate: write("load.crt", certificate.pem())?,
            key: write("load.key", key.serialize_pem())?,
            client: Arc::new(client),
        })
    }
}
