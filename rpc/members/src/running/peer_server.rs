//! Serves a member's peer URLs: checks each caller's identity, and answers its request.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use cluster::guards::last_copy::TermEnds;
use cluster::{ChangeRefusal, Departure, packet};
use futures_util::{StreamExt, stream};
use rpc_net::edge::{SameTask, WhenWoken, origin_of};
use rpc_net::threads::{on_own_thread, until_aligned_tick};
use storage::{Error, MemberId};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{info, warn};

use super::displacement;
use super::membership::Membership;
use super::traffic_reports::{answer_with_conflicts, own_traffic};
use crate::adoption_marker;
use crate::protocol::{
    ClusterReport, LARGE_BYTES, MemberProfile, PacketStream, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal,
    PeerRequest,
};
use crate::transport::listener::PeerHandler;

/// Limits the snapshots that are sent at once. Each keeps pages of the database file from being reused.
static SENDING: Semaphore = Semaphore::const_new(2);
static HASHING: Semaphore = Semaphore::const_new(1);
/// A snapshot transfer is ended if the receiver accepts no chunk for this long.
const STALLED: Duration = Duration::from_secs(30);

impl PeerHandler for Membership {
    async fn handle(self: Arc<Self>, request: PeerRequest) -> Body {
        let PeerRequest { greeting, question, login, extensions, rest: packets } = request;
        if greeting.incarnation == self.peers.own.incarnation {
            self.peers.note_reached();
            return packet(&PeerAnswer::NotNow).into();
        }

        let is_newcomer = greeting.cluster == 0
            && matches!(question, PeerQuestion::Members | PeerQuestion::IsFounding | PeerQuestion::Rejoin(_));
        // Initial members ask for `Members` before their cluster exists, so that request never stops this member.
        if ![0, self.peers.own.cluster].contains(&greeting.cluster) && !matches!(question, PeerQuestion::Members) {
            self.hear_other_cluster(greeting.clone()).await;
        }

        let refusal = if is_newcomer {
            self.peers.settings.identity().refusal_of_outsider(&greeting)
        } else if self.give_way_to_successor(&greeting).await {
            Some(PeerRefusal::Stranger)
        } else {
            self.refusal(&greeting)
        };
        match (refusal, question) {
            (Some(refusal), _) => packet(&PeerAnswer::Refused(refusal)).into(),
            (None, PeerQuestion::Messages) => {
                let reader = extensions.get().expect("the edge serves a peer URL");
                self.listen_and_answer(greeting, packets, reader)
            }
            (None, PeerQuestion::Rejoin(question)) => {
                let origin = origin_of("/sternpost.Peer/ChangeMembers", &extensions);
                packet(&PeerAnswer::Rejoin(self.answer_outsider(question, login, origin).await)).into()
            }
            (None, PeerQuestion::Health) => {
                let incarnation = self.peers.own.incarnation.unwrap_or_default();
                packet(&PeerAnswer::Health(self.peers.report_for(greeting.from), self.health(), incarnation)).into()
            }
            (None, PeerQuestion::Collect(lane)) => match self.peers.settings.identity().refusal_of_collector(&greeting)
            {
                Some(refusal) => packet(&PeerAnswer::Refused(refusal)).into(),
                None => self.peers.messages_for(greeting.from, lane),
            },
            (None, PeerQuestion::CollectQuestions) => {
                match self.peers.settings.identity().refusal_of_collector(&greeting) {
                    Some(refusal) => packet(&PeerAnswer::Refused(refusal)).into(),
                    None => self.peers.questions_for(greeting.from),
                }
            }
            (None, PeerQuestion::Reply(number, answer)) => {
                self.peers.take_reply(greeting.from, number, &answer);
                packet(&PeerAnswer::ReplyTaken).into()
            }
            (None, PeerQuestion::State) => self.state(greeting.from).await,
            (None, PeerQuestion::StateBytes) => {
                packet(&PeerAnswer::StateBytes(self.keyspace.status().used_bytes)).into()
            }
            (None, PeerQuestion::Adoption) => packet(&adoption_marker::answer_of_member(&self.dir).await).into(),
            (None, question) => packet(&self.answer(question).await).into(),
        }
    }

    fn hear_etcd(&self, caller: &PeerGreeting) {
        let settings = &self.peers.settings;
        if self.was_always_alone()
            && let Some(why) = self.served.hear_etcd(caller, settings.initial_member_id(&settings.peer_urls))
        {
            self.handle.depart(Departure::Diverged(why));
        }
    }
}

