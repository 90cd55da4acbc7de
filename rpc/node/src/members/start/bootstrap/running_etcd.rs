//! Finds an etcd at the peer URL of a founder. Its cluster exists already, and an empty one must not take its ids.

use std::io;

use http::Uri;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use super::inquiry::within;
use crate::members::settings::MemberSettings;
use crate::members::transport::dial;

/// Only etcd answers with this header.
const CLUSTER_HEADER: &str = "x-etcd-cluster-id:";
const HEAD_BYTES_MAX: u64 = 4096;

/// False after any failure. Blocks for at most an election timeout; needs a runtime.
pub(super) fn runs_etcd(url: &str, settings: &MemberSettings) -> bool {
    within(settings.election, async { Ok(call(url, settings).await.unwrap_or(false)) }) == Ok(true)
}

async fn call(url: &str, settings: &MemberSettings) -> io::Result<bool> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    if uri.scheme_str() != Some("https") {
        return ask_for_members(dial::open(&uri, settings.election).await?, authority).await;
    }
    ask_for_members(dial::open_tls(&uri, &settings.trust, b"http/1.1", settings.election).await?, authority).await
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
