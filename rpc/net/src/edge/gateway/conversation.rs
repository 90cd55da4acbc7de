//! The messages of an open websocket, up to its Close frame.
//!
//! Nothing is read while a reply or a pong waits for the socket, so a client that never reads is slowed down.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, Stream, StreamExt, TryStreamExt, stream};
use rpc_wire::status;
use tokio::io::{self, AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_websockets::{CloseCode, Config, Error, Limits, Message, ServerBuilder, WebSocketStream};
use tonic::Status;

use super::charged::{ChargedReader, SocketMemory};
use super::requests::json_bytes_max;
use super::{JsonCall, error_json};
use crate::edge::connection::CLOSE_GRACE;
use crate::memory::MemoryAccount;

/// Time for the client to close its side. Closing a socket with unread bytes resets it, which can destroy the Close frame.
const LINGER: Duration = Duration::from_secs(2);
/// A Close frame can contain 125 bytes, its code included.
const REASON_BYTES_MAX: usize = 123;
/// The head of a client's control frame.
const CONTROL_HEAD_BYTES: usize = 6;

/// The content of a Close frame.
pub(in crate::edge) struct CloseReason {
    code: CloseCode,
    reason: String,
}

impl CloseReason {
    fn new(code: CloseCode, reason: &str) -> CloseReason {
        let end = (0..=REASON_BYTES_MAX).rfind(|end| reason.is_char_boundary(*end)).unwrap_or(0);
        CloseReason { code, reason: reason.get(..end).unwrap_or_default().to_owned() }
    }

    pub(in crate::edge) fn slot_is_needed() -> CloseReason {
        CloseReason::new(CloseCode::SERVICE_OVERLOAD, "another connection needs the place of this silent one")
    }

    pub(in crate::edge) fn server_stops() -> CloseReason {
        CloseReason::of(&status::stopped())
    }

    fn of(failure: &Status) -> CloseReason {
        let code = match status::http_status(failure).as_u16() {
            429 => CloseCode::SERVICE_OVERLOAD,
            503 => CloseCode::GOING_AWAY,
            ..500 => CloseCode::POLICY_VIOLATION,
            _ => CloseCode::INTERNAL_SERVER_ERROR,
        };
        CloseReason::new(code, failure.message())
    }
}

/// Runs `call` over an upgraded connection, until it ends or `close_request` ends it.
pub(super) async fn converse(
    call: JsonCall,
    connection: impl AsyncRead + AsyncWrite,
    close_request: impl Future<Output = CloseReason>,
) {
    let limits = Limits::default().max_payload_len(Some(json_bytes_max(&call.grpc)));
    // Some clients drop a message that comes in several frames.
    let config = Config::default().frame_size(usize::MAX);
    let memory = SocketMemory::new(&call.grpc.memory);
    let (reader, writer) = io::split(connection);
    let mut socket =
        ServerBuilder::new().config(config).limits(limits).serve(io::join(ChargedReader::new(reader, &memory), writer));
    let mut close_request = pin!(close_request);
    let orderly = async {
        let close_reason = exchange(&mut socket, call, &memory).await;
        close(&mut socket, close_reason).await
    };
    let closed = tokio::select! {
        closed = orderly => closed,
        () = memory.exhausted() => close_in_haste(&mut socket, CloseReason::of(&status::no_memory())).await,
        close_reason = &mut close_request => return drop(close_in_haste(&mut socket, close_reason).await),
    };
    let mut reader = socket.into_inner().into_inner().0.reader;
    drop(memory);
    if closed.is_ok() {
        let mut nowhere = io::sink();
        tokio::select! {
            _ = timeout(LINGER, io::copy(&mut reader, &mut nowhere)) => {}
            _ = close_request => {}
        }
    }
}

/// Passes requests and replies until either side ends.
async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<S>,
    call: JsonCall,
    memory: &SocketMemory,
) -> CloseReason {
    let in_stream = call.route.streams_responses;
    let (requests, received) = mpsc::channel(1);
    let mut replies = pin!(replies(call, received, Arc::clone(&memory.replies)));
    let mut unsent: Option<Bytes> = None;
    loop {
        let written = tokio::select! {
            // Goes on after the last request, to answer pings and to notice that the client has left.
            message = socket.next(), if unsent.is_none() => match message {
                Some(Ok(message)) if message.is_text() || message.is_binary() => {
                    unsent = Some(message.into_payload().into());
                    Ok(())
                }
                Some(Ok(control)) => {
                    // It may come between the frames of a message.
                    memory.received.release(CONTROL_HEAD_BYTES + control.as_payload().len());
                    socket.flush().await
                }
                Some(Err(error)) => Err(error),
                None => return CloseReason::new(CloseCode::GOING_AWAY, "the client has closed its side"),
            },
            permit = requests.reserve(), if unsent.is_some() => {
                if let (Ok(permit), Some(request)) = (permit, unsent.take()) {
                    permit.send(request);
                }
                memory.received.release(usize::MAX);
                Ok(())
            }
            reply = replies.try_next() => match reply {
                Ok(Some(reply)) => socket.send(line(reply)).await,
                Ok(None) => return CloseReason::new(CloseCode::NORMAL_CLOSURE, "the call is answered"),
                Err(failure) => {
                    drop(socket.send(line(error_json(&failure, in_stream))).await);
                    return CloseReason::of(&failure);
                }
            },
        };
        match written {
            Ok(()) => {}
            Err(Error::PayloadTooLong { max_len, .. }) => {
                return CloseReason::new(CloseCode::MESSAGE_TOO_BIG, status::json_too_long(max_len).message());
            }
            Err(error) => return CloseReason::new(CloseCode::PROTOCOL_ERROR, &error.to_string()),
        }
    }
}

/// Begins the call and yields its replies, each a whole message.
fn replies(
    call: JsonCall,
    requests: mpsc::Receiver<Bytes>,
    memory: Arc<MemoryAccount>,
) -> impl Stream<Item = Result<String, Status>> {
    let begun = stream::once(call.begin(ReceiverStream::new(requests).map(Ok).boxed(), memory));
    let all = begun.map_ok(|replies| {
        stream::try_unfold(replies.unsplit(), |mut replies| async move {
            Ok::<_, Status>(replies.next().await?.map(|reply| (reply, replies)))
        })
    });
    all.try_flatten()
}

/// Sends the Close frame and ends the server's side of the connection.
async fn close<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<S>,
    close_reason: CloseReason,
) -> Result<(), Error> {
    match socket.send(Message::close(Some(close_reason.code), &close_reason.reason)).await {
        // The library has queued its own Close frame: for a broken or long frame, or in reply to the client's.
        Err(Error::AlreadyClosed) => socket.flush().await?,
        sent => sent?,
    }
    Ok(socket.get_mut().shutdown().await?)
}

/// Like `close`, but does not wait for a client that does not read.
async fn close_in_haste<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<S>,
    close_reason: CloseReason,
) -> Result<(), Error> {
    timeout(CLOSE_GRACE, close(socket, close_reason)).await.map_err(|late| Error::Io(late.into()))?
}

fn line(mut json: String) -> Message {
    json.truncate(json.trim_end().len());
    Message::text(json)
}
