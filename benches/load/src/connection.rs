//! Calls straight over HTTP/2, for the requests that are measured: a general client takes more CPU time for them than the server.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{Builder, SendRequest};
use h2::{Ping, PingPong, RecvStream, SendStream};
use http::header::{CONTENT_TYPE, HeaderValue, TE, USER_AGENT};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, Request, Uri};
use prost::Message;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, DuplexStream, duplex, join, split};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

use crate::chunks::Chunks;
use crate::{Common, Failure};

/// Bytes that the socket gets or gives at once. What comes is looked at while it is in the processor's cache.
const AT_ONCE: usize = 64 * 1024;

/// Bytes that a server may send before it hears that they were read, of one reply and of all: as many as tonic allows.
const REPLY_WINDOW: u32 = 2 << 20;
const WINDOW: u32 = 5 << 20;

/// The header that says how a call went.
const STATUS: &str = "grpc-status";

/// A connection that clients share by cloning it.
#[derive(Clone)]
pub(crate) struct Connection {
    requests: SendRequest<Bytes>,
    scheme: Scheme,
    server: Authority,
    got_data: Arc<Notify>,
    /// The token of a login, for the calls from now on.
    pub(crate) token: Option<HeaderValue>,
}

impl Connection {
    /// Connects with the certificate of `common`.
    pub(crate) async fn of(common: &Common) -> Result<Connection, Failure> {
        Connection::open(&common.endpoint, common.tls.clone()).await
    }

    /// Connects to a URL.
    pub(crate) async fn open(endpoint: &str, tls: Option<Arc<ClientConfig>>) -> Result<Connection, Failure> {
        let server = endpoint.parse::<Uri>()?.into_parts().authority.ok_or("the endpoint names no server")?;
        let socket = TcpStream::connect(server.as_str()).await?;
        socket.set_nodelay(true)?;
        // h2 reads 8 KiB at a time, and rustls 4 KiB. The buffer saves their system calls.
        let socket = BufReader::with_capacity(AT_ONCE, socket);

        let got_data = Arc::new(Notify::new());
        let (scheme, requests) = if let Some(tls) = tls {
            let socket = TlsConnector::from(tls).connect(server.host().to_owned().try_into()?, socket).await?;
            (Scheme::HTTPS, handshake(socket, Arc::clone(&got_data)).await?)
        } else {
            (Scheme::HTTP, handshake(socket, Arc::clone(&got_data)).await?)
        };
        Ok(Connection { requests, scheme, server, got_data, token: None })
    }

    /// Makes a call and takes its one reply.
    pub(crate) async fn call<R>(&mut self, path: &'static str, request: &impl Message) -> Result<R, Failure>
    where
        R: Message + Default,
    {
        let (mut reply, mut bytes) = (self.begin(path, request).await?, Vec::new());
        while let Some(chunk) = reply.next().await? {
            bytes.extend_from_slice(&chunk);
        }
        match bytes.split_first_chunk::<5>() {
            Some(([0, length @ ..], message)) if u32::from_be_bytes(*length) == u32::try_from(message.len())? => {
                Ok(R::decode(message)?)
            }
            _ => Err("the reply is not one message".into()),
        }
    }

    /// Makes a call and leaves the replies as they come: messages, each behind a zero and its length.
    pub(crate) async fn begin(&mut self, path: &'static str, request: &impl Message) -> Result<Replies, Failure> {
        Ok(self.start(path, framed(request)?, true).await?.1)
    }

    /// Like `begin`, for a call with further requests.
    pub(crate) async fn converse(
        &mut self,
        path: &'static str,
        first: &impl Message,
    ) -> Result<(Requests, Replies), Failure> {
        self.start(path, framed(first)?, false).await
    }

    async fn start(&mut self, path: &'static str, first: Bytes, is_last: bool) -> Result<(Requests, Replies), Failure> {
        let uri = Uri::builder().scheme(self.scheme.clone()).authority(self.server.clone());
        let mut head = Request::post(uri.path_and_query(PathAndQuery::from_static(path)).build()?)
            .header(TE, HeaderValue::from_static("trailers"))
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(USER_AGENT, HeaderValue::from_static("load"))
            .body(())?;
        if let Some(token) = &self.token {
            head.headers_mut().insert("token", token.clone());
        }
        poll_fn(|context| self.requests.poll_ready(context)).await?;
        let (answer, mut body) = self.requests.send_request(head, false)?;
        body.send_data(first, is_last)?;
        let answer = answer.await?;
        // A call that fails at once has no body.
        if answer.headers().contains_key(STATUS) {
            check(answer.headers())?;
        }
        let got_data = Arc::clone(&self.got_data);
        Ok((Requests { body }, Replies { body: answer.into_body(), begun: Chunks::default(), got_data }))
    }
}

/// Speaks HTTP/2 over a socket, until all calls have ended and all clones of the result are dropped.
async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Send + 'static,
    got_data: Arc<Notify>,
) -> Result<SendRequest<Bytes>, Failure> {
    // h2 writes each long frame by itself. Behind a pipe, the requests of all clients go out in one write.
    let (incoming, outgoing) = split(socket);
    let (pipe, end) = duplex(AT_ONCE);
    tokio::spawn(forward(end, outgoing));

    let mut builder = Builder::new();
    builder.initial_window_size(REPLY_WINDOW).initial_connection_window_size(WINDOW);
    let (requests, mut connection) = builder.handshake(join(incoming, pipe)).await?;
    let pings = connection.ping_pong().ok_or("the connection sends no PINGs")?;
    tokio::spawn(async move {
        // The calls report a connection that has failed.
        tokio::select! {
            _ = connection => {}
            _ = ping_after_data(pings, &got_data) => {}
        }
    });
    Ok(requests)
}