impl Membership {
    fn was_always_alone(&self) -> bool {
        let table = self.view().table;
        table.members.len() <= 1 && table.removed.is_empty()
    }

    /// Handles a call from another cluster. If this member has always been alone and its keyspace is new, it may have
    /// to stop: it may be running with an empty volume at the address of one of the caller's members.
    async fn hear_other_cluster(&self, greeting: PeerGreeting) {
        if !self.was_always_alone() {
            return displacement::warn_of_stray_call(&greeting);
        }
        let served = Arc::clone(&self.served);
        if let Ok(Some(why)) = tokio::task::spawn_blocking(move || served.hear_other_cluster(&greeting)).await {
            self.handle.depart(Departure::Diverged(why));
        }
    }

    fn refusal(&self, greeting: &PeerGreeting) -> Option<PeerRefusal> {
        let heard = self.peers.known().get(&greeting.from).and_then(|known| Some(known.greeting.as_ref()?.directory));
        self.peers.own.refusal_of(greeting, &self.view().table, heard).or_else(|| self.peers.admit(greeting))
    }

    /// Receives a peer's Raft messages, and answers with keep-alives, so that the sender notices a dead connection.
    fn listen_and_answer(self: Arc<Self>, greeting: PeerGreeting, packets: PacketStream, reader: &SameTask) -> Body {
        let (answers, waiting) = mpsc::channel(1);

        reader.spawn(async move {
            let signs = async {
                while answers.send(packet(&PeerAnswer::Listening)).await.is_ok() {
                    sleep(until_aligned_tick(self.peers.silence_timeout() / 3)).await;
                    if let Some(refusal) = self.peers.admit(&greeting) {
                        warn!(
                            member = self.peers.label(greeting.from),
                            "a copy of a member has called, and is cut off"
                        );
                        return PeerAnswer::Refused(refusal);
                    }
                }
                PeerAnswer::NotNow
            };
            let last = tokio::select! {
                last = self.listen(greeting.clone(), packets) => last,
                last = WhenWoken::new(signs) => last,
            };
            drop(answers.send(packet(&last)).await);
        });
        Body::from_stream(ReceiverStream::new(waiting).map(Ok::<_, Infallible>))
    }

    /// Delivers a peer's messages to Raft until its stream ends, or until the peer is no longer a member. Returns the
    /// last answer for the peer: `NotNow` or the refusal.
    async fn listen(&self, greeting: PeerGreeting, mut packets: PacketStream) -> PeerAnswer {
        let from = greeting.from;
        let mut view = self.view.clone();
        self.peers.clock.learn_roughly(from, greeting.wall_ms);
        let is_news = {
            let mut known = self.peers.known();
            let known = known.entry(from).or_default();
            let is_first = known.greeting.replace(greeting.clone()).is_none();
            let had_failed = known.failure.take().is_some();
            is_first || had_failed
        };
        self.adopt_longest_grace();
        if is_news {
            // Keep etcd's wording, because start scripts wait for this log line.
            info!(member = %self.peers.label(from), "established TCP streaming connection with remote peer");
        }
        let received = self.peers.metrics.peers.received(from);
        while let Ok(message) = packets.next(LARGE_BYTES).await {
            received.inc_by(std::mem::take(&mut packets.received));
            let has_changed = view.borrow_and_update().has_changed();
            if has_changed && let Some(refusal) = self.refusal(&greeting) {
                return PeerAnswer::Refused(refusal);
            }
            self.handle.deliver(from, message).await;
        }
        PeerAnswer::NotNow
    }

