//! All limits of connections, each with its effect.

use std::time::Duration;

/// The limits of connections.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Open connections on all addresses together. A further connection evicts an idle one, or waits.
    pub connections_max: usize,
    /// Time for the TLS handshake, and again for the first bytes of HTTP; a slower connection is closed.
    pub handshake_timeout: Duration,
    /// An HTTP/1 connection that takes longer between or within request heads is closed.
    pub head_timeout: Duration,
    /// Decoded headers of one request; a request with more is answered with status 431.
    pub header_bytes_max: u32,
    /// Streams open on one connection; a further one is refused. `u32::MAX` means no limit.
    pub streams_max: u32,
    /// Streams that the client reset before they were accepted; one more ends the connection.
    pub pending_resets_max: usize,
    /// Streams reset here for the client's mistakes; one more ends the connection.
    pub local_resets_max: usize,
    /// Bytes that a client may send on one stream before it must wait.
    pub stream_window_bytes: u32,
    /// Bytes that a client may send on one connection before it must wait.
    pub connection_window_bytes: u32,
    /// Bytes buffered per stream for a slow reader; then the sender waits.
    pub send_buffer_bytes: usize,
    /// Silence after which a client is pinged.
    pub keepalive_interval: Duration,
    /// How long a ping may stay unanswered; then the connection is closed.
    pub keepalive_timeout: Duration,
    /// The largest message; a request with a larger one ends with ResourceExhausted.
    pub message_bytes_max: usize,
}

impl Limits {
    /// The value of SETTINGS_MAX_CONCURRENT_STREAMS. Without a limit the setting is left out, as Go's gRPC server does.
    pub(super) fn advertised_streams_max(&self) -> Option<u32> {
        if self.streams_max == u32::MAX { None } else { Some(self.streams_max) }
    }
}
