//! The endless request that transports one lane of Raft's messages. It uses `h2` directly, without tonic and hyper.
//!
//! A lane is one of the two connections to a member: one for small signals such as heartbeats, and one for entries.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use h2::client::ResponseFuture;
use h2::{Ping, PingPong, RecvStream, SendStream};
use rpc_net::edge::WhenWoken;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::dial::{self, PeerAddress};
use super::dial_error::DialError;
use super::eager_task::EagerTask;
use crate::protocol::{LARGE_BYTES, Lane, PeerAnswer, PeerGreeting, PeerQuestion};
use crate::settings::MemberSettings;

/// The member to which one lane of Raft's messages is sent, and how to call it.
pub(super) struct LaneTarget<'a> {
    pub(super) url: &'a str,
    pub(super) greeting: PeerGreeting,
    pub(super) lane: Lane,
    pub(super) settings: &'a MemberSettings,
}

/// Connects, and sends packets on `task` until the connection fails or the receiver ends the request.
pub(super) async fn send_all(
    LaneTarget { url, greeting, lane, settings }: LaneTarget<'_>,
    task: &EagerTask,
    packets: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Result<Infallible, DialError> {
    let address = PeerAddress::new(url, &settings.trust, settings.election)?;
    let socket = address.connect().await.map_err(|error| DialError::of_transport(&error))?;
    let (mut requests, mut connection) = h2::client::Builder::new().enable_push(false).handshake(socket).await?;
    let pings = connection.ping_pong().expect("the connection is new");

    let (head, first) = dial::request(greeting, &PeerQuestion::Messages, None).into_parts();
    let mut request = http::Request::from_parts(head, ());
    *request.uri_mut() = address.request_uri();
    let (response, mut body) = requests.send_request(request, false)?;
    body.send_data(first.into(), false)?;

    // Errors of this task are ignored here, because reading the answer reports each of them with its cause.
    let work = async move {
        let writing = write_packets(body, packets).then(|_| pending::<()>());
        tokio::select! {
            biased;
            () = writing => {}
            _ = WhenWoken::new(connection) => {}
        }
    };

    let signs = Notify::new();
    tokio::select! {
        biased;
        never = task.drive(work) => Ok(never),
        ended = read_answers(response, &signs, dial::silence_max(settings)) => ended,
        ended = ping_in_silence(pings, &signs, address.timeout_unit * 9 / 8, address.ping_timeout(lane)) => ended,
    }
}

/// Writes `packets` to the request body. Waits while the receiver's HTTP/2 flow-control window is closed, so that
/// further messages stay in the lane's bounded queue.
async fn write_packets(mut body: SendStream<Bytes>, packets: impl Stream<Item = Vec<u8>>) -> Option<Infallible> {
    let mut packets = pin!(packets);
    loop {
        let bytes = packets.next().await?;

        body.reserve_capacity(1);
        while body.capacity() == 0 {
            poll_fn(|context| body.poll_capacity(context)).await?.ok()?;
        }
        body.send_data(bytes.into(), false).ok()?;
    }
}

async fn read_answers(
    response: ResponseFuture,
    signs: &Notify,
    silence_max: Duration,
) -> Result<Infallible, DialError> {
    let mut answers = dial::answers(response.await?.map(as_body))?;

    answers.silence_max = Some(silence_max);
    let mut answer = answers.next(LARGE_BYTES).await?;
    while matches!(answer, PeerAnswer::Listening) {
        signs.notify_one();
        answer = answers.next(LARGE_BYTES).await?;
    }

    Err(DialError::Other(match answer {
        PeerAnswer::Refused(refusal) => format!("it refuses this member: {refusal}"),
        _ => "it ended the stream".to_owned(),
    }))
}

fn as_body(mut received: RecvStream) -> Body {
    Body::from_stream(stream::poll_fn(move |context| {
        let chunk = ready!(received.poll_data(context));
        let release = |bytes: Bytes| received.flow_control().release_capacity(bytes.len()).map(|()| bytes);
        Poll::Ready(chunk.map(|chunk| chunk.and_then(release)))
    }))
}

/// Sends an HTTP/2 ping whenever no keep-alive has arrived for `silence`; `signs` is notified of each keep-alive. Fails
/// if a ping gets no answer within `ping_timeout`.
async fn ping_in_silence(
    mut pings: PingPong,
    signs: &Notify,
    silence: Duration,
    ping_timeout: Duration,
) -> Result<Infallible, DialError> {
    loop {
        if timeout(silence, signs.notified()).await.is_err() {
            timeout(ping_timeout, pings.ping(Ping::opaque())).await.map_err(|_| DialError::TimedOut)??;
        }
    }
}
