//! The certificates of the client URLs, loaded once for everybody who serves them.

use std::sync::{Arc, OnceLock};

use rpc_net::edge::{LoadedCertificates, Tls, TlsSettings};

/// Clones share the loaded files.
#[derive(Clone, Debug)]
pub(crate) struct ClientTls {
    settings: Option<TlsSettings>,
    loaded: Arc<OnceLock<Result<Arc<Tls>, String>>>,
    certificates: Arc<LoadedCertificates>,
}

impl ClientTls {
    /// The files are added to `certificates` once they are loaded.
    pub(crate) fn new(settings: Option<TlsSettings>, certificates: &Arc<LoadedCertificates>) -> ClientTls {
        ClientTls { settings, loaded: Arc::default(), certificates: Arc::clone(certificates) }
    }

    /// True if loading creates a certificate in the data directory, which must be known to be ours first.
    pub(crate) fn creates_files(&self) -> bool {
        self.settings.as_ref().is_some_and(|tls| tls.self_signed.is_some() && !tls.cert_file.exists())
    }

    /// `None` if no URL uses TLS. The error is one line.
    pub(crate) fn load(&self) -> Result<Option<Arc<Tls>>, String> {
        let Some(settings) = &self.settings else { return Ok(None) };
        let load = || Tls::load(settings.clone()).map(Arc::new).inspect(|tls| self.certificates.follow(tls));
        self.loaded.get_or_init(load).clone().map(Some)
    }
}
