//! Parses the Raft stream request of a running etcd, which dials each peer ten times a second until it gets a stream.

use http::HeaderMap;
use storage::MemberId;

use super::PeerGreeting;

/// The paths of etcd's Raft streams.
pub(crate) const STREAM_PATHS: &str = "/raft/stream/{*stream}";

/// Identifies the sender of etcd's stream request by the cluster id, member ids and peer URLs in its headers. Returns
/// `None` if an id is missing or malformed.
pub(crate) fn greeting(headers: &HeaderMap) -> Option<PeerGreeting> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let id = |name: &str| u64::from_str_radix(text(name)?, 16).ok();

    Some(PeerGreeting {
        cluster: id("x-etcd-cluster-id")?,
        from: MemberId(id("x-server-from")?),
        to: MemberId(id("x-raft-to")?),
        peer_urls: text("x-peerurls").into_iter().flat_map(|urls| urls.split(',')).map(str::to_owned).collect(),
        ..PeerGreeting::default()
    })
}
