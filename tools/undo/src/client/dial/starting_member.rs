//! Asks a starting member what it is waiting for. Such a member refuses gRPC, but answers `/readyz` over HTTP/1.

use std::io;

use rpc_wire::status;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The advice for the user of a starting server.
pub const AWAIT_START: &str = "wait until `sternpost health` passes, or name another member in --endpoints; \
                                      if it lasts, the server's log has the cause";
/// The message for a server that refuses HTTP/2 and gives no reason, for example at a URL that serves no `/readyz`.
pub(super) const MAY_BE_STARTING: &str = "the server takes no gRPC connection: either the member is starting or \
                                          migrating, and its log has the cause, or this is not its client port";
/// The most bytes of a response that are read.
const RESPONSE_BYTES_MAX: u64 = 16 << 10;

/// Returns the whole response to `/readyz`, with status line and headers. Fails if the server does not speak HTTP/1 on
/// this connection.
pub(super) async fn readiness(mut stream: impl AsyncRead + AsyncWrite + Unpin, authority: &str) -> io::Result<String> {
    // Use HTTP/1.0, so that the server sends no chunked body, and closes the connection after the response.
    stream.write_all(format!("GET /readyz HTTP/1.0\r\nhost: {authority}\r\n\r\n").as_bytes()).await?;
    stream.flush().await?;

    let mut response = Vec::new();
    // Ignore read errors: the response is usable even if the server closes without a TLS `close_notify`.
    drop(stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await);
    if !response.starts_with(b"HTTP/1.") {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Extracts the "not ready" error, which names the stage of the start, from a `/readyz` response. `None` if there is
/// none.
pub(super) fn refusal_in(response: &str) -> Option<String> {
    let opening = status::not_ready("");
    let refusal = response.get(response.find(opening.message())?..)?.lines().next()?;
    Some(objects::escaped_line(refusal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_refusal_of_a_starting_server_is_taken_from_a_response() {
        let refusal = "etcdserver: not ready: the server imports the data of etcd";
        let starting = format!("HTTP/1.0 503\r\n\r\n[+]a ok\n[-]linearizable_read failed: {refusal}\n[+]b ok\n");
        assert_eq!(refusal_in(&starting).as_deref(), Some(refusal));

        for other in ["HTTP/1.0 200\r\n\r\nok\n", "HTTP/1.0 404\r\n\r\n", "HTTP/1.0 503\r\n\r\nnot ready\n"] {
            assert_eq!(refusal_in(other), None);
        }
    }
}
