//! The protocol between members, over HTTP/2. The body of each request and response consists of *packets*: bincode
//! values with a length and a CRC.
//!
//! A request has a *greeting*, which identifies the sender and its cluster, and a *question*, which selects the
//! operation. Add new questions and answers at the end of their enums, because a variant is encoded as its index.

mod adoption;
pub(super) mod etcd_call;
pub(super) mod headers;
mod rejoin;
#[cfg(test)]
mod release_tests;
mod reports;

use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use cluster::guards::health::MemberHealth;
pub use cluster::guards::identity::{PeerGreeting, PeerRefusal};
use cluster::guards::last_copy::TermEnds;
use cluster::{ChangeRefusal, LogPoint, MemberChange, MemberTable, PacketReader, PeerMessage};
use futures_util::StreamExt;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::access::Caller;
use storage::{LeaseId, MemberId, Position};
use tokio::time::timeout;

pub use self::adoption::{AdoptionState, EntryId, EtcdStanding};
pub use self::headers::Login;
pub(super) use self::rejoin::{ChangedCluster, EntryChange, RejoinAnswer, RejoinQuestion, Vacancy};
pub(super) use self::reports::{BackupAnswer, BackupQuestion, StateAnswer, StateQuestion};
pub use self::reports::{ClusterReport, MemberCertificate, MemberCondition, MemberProfile, Renewal};
use rpc_state::traffic::KeyTraffic;

/// The HTTP path of all requests between members. It ends with the version of the protocol.
pub(super) const PATH: &str = "/sternpost/member/1";
/// The content type of all requests and answers. Requiring it keeps web pages from calling a member, because a browser
/// does not let a page send this type to another origin.
pub(super) const MEDIA_TYPE: &str = "application/x-sternpost-packets";
/// The size limits of a packet: `SMALL_BYTES` until the sender is identified as a member, and `LARGE_BYTES` afterwards.
pub(super) const SMALL_BYTES: usize = 64 << 10;
pub(super) const LARGE_BYTES: usize = storage::wal::frame::LARGE_FRAME_LEN_MAX;
/// A request is ended if its greeting has not arrived after this time.
const GREETING_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Serialize, Deserialize)]
pub enum PeerQuestion {
    /// A stream of Raft's messages follows. The receiver answers with keep-alives, and perhaps with a refusal.
    Messages,
    Members,
    /// Asks for a snapshot: first its Raft metadata (`LogPoint`), then its chunks. Keep-alives fill each pause.
    State,
    Change(MemberId, MemberChange),
    Renew(LeaseId),
    TimeToLive(LeaseId),
    /// Asks which user a simple token belongs to.
    Token(String),
    /// Asks for the receiver's `HashKV` hash at this revision.
    Hash(i64),
    /// Asks the receiver to erase from its files the bytes of key versions that `forget` or a compaction has dropped.
    Erase,
    /// Obsolete. The variant stays because removing it would change the encoded index of all later variants.
    Probe,
    /// Sent by a member that the receiver cannot dial. Asks the receiver to use the response in place of the connection
    /// that `Lane` names, and to stream its Raft messages there as `PeerAnswer::Messages`.
    Collect(Lane),
    /// Asks for hashes of the receiver's state at a log position, to detect a member whose state differs.
    Compare(StateQuestion),
    /// Asks to renew a lease. The receiver checks the caller's permissions itself.
    RenewFor(Caller, LeaseId),
    /// Shares simple auth tokens that the sender has issued or seen in use. `Caller::Nobody` marks a revoked token.
    Tokens(Vec<(String, Caller)>),
    /// Asks for the size of the receiver's snapshot, so that the sender can check its free space before it fetches one.
    StateBytes,
    /// Asks for the last Raft log index that the receiver has applied.
    Applied,
    /// Asks how much of etcd's Raft log the receiver has, during an in-place migration from etcd.
    Adoption,
    /// Asks for a membership change on behalf of a sender that is not a member.
    Rejoin(RejoinQuestion),
    /// Exchanges the members' backup status, or asks the receiver to upload to the backup now.
    Backup(BackupQuestion),
    /// Obsolete, like `Probe`.
    Traffic,
    /// Asks for the receiver's release, revision, size and health, which the web UI shows.
    Condition,
    /// Asks the leader whether the member with this id, the sender, may stop serving clients to fetch a snapshot.
    Leave(MemberId),
    /// Asks for the last committed index of each recent Raft term in the receiver's log.
    Terms,
    /// Asks for the receiver's statistics of requests and watches, including the rates of failed compare-and-swaps.
    TrafficAndConflicts,
    /// The periodic probe, which also measures the round trip. Asks for the receiver's `ProbeReport`, health and
    /// incarnation (the random id of its process).
    Health,
    /// Like `RenewFor`, but the receiver first applies all acknowledged writes, and also returns its revision.
    RenewWithRevision(Caller, LeaseId),
    /// Like `Applied`. A member of 0.9.0 asks it of all others before it writes a log entry that raises the revision.
    MayBump,
    /// Sent by a member that the receiver cannot dial. Asks the receiver to stream the requests that it has for the
    /// sender in the response, as `PeerAnswer::Question`.
    CollectQuestions,
    /// Delivers the encoded answer to the `PeerAnswer::Question` with this number, which the sender has received
    /// through `CollectQuestions`.
    Reply(u64, Bytes),
    /// Asks for the receiver's `MemberProfile`: its certificates, data limit and shared flags.
    Profile,
    /// Asks whether the receiver is still bootstrapping: it has never had keys, authentication is off, and either it
    /// was always alone, or it has no leader and its table of members has never changed. Non-members may ask too.
    IsFounding,
}

