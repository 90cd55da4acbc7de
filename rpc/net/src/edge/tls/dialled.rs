//! Verifies the certificate of a dialled member by the rules for callers, for as long as the connection is open.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use certificates::Purpose;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rustls::AlertDescription;
use rustls::pki_types::UnixTime;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tracing::warn;

use super::refusals::reason;
use super::reload::Tls;
use super::settings::TlsSettings;
use crate::edge::WhenWoken;

/// A connection whose reads and writes fail once changed files refuse the other side.
pub struct DialledStream {
    stream: TlsStream<TcpStream>,
    verdict: Verdict,
    has_answered: bool,
}

enum Verdict {
    /// The future resolves with the reason of a refusal.
    Accepted(BoxFuture<'static, String>),
    Refused(String),
}

impl DialledStream {
    /// Takes a connection after its handshake, before any data is sent. Without `rules` it is never refused.
    pub(super) fn verify(stream: TlsStream<TcpStream>, rules: Option<Arc<Tls>>) -> io::Result<DialledStream> {
        let Some(rules) = rules else {
            return Ok(DialledStream {
                stream,
                verdict: Verdict::Accepted(std::future::pending().boxed()),
                has_answered: false,
            });
        };
        let (socket, session) = stream.get_ref();
        let to = socket.peer_addr()?;
        let chain = session.peer_certificates().unwrap_or_default().to_vec();
        if let Some(why) = rules.refusal(Purpose::Server, &chain, UnixTime::now()) {
            return Err(io::Error::other(why));
        }
        let refusal = async move {
            let why = rules.until_refused_as(Purpose::Server, &chain).await;
            warn!(%to, why, "an open connection is closed");
            why
        };
        Ok(DialledStream { stream, verdict: Verdict::Accepted(WhenWoken::new(refusal).boxed()), has_answered: false })
    }

    /// The failure of a handshake in plain words.
    pub(super) fn explain(error: io::Error) -> io::Error {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => io::Error::other("it does not speak TLS at its https:// URL"),
            Some(rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)) => {
                io::Error::other("it shares no cipher suite or signature scheme with this server")
            }
            Some(inner) => io::Error::other(reason(inner, TlsSettings::PEER_FLAGS)),
            None => error,
        }
    }

    /// The stream, unless it is refused. A later refusal wakes the task.
    fn usable(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut TlsStream<TcpStream>>> {
        if let Verdict::Accepted(refusal) = &mut self.verdict
            && let Poll::Ready(why) = refusal.poll_unpin(context)
        {
            self.verdict = Verdict::Refused(why);
        }
        match &self.verdict {
            Verdict::Accepted(_) => Ok(Pin::new(&mut self.stream)),
            Verdict::Refused(why) => Err(io::Error::other(why.clone())),
        }
    }
}

impl AsyncRead for DialledStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = ready!(this.usable(context)?.poll_read(context, into));
        this.has_answered |= read.is_ok();

        Poll::Ready(read.map_err(|error| match error.kind() {
            // A member checks the address only after the handshake, so it sends no alert.
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset if !this.has_answered => io::Error::new(
                error.kind(),
                "it hung up after the TLS handshake, as it does if the caller's certificate is for another host; see its log",
            ),
            _ => error,
        }))
    }
}

impl AsyncWrite for DialledStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().usable(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().usable(context)?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(context)?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(context)?.poll_shutdown(context)
    }
}
