//! Tries the peer URL of a running etcd, as far as this member will need it once both run Sternpost.

use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rpc_net::edge::DialledStream;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;

use crate::members::settings::PeerTrust;

const TIMEOUT: Duration = Duration::from_secs(3);

/// What a peer URL does, from the worst to the best.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PeerProbe {
    Unreachable,
    /// With the reason. etcd accepts more algorithms than Sternpost.
    CertificateRefused(String),
    Reachable,
}

impl PeerProbe {
    /// Sends no request. Blocks.
    pub(super) fn of(url: &str, trust: Option<&PeerTrust>) -> PeerProbe {
        let Some((scheme, address)) = url.split_once("://") else { return PeerProbe::Unreachable };
        let mut addresses = address.to_socket_addrs().into_iter().flatten();
        let Some(stream) = addresses.find_map(|address| TcpStream::connect_timeout(&address, TIMEOUT).ok()) else {
            return PeerProbe::Unreachable;
        };

        // The migration replaces the certificates of `--peer-auto-tls`.
        let trust = trust.filter(|trust| scheme == "https" && trust.authorities.is_some());
        let refusal = trust.and_then(|trust| certificate_refusal(stream, address, trust));
        refusal.map_or(PeerProbe::Reachable, PeerProbe::CertificateRefused)
    }
}

/// `None` for any other failure of the handshake too: that may end with etcd, and the certificate stays.
fn certificate_refusal(mut stream: TcpStream, address: &str, trust: &PeerTrust) -> Option<String> {
    let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).ok()?;
    let mut connection = ClientConnection::new(Arc::new(trust.config().ok()?), name).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;

    let error = connection.complete_io(&mut stream).err()?;
    let is_refused = matches!(error.get_ref()?.downcast_ref(), Some(rustls::Error::InvalidCertificate(_)));
    is_refused.then(|| DialledStream::explain(error).to_string())
}
