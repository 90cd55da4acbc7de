//! Finds an etcd at the peer URL of a founder. Its cluster exists already, and an empty one must not take its ids.

use std::io;
use std::sync::Arc;

use http::Uri;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::inquiry::within;
use crate::members::settings::{MemberSettings, PeerTrust};

/// Only etcd answers with this header.
const CLUSTER_HEADER: &str = "x-etcd-cluster-id:";
const HEAD_BYTES_MAX: u64 = 4096;

/// False after any failure. Blocks for at most an election timeout; needs a runtime.
pub(super) fn runs_etcd(url: &str, settings: &MemberSettings) -> bool {
    within(settings.election, async { Ok(call(url, &settings.trust).await.unwrap_or(false)) }) == Ok(true)
}

async fn call(url: &str, trust: &PeerTrust) -> io::Result<bool> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let stream = TcpStream::connect(authority).await?;
    if uri.scheme_str() != Some("https") {
        return ask_for_members(stream, authority).await;
    }
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut config = trust.config().map_err(io::Error::other)?;
    // etcd's members speak HTTP/1.1.
    config.alpn_protocols.clear();
    ask_for_members(TlsConnector::from(Arc::new(config)).connect(name, stream).await?, authority).await
}

/// Asks as a founding etcd does, and reads only the head of the answer.
async fn ask_for_members(mut stream: impl AsyncRead + AsyncWrite + Unpin, authority: &str) -> io::Result<bool> {
    let request = format!("GET /members HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut lines = BufReader::new(stream.take(HEAD_BYTES_MAX)).lines();
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        if line.to_ascii_lowercase().starts_with(CLUSTER_HEADER) {
            return Ok(true);
        }
    }
    Ok(false)
}
