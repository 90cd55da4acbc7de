//! Finds out what runs at a peer URL, over a connection like those of a member's calls.

use std::io::{self, ErrorKind};
use std::time::Duration;

use http::Uri;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use super::dial;
use crate::settings::PeerTrust;

/// A response header that only etcd sends, so it identifies an etcd.
const CLUSTER_HEADER: &str = "x-etcd-cluster-id:";
const HEAD_BYTES_MAX: u64 = 4096;

/// What answers at a peer URL, ordered from the worst outcome to the best.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerProbe {
    /// Nothing answers, for this reason.
    Silent(String),
    /// One side refuses the other's certificate, for this reason. etcd accepts more algorithms than Sternpost.
    Untrusted(String),
    /// A Sternpost, or any other HTTP server.
    OtherProgram,
    Etcd,
}

impl PeerProbe {
    pub async fn of(url: &str, trust: &PeerTrust, limit: Duration) -> PeerProbe {
        timeout(limit, call(url, trust, limit))
            .await
            .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
            .unwrap_or_else(|error| PeerProbe::Silent(error.to_string()))
    }

    /// Turns a TLS error into `Untrusted`. Its kind is `InvalidData` or `Other`, which errors of the OS never have.
    fn of_tls_failure(error: io::Error) -> io::Result<PeerProbe> {
        match error.kind() {
            ErrorKind::InvalidData | ErrorKind::Other => Ok(PeerProbe::Untrusted(error.to_string())),
            _ => Err(error),
        }
    }
}

async fn call(url: &str, trust: &PeerTrust, limit: Duration) -> io::Result<PeerProbe> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let stream = dial::open(&uri, trust.source, limit).await?;
    if uri.scheme_str() != Some("https") {
        return ask_for_members(stream, authority).await;
    }

    let asked = match trust.shake_hands(dial::host(&uri), stream, b"http/1.1").await {
        // etcd checks the caller's certificate for its names and revocation after the handshake, and then only closes
        // the connection. So treat a closed connection as a refused certificate.
        Ok(stream) => ask_for_members(stream, authority).await.map_err(|error| match error.kind() {
            ErrorKind::InvalidData => error,
            _ => io::Error::other("it hangs up after the handshake; unless it is stopping, it refuses this member"),
        }),
        Err(error) => Err(error),
    };
    asked.or_else(PeerProbe::of_tls_failure)
}

/// Sends `GET /members`, as a bootstrapping etcd does, and tells from the response headers whether an etcd answers.
async fn ask_for_members(mut stream: impl AsyncRead + AsyncWrite + Unpin, authority: &str) -> io::Result<PeerProbe> {
    let request = format!("GET /members HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;

    let mut lines = BufReader::new(stream.take(HEAD_BYTES_MAX)).lines();
    if !lines.next_line().await?.is_some_and(|status| status.starts_with("HTTP/")) {
        return Err(io::Error::new(ErrorKind::UnexpectedEof, "it closes the connection without an answer"));
    }
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        if line.to_ascii_lowercase().starts_with(CLUSTER_HEADER) {
            return Ok(PeerProbe::Etcd);
        }
    }
    Ok(PeerProbe::OtherProgram)
}
