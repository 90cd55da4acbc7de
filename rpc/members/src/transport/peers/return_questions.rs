//! Delivers *questions* (peer requests other than Raft's messages) to a member that cannot be called. That member
//! fetches, or *collects*, them over a call of its own, and sends each answer in a further call.
//!
//! So a member whose calls a firewall blocks can still publish its name, renew leases and list the others in `status`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;

use axum::body::Body;
use cluster::{ChangeRefusal, MemberChange, PacketReader, packet};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use storage::MemberId;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use super::Peers;
use super::link::WAITING_MAX;
use crate::protocol::{LARGE_BYTES, Lane, PeerAnswer, PeerQuestion};
use crate::transport::dial;

/// The callback that answers a request fetched from another member, as if that member had called this one directly.
pub(crate) struct Answerer(pub(crate) Box<dyn Fn(PeerQuestion) -> BoxFuture<'static, PeerAnswer> + Send + Sync>);

impl fmt::Debug for Answerer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answerer")
    }
}

/// The questions for one member that cannot be called, and that fetches them over its own connection.
#[derive(Debug, Default)]
pub(super) struct CollectedQuestions {
    queue: Option<mpsc::Sender<Vec<u8>>>,
    last_number: u64,
    open: BTreeMap<u64, oneshot::Sender<Vec<u8>>>,
}

impl Peers {
    /// Returns the queue of the questions that the member `to` fetches over its own connection. `None` unless it has
    /// that stream open, probes of it fail, and its serving certificate is neither revoked nor disallowed.
    fn question_queue(&self, to: MemberId) -> Option<mpsc::Sender<Vec<u8>>> {
        let known = self.known();
        let known = known.get(&to).filter(|known| known.probe_failure.is_some() && !known.answer.is_barred)?;
        known.collected_questions.queue.clone().filter(|queue| !queue.is_closed())
    }

    /// True if calls to the member `id` fail, but it fetches this member's questions over its own connection.
    pub(crate) fn collects_questions(&self, id: MemberId) -> bool {
        self.question_queue(id).is_some()
    }

    /// Queues `question` for the member `to`, which fetches it over its own connection, and waits for the answer.
    /// Returns `None` if that member does not collect questions, its queue is full, or its stream ends first.
    pub(super) async fn ask_by_return_path(&self, to: MemberId, question: &PeerQuestion) -> Option<PeerAnswer> {
        let queue = self.question_queue(to)?;
        let (sender, answer) = oneshot::channel();
        let number = {
            let mut known = self.known();
            let collected = &mut known.entry(to).or_default().collected_questions;
            collected.open.retain(|_, asker| !asker.is_closed());
            // Start the question numbers at this process's random incarnation, so that a late answer to an earlier
            // process of this member matches no question of this one.
            collected.last_number = collected.last_number.max(self.own.incarnation.unwrap_or_default() >> 1) + 1;
            collected.open.insert(collected.last_number, sender);
            collected.last_number
        };
        queue.try_send(packet(&PeerAnswer::Question(number, question.clone()))).ok()?;

        let mut reader = PacketReader::default();
        tokio::select! {
            answer = answer => reader.push(&answer.ok()?),
            () = queue.closed() => return None,
        }
        reader.take(LARGE_BYTES).ok()?
    }

    /// Builds the response to `PeerQuestion::CollectQuestions`, which streams this member's questions to the member
    /// `to`. It ends any earlier stream to that member.
    pub(crate) fn questions_for(&self, to: MemberId) -> Body {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        let fresh = CollectedQuestions { queue: Some(queue), ..CollectedQuestions::default() };
        let mut known = self.known();
        let collected = &mut known.entry(to).or_default().collected_questions;
        *collected = CollectedQuestions { last_number: collected.last_number, ..fresh };
        Body::from_stream(stream::unfold(waiting, async |mut waiting: mpsc::Receiver<Vec<u8>>| {
            Some((Ok::<_, Infallible>(waiting.recv().await?), waiting))
        }))
    }

    pub(crate) fn take_reply(&self, from: MemberId, number: u64, answer: &[u8]) {
        let asker = self.known().get_mut(&from).and_then(|known| known.collected_questions.open.remove(&number));
        asker.into_iter().for_each(|asker| drop(asker.send(answer.to_vec())));
    }

    /// Fetches and answers the questions of the member `from` for ever, and retries after each failure. Release 0.9.0
    /// does not support this; fetching its Raft messages works regardless.
    pub(super) async fn keep_answering(&self, from: MemberId) -> Infallible {
        loop {
            let Err(why) = self.answer_collected(from).await;
            debug!(member = %self.label(from), why, "collecting questions failed");
            tokio::time::sleep(self.settings.election).await;
        }
    }

    /// Fetches the questions of the member `from`, and answers each by a call, until a call fails. An answer that
    /// cannot be delivered ends the stream, so that `from` stops waiting for it and can ask again.
    async fn answer_collected(&self, from: MemberId) -> Result<Infallible, String> {
        let Answerer(answer) = self.answerer.get().ok_or("this member has not started")?;
        let (url, greeting) = self.address(from)?;
        let channel = dial::channel(&url, &self.settings.trust, self.settings.election, Lane::Signals)?;
        let mut questions = dial::call(channel, greeting, &PeerQuestion::CollectQuestions, None).await?;
        let reply = async |number: u64, question: PeerQuestion| {
            let answer = match question {
                // `from` cannot call this member, perhaps because a firewall shuts `from` out on purpose. So, as in
                // etcd, let it publish its own name and URLs, but refuse every other membership change.
                PeerQuestion::Change(id, change) if id != from || !matches!(change, MemberChange::Publish(_)) => {
                    packet(&PeerAnswer::Changed(Err(ChangeRefusal::Unhealthy)))
                }
                question => packet(&answer(question).await),
            };
            self.try_to_ask(from, &PeerQuestion::Reply(number, answer.into())).await
        };

        let mut replies = FuturesUnordered::new();
        loop {
            tokio::select! {
                next = questions.next(LARGE_BYTES) => match next? {
                    PeerAnswer::Question(number, question) => replies.push(reply(number, question)),
                    _ => return Err("it refuses this member".to_owned()),
                },
                Some(outcome) = replies.next() => if !matches!(outcome?, PeerAnswer::ReplyTaken) {
                    return Err("it refuses an answer".to_owned());
                },
            }
        }
    }
}
