//! Posts JSON to the gateway or the web UI, on a connection of its own.

use std::io::ErrorKind;
use std::sync::Arc;

use rustls::ClientConfig;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::Failure;
use crate::calls::timer::Outcome;

/// Of a longer reply, at least this many bytes of its end are kept.
const TAIL_BYTES: usize = 1 << 20;

/// A server of HTTP/1.
pub(super) struct Site {
    address: String,
    tls: Option<Arc<ClientConfig>>,
}

impl Site {
    pub(super) fn new(address: &str, tls: Option<&ClientConfig>) -> Site {
        let for_http1 = |tls: &ClientConfig| {
            let mut tls = tls.clone();
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
            Arc::new(tls)
        };
        Site { address: address.to_owned(), tls: tls.map(for_http1) }
    }

    /// Errors: the status is not 200; the end of the reply lacks `expected`.
    pub(super) async fn post(&self, path: &str, body: &Value, expected: &str) -> Outcome {
        let (address, body) = (&self.address, body.to_string());
        // In version 1.0 a reply has no chunks, and ends with its connection.
        let request = format!(
            "POST {path} HTTP/1.0\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );

        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let tail = match &self.tls {
            Some(tls) => {
                let name = socket.peer_addr()?.ip().into();
                exchange(TlsConnector::from(Arc::clone(tls)).connect(name, socket).await?, &request).await?
            }
            None => exchange(socket, &request).await?,
        };
        if tail.contains(expected) { Ok(()) } else { Err(format!("the reply lacks {expected}").into()) }
    }
}

/// Answers the end of the reply.
async fn exchange(mut socket: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Result<String, Failure> {
    socket.write_all(request.as_bytes()).await?;
    socket.flush().await?;
    let mut status = [0; "HTTP/1.0 200".len()];
    socket.read_exact(&mut status).await?;
    if !status.ends_with(b"200") {
        return Err(format!("the reply is {}", status.escape_ascii()).into());
    }

    let mut tail = Vec::new();
    loop {
        match socket.read_buf(&mut tail).await {
            Ok(0) => break,
            Ok(_) if tail.len() > 8 * TAIL_BYTES => drop(tail.drain(..tail.len() - TAIL_BYTES)),
            Ok(_) => {}
            // A server need not end TLS in order. The caller looks for the reply's last field.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(String::from_utf8_lossy(&tail).into_owned())
}
