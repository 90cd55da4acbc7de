//! The *return path*: a member that cannot be called *collects* its Raft messages as the response to a call of its own.
//!
//! So a member takes part even if the others cannot resolve its name, or have no certificate yet to call it with TLS.

use std::convert::Infallible;

use axum::body::Body;
use cluster::packet;
use futures_util::StreamExt;
use storage::MemberId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::Peers;
use super::link::{LaneEntrance, Lanes, WAITING_MAX};
use crate::protocol::{LARGE_BYTES, Lane, PeerAnswer, PeerQuestion};
use crate::transport::dial;
use crate::transport::eager_task::EagerHandle;

impl Peers {
    /// Returns the lanes that the member `to` has opened to collect its Raft messages, if probes of it fail and both
    /// lanes are open. Returns `None` if its serving certificate is revoked or disallowed, even if it calls with
    /// another certificate.
    pub(super) fn return_path(&self, to: MemberId) -> Option<Lanes> {
        let known = self.known();
        let known = known.get(&to).filter(|known| known.probe_failure.is_some() && !known.answer.is_barred)?;
        let open = |lane| {
            let queue = known.collected.get(&lane).filter(|queue| !queue.is_closed())?.clone();
            Some(LaneEntrance { queue, connection: EagerHandle::default() })
        };
        Some(Lanes { signals: open(Lane::Signals)?, entries: open(Lane::Entries)? })
    }

    /// Builds the response to `PeerQuestion::Collect`, which streams this member's Raft messages of `lane` to the
    /// member `to`. It ends any earlier stream for that lane.
    pub(crate) fn messages_for(&self, to: MemberId, lane: Lane) -> Body {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        self.known().entry(to).or_default().collected.insert(lane, queue);
        let sent = self.metrics.peers.sent(to);
        Body::from_stream(ReceiverStream::new(waiting).map(move |message| {
            let bytes = packet(&PeerAnswer::Messages(vec![message]));
            sent.inc_by(bytes.len() as u64);
            Ok::<_, Infallible>(bytes)
        }))
    }

    /// Calls the member `from`, and delivers to Raft the messages of `lane` that it streams back, until the call fails.
    pub(super) async fn collect_lane(&self, from: MemberId, lane: Lane) -> Result<Infallible, String> {
        let handle = self.handle.get().ok_or("this member has not started")?;
        let (url, greeting) = self.address(from)?;
        let channel = dial::channel(&url, &self.settings.trust, self.settings.election, lane)?;
        let mut answers = dial::call(channel, greeting, &PeerQuestion::Collect(lane), None).await?;
        let received = self.metrics.peers.received(from);
        while let PeerAnswer::Messages(messages) = answers.next(LARGE_BYTES).await? {
            received.inc_by(std::mem::take(&mut answers.received));
            for message in messages {
                handle.deliver(from, message).await;
            }
        }
        Err("it refuses this member".to_owned())
    }
}