/// One of the two connections that transport raft's messages to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// Heartbeats, votes, append responses and ReadIndex messages: small messages that must not wait behind entries.
    Signals,
    /// Entries and proposals, in their order.
    Entries,
}

#[derive(Serialize, Deserialize)]
pub enum PeerAnswer {
    Refused(PeerRefusal),
    /// The receiver cannot answer now, or was not reached. The asker may retry, or ask another member.
    NotNow,
    Members(ClusterReport),
    Point(LogPoint),
    Piece(Bytes),
    Changed(Result<MemberTable, ChangeRefusal>),
    /// A lease's TTL; `None` if there is no such lease.
    Seconds(Option<i64>),
    Caller(Option<Caller>),
    Hash(KeysHash),
    /// Answers `Erase`. Lists the files and folders that may still hold the dropped key versions, each with the reason.
    Erased(Vec<String>),
    /// Obsolete. The variant stays because removing it would change the encoded index of all later variants.
    Probed(ProbeReport),
    Messages(Vec<PeerMessage>),
    Compared(StateAnswer),
    StateBytes(u64),
    Applied(Position),
    TokensKept,
    Adoption(AdoptionState),
    Rejoin(RejoinAnswer),
    Backup(BackupAnswer),
    /// Obsolete, like `Probed`.
    Traffic(Vec<KeyTraffic>),
    Condition(MemberCondition),
    LeaveGranted,
    /// A keep-alive on a stream of messages or on a snapshot transfer.
    Listening,
    Terms(TermEnds),
    TrafficAndConflicts(Vec<(f64, KeyTraffic)>),
    Health(ProbeReport, MemberHealth, u64),
    Renewed(Renewal),
    Question(u64, PeerQuestion),
    ReplyTaken,
    Profile(MemberProfile),
    IsFounding(bool),
}

/// Part of the answer to `PeerQuestion::Health`, the periodic probe between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProbeReport {
    /// The wall clock of the answering machine.
    pub(super) wall_ms: u64,
    pub(super) committed: u64,
    /// Why the answering member's last probe of the asking member failed; `None` if no probe has failed since the last
    /// success.
    pub(super) cannot_call: Option<String>,
    /// False if a majority of the voters report that they cannot connect to the answering member.
    pub(super) is_callable: bool,
}

/// The answer of `HashKV`. Two hashes are comparable only if their compacted revisions are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysHash {
    pub compacted: i64,
    pub hash: u32,
}

/// A request that has arrived at this server's peer URLs. Its sender need not be a member.
pub struct PeerRequest {
    pub greeting: PeerGreeting,
    pub question: PeerQuestion,
    pub(super) login: Option<Login>,
    /// The request's extensions, in which the listener has stored the sender's address and certificate.
    pub(super) extensions: http::Extensions,
    /// The rest of the request body, after `greeting` and `question`.
    pub(super) rest: PacketStream,
}

impl PeerRequest {
    /// Reads the greeting and the question. The error is the HTTP status to answer with.
    pub(super) async fn read(request: Request<Body>) -> Result<PeerRequest, StatusCode> {
        if request.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != MEDIA_TYPE) {
            return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE);
        }
        let (head, body) = request.into_parts();
        let mut rest = PacketStream::new(body);
        let Ok(Ok((greeting, question))) = timeout(GREETING_TIMEOUT, rest.next(SMALL_BYTES)).await else {
            return Err(StatusCode::BAD_REQUEST);
        };
        let (greeting, login) = headers::read(&head.headers, greeting).ok_or(StatusCode::BAD_REQUEST)?;
        Ok(PeerRequest { greeting, question, login, extensions: head.extensions, rest })
    }
}

/// Decodes an HTTP request or response body into packets, the serialized values of this protocol.
pub struct PacketStream {
    body: BodyDataStream,
    reader: PacketReader,
    /// The number of bytes that have arrived since the stream's user last reset this counter.
    pub(super) received: u64,
    /// The stream fails when no byte arrives for so long.
    pub(super) silence_max: Option<Duration>,
}

impl PacketStream {
    pub(super) fn new(body: Body) -> PacketStream {
        PacketStream { body: body.into_data_stream(), reader: PacketReader::default(), received: 0, silence_max: None }
    }

    /// Reads the next packet. It is safe to cancel. The error is a one-line message.
    pub(super) async fn next<T: DeserializeOwned>(&mut self, bytes_max: usize) -> Result<T, String> {
        loop {
            if let Some(value) = self.reader.take(bytes_max).map_err(|error| error.to_string())? {
                return Ok(value);
            }

            let chunk = match self.silence_max {
                Some(limit) => timeout(limit, self.body.next()).await.map_err(|_| "no byte arrives on a connection")?,
                None => self.body.next().await,
            };
            let bytes = chunk.ok_or("the other member ended the call")?.map_err(|error| first_cause(&error))?;
            self.received += bytes.len() as u64;
            self.reader.push(&bytes);
        }
    }
}

/// The text of the innermost error. The outer errors of a body say only that it could not be read.
pub(crate) fn first_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), first_cause)
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn a_stream_that_falls_silent_within_a_packet_fails() {
        let chunks = [cluster::packet(&7_u8), vec![1]].map(std::io::Result::Ok);
        let mut packets = PacketStream::new(Body::from_stream(stream::iter(chunks).chain(stream::pending())));
        packets.silence_max = Some(Duration::from_millis(1));

        assert_eq!(packets.next(SMALL_BYTES).await, Ok(7_u8));
        assert_eq!(packets.next::<u8>(SMALL_BYTES).await, Err("no byte arrives on a connection".to_owned()));
    }
}