    /// Answers a peer's request that needs no stream. Returns `NotNow` if this member cannot answer it now.
    pub(crate) async fn answer(&self, question: PeerQuestion) -> PeerAnswer {
        let keyspace = &self.keyspace;
        let answer = match question {
            PeerQuestion::Members => {
                let leader = self.view().standing.leader;
                let table = self.handle.store().table();
                Some(PeerAnswer::Members(ClusterReport { id: self.peers.own.cluster, leader, table }))
            }
            PeerQuestion::Change(id, change) => Some(self.handle.change(id, change).await)
                .filter(|outcome| *outcome != Err(ChangeRefusal::NotNow))
                .map(PeerAnswer::Changed),
            PeerQuestion::Renew(id) => keyspace.lease_keep_alive(id).await.ok().map(PeerAnswer::Seconds),
            PeerQuestion::TimeToLive(id)
                if keyspace.replica().caught_up().await.is_ok() && keyspace.replica().keeps_time() =>
            {
                keyspace
                    .lease_time_to_live(id, false)
                    .ok()
                    .map(|lease| PeerAnswer::Seconds(lease.map(|lease| lease.ttl)))
            }
            PeerQuestion::Token(token) => Some(PeerAnswer::Caller(self.tokens.caller(&token))),
            PeerQuestion::Hash(revision) if keyspace.replica().caught_up().await.is_ok() => {
                let keyspace = keyspace.clone();
                let hash = self.hash;
                on_own_thread(&HASHING, move || hash(&keyspace, revision)).await.ok().flatten().map(PeerAnswer::Hash)
            }
            PeerQuestion::Compare(question) => self.tell_state(question).await.map(PeerAnswer::Compared),
            PeerQuestion::RenewFor(caller, id) => Some(PeerAnswer::Seconds(self.renew_for(caller, id).await)),
            PeerQuestion::RenewWithRevision(caller, id) => {
                self.catch_up_and_renew_for(caller, id).await.map(PeerAnswer::Renewed)
            }
            PeerQuestion::Tokens(tokens) => self.keep_tokens(tokens).await.map(|()| PeerAnswer::TokensKept),
            PeerQuestion::Applied | PeerQuestion::MayBump => Some(PeerAnswer::Applied(keyspace.status().applied)),
            PeerQuestion::Backup(question) => Some(PeerAnswer::Backup(self.answer_about_backup(question).await)),
            PeerQuestion::Condition => Some(PeerAnswer::Condition(self.condition())),
            PeerQuestion::Profile => Some(PeerAnswer::Profile(MemberProfile::of(keyspace, &self.server))),
            PeerQuestion::IsFounding => {
                let view = self.view();
                let never_served = view.standing.leader.is_none() && view.table.edition == 0;
                Some(PeerAnswer::IsFounding(self.served.is_blank() && (never_served || self.was_always_alone())))
            }
            PeerQuestion::Erase => Some(PeerAnswer::Erased(self.erase().await)),
            PeerQuestion::Leave(id) => self.grant_leave(id).await.then_some(PeerAnswer::LeaveGranted),
            PeerQuestion::Terms => Some(PeerAnswer::Terms(TermEnds::of(self.handle.store()))),
            PeerQuestion::TrafficAndConflicts => own_traffic(&self.server).await.map(answer_with_conflicts),
            _ => None,
        };
        answer.unwrap_or(PeerAnswer::NotNow)
    }

    async fn state(self: Arc<Self>, to: MemberId) -> Body {
        let pause_max = self.peers.silence_timeout() / 3;

        let transfer = self.handle.begin_transfer(to).await;
        let (packets, waiting) = mpsc::channel(2);
        let runtime = Handle::current();
        tokio::spawn(on_own_thread(&SENDING, move || {
            let send = |answer| {
                runtime
                    .block_on(packets.send_timeout(packet(&answer), STALLED))
                    .map_err(|error| Error::other_io("sending", error.to_string()))
            };
            let member = self.peers.label(to);
            match self.send_state(send) {
                Ok(()) => {
                    transfer.finish();
                    info!(%member, "sent the state to a member");
                }
                Err(error) => warn!(%member, %error, "a member did not get the state"),
            }
        }));

        Body::from_stream(stream::unfold(waiting, move |mut waiting| async move {
            let next =
                timeout(pause_max, waiting.recv()).await.unwrap_or_else(|_| Some(packet(&PeerAnswer::Listening)));
            Some((Ok::<_, Infallible>(next?), waiting))
        }))
    }

    fn send_state(&self, send: impl Fn(PeerAnswer) -> Result<(), Error>) -> Result<(), Error> {
        let store = self.handle.store();
        let mut chunks = self.keyspace.replica().state_pieces(store.committed())?;
        let Some(point) = store.point_at(chunks.position()) else {
            send(PeerAnswer::NotNow)?;
            return Err(Error::WalMismatch { position: chunks.position(), reason: "it was trimmed meanwhile".into() });
        };
        send(PeerAnswer::Point(point))?;
        chunks.try_for_each(|chunk| send(PeerAnswer::Piece(chunk?.into())))
    }
}