/// As etcd's Go client measures its window: data that arrives while no PING is under way is answered with one.
async fn ping_after_data(mut pings: PingPong, got_data: &Notify) {
    loop {
        got_data.notified().await;
        if pings.ping(Ping::opaque()).await.is_err() {
            // The connection still has to end its calls.
            return std::future::pending().await;
        }
    }
}

async fn forward(mut pipe: DuplexStream, mut socket: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    let mut bytes = Vec::with_capacity(AT_ONCE);
    while pipe.read_buf(&mut bytes).await? > 0 {
        socket.write_all(&bytes).await?;
        socket.flush().await?;
        bytes.clear();
    }
    socket.shutdown().await
}

/// A message behind a zero and its length.
pub(crate) fn framed(request: &impl Message) -> Result<Bytes, Failure> {
    let length = request.encoded_len();
    let mut message = BytesMut::with_capacity(5 + length);
    message.put_u8(0);
    message.put_u32(u32::try_from(length)?);
    request.encode(&mut message)?;
    Ok(message.freeze())
}

/// The client's side of a call with several requests.
pub(crate) struct Requests {
    body: SendStream<Bytes>,
}

impl Requests {
    /// Queues a request. Errors: the call has ended.
    pub(crate) fn send(&mut self, request: &impl Message) -> Result<(), Failure> {
        Ok(self.body.send_data(framed(request)?, false)?)
    }
}

/// What a server sends for a call.
pub(crate) struct Replies {
    body: RecvStream,
    /// The bytes that `message` has read and not yet returned.
    begun: Chunks,
    got_data: Arc<Notify>,
}

impl Replies {
    /// The next bytes, as many as there are; nothing after the last ones. Errors: the call failed, which may be known only then.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(chunk) = self.body.data().await.transpose()? else {
            check(&self.body.trailers().await?.unwrap_or_default())?;
            return Ok(None);
        };
        self.got_data.notify_waiters();
        self.body.flow_control().release_capacity(chunk.len())?;
        Ok(Some(chunk))
    }

    /// The next message and its length. Fields that `M` lacks are skipped in place. Errors: the stream has ended.
    pub(crate) async fn message<M: Message + Default>(&mut self) -> Result<(M, usize), Failure> {
        loop {
            if let Some(message) = self.begun.message()? {
                return Ok(message);
            }
            let chunk = self.next().await?.ok_or("the stream has ended")?;
            self.begun.push(chunk);
        }
    }
}

/// The gRPC code of a call that the server has refused.
pub(crate) fn code_of(failure: &Failure) -> Option<Code> {
    failure.downcast_ref().map(Status::code)
}

fn check(headers: &HeaderMap) -> Result<(), Failure> {
    if headers.get(STATUS).is_some_and(|status| status == "0") {
        return Ok(());
    }
    Err(Status::from_header_map(headers).ok_or("the server did not say how the call went")?.into())
}
