//! The handshake of one connection.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use certificates::ParsedCertificate;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::host_check;
use super::name::{ClientName, common_name};
use super::refusals::{explained, refused};
use super::reload::Tls;
use crate::edge::resolver::SystemNames;
use crate::threads::on_own_thread;

/// Limits the handshakes that check the files at the same time.
static RELOAD_PERMITS: Semaphore = Semaphore::const_new(2);

impl Tls {
    /// Performs the handshake within `time_limit`. Returns the client's name too, if certificates identify users.
    pub(in crate::edge) async fn accept<S>(
        self: Arc<Self>,
        stream: S,
        from: Option<SocketAddr>,
        time_limit: Duration,
        refuses_http2: bool,
    ) -> io::Result<(TlsStream<S>, Option<ClientName>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = async {
            let mut config = self.refreshed(time_limit / 2).await;
            if refuses_http2 {
                Arc::make_mut(&mut config).alpn_protocols.retain(|protocol| protocol != b"h2");
            }
            TlsAcceptor::from(config).accept(stream).await
        };
        let stream = timeout(time_limit, handshake).await?.map_err(|error| {
            match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                // That is the ban's purpose, and worth no warning.
                Some(rustls::Error::NoApplicationProtocol) if refuses_http2 => error,
                _ => explained(error, self.settings.flags, &self.loaded.borrow().expiries),
            }
        })?;

        if let (Some(from), Some([own, ..])) = (from, stream.get_ref().1.peer_certificates()) {
            self.check_host(own, from).await?;
        }

        let client = self.client_name(&stream);
        Ok((stream, client))
    }

    async fn check_host(&self, certificate: &CertificateDer<'_>, from: SocketAddr) -> io::Result<()> {
        if !self.settings.checks_hosts() {
            return Ok(());
        }

        let hosts = ParsedCertificate::parse(certificate).map_err(refused)?.hosts();
        host_check::verify(&hosts, from.ip(), &SystemNames).await.map_err(refused)
    }

    /// Checks the files. A slow file system must not lock anybody out: after `time_limit`, the loaded configuration
    /// serves.
    pub(super) async fn refreshed(self: &Arc<Self>, time_limit: Duration) -> Arc<ServerConfig> {
        let tls = Arc::clone(self);
        match timeout(time_limit, on_own_thread(&RELOAD_PERMITS, move || tls.current())).await {
            Ok(Ok(config)) => config,
            _ => self.in_use(),
        }
    }

    fn client_name<S>(&self, stream: &TlsStream<S>) -> Option<ClientName> {
        self.settings.clients.as_ref().filter(|clients| clients.names_the_user)?;
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        common_name(certificate).map(|name| ClientName(name.into()))
    }
}
