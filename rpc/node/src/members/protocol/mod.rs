//! The protocol between members: one HTTP/2 request per question, with packets in both bodies.
//!
//! A request has a greeting and a question. New questions and answers go last in their lists.

mod adoption;
mod rejoin;
mod reports;

use std::fmt;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use cluster::{ChangeRefusal, LogPoint, MemberChange, MemberTable, PacketReader, PeerMessage};
use futures_util::StreamExt;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::access::Caller;
use storage::{LeaseId, MemberId, Position};
use tokio::time::timeout;

pub(super) use self::adoption::{AdoptionState, EntryId, EtcdStanding};
pub(super) use self::rejoin::{ChangedCluster, RejoinAnswer, RejoinQuestion, SeatChange, Vacancy};
pub use self::reports::MemberCondition;
pub(super) use self::reports::{BackupAnswer, BackupQuestion, StateAnswer, StateQuestion};
use crate::traffic::KeyTraffic;

/// The path has the version of the protocol.
pub(super) const PATH: &str = "/sternpost/member/1";
/// A web page cannot send this type to another origin.
pub(super) const MEDIA_TYPE: &str = "application/x-sternpost-packets";
pub(super) const UNSTARTED_HEADER: &str = "sternpost-to-unstarted";
/// Lists the features of the database file that the sender reads. Without it, the sender gets a state without them.
pub(super) const FEATURES_HEADER: &str = "sternpost-features";
pub(super) const COMPRESSED_VALUES: &str = "compressed-values";
/// The limits of a packet: from a stranger, and from a member.
pub(super) const SMALL_BYTES: usize = 64 << 10;
pub(super) const LARGE_BYTES: usize = storage::log::frame::LARGE_FRAME_LEN_MAX;
/// A request that brings no greeting is ended after this time.
const GREETING_TIMEOUT: Duration = Duration::from_secs(30);

/// The sender of a request. The ids are 0 while a new member does not know them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PeerGreeting {
    pub(super) cluster: u64,
    pub(super) from: MemberId,
    pub(super) to: MemberId,
    /// The random id of the sender's directory.
    pub(super) directory: u64,
    /// The edition of the sender's table, and its peer URLs there: a member that lags may not know its leader.
    pub(super) edition: u64,
    pub(super) peer_urls: Vec<String>,
    pub(super) wall_ms: u64,
    /// The receiver was added and has never started. It travels as `UNSTARTED_HEADER`, as the packet cannot grow.
    #[serde(skip)]
    pub(super) is_to_unstarted: bool,
    /// The sender reads compressed values. It travels in `FEATURES_HEADER`.
    #[serde(skip)]
    pub(super) reads_compressed: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum PeerQuestion {
    /// Raft's messages follow. The only answer is a refusal.
    Messages,
    Members,
    /// The whole state: a point, then pieces.
    State,
    Change(MemberId, MemberChange),
    Renew(LeaseId),
    TimeToLive(LeaseId),
    /// The caller of a simple token that the receiver knows.
    Token(String),
    /// The hash of the keys at a revision.
    Hash(i64),
    /// Takes forgotten versions out of the files. A release without this question ends the request.
    Erase,
    /// Measures a round trip, and asks how the receiver fares.
    Probe,
    /// The receiver cannot call the sender, and is to send raft's messages in the answer, as `PeerAnswer::Messages`.
    Collect(Lane),
    /// The receiver's state at a position.
    Compare(StateQuestion),
    /// A renewal that the receiver judges itself.
    RenewFor(Caller, LeaseId),
    /// Simple tokens that the sender has issued or seen in use.
    Tokens(Vec<(String, Caller)>),
    /// The size of the state, before it is fetched.
    StateBytes,
    /// The last position that the receiver has applied.
    Applied,
    /// What the receiver has of etcd's history, while the members adopt etcd's directories.
    Adoption,
    /// A change of the members for somebody who is none.
    Rejoin(RejoinQuestion),
    /// About the backup in a bucket.
    Backup(BackupQuestion),
    /// The requests and watches that the receiver serves. A release without this question ends the request.
    Traffic,
    /// The receiver's row in the page for browsers.
    Condition,
}

/// One of the two connections that carry raft's messages to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Lane {
    /// Heartbeats, votes, confirmations and reads: small messages that must not wait.
    Signals,
    /// Entries and proposals, in their order.
    Entries,
}

#[derive(Serialize, Deserialize)]
pub(super) enum PeerAnswer {
    Refused(PeerRefusal),
    /// Ask again, or ask another member.
    NotNow,
    Members {
        cluster: u64,
        leader: Option<MemberId>,
        table: MemberTable,
    },
    Point(LogPoint),
    Piece(Bytes),
    Changed(Result<MemberTable, ChangeRefusal>),
    /// `None` if there is no such lease.
    Seconds(Option<i64>),
    Caller(Option<Caller>),
    Hash(KeysHash),
    /// The files that were not erased, each with the reason.
    Erased(Vec<String>),
    Probed(ProbeReport),
    Messages(Vec<PeerMessage>),
    Compared(StateAnswer),
    StateBytes(u64),
    Applied(Position),
    TokensKept,
    Adoption(AdoptionState),
    Rejoin(RejoinAnswer),
    Backup(BackupAnswer),
    Traffic(Vec<KeyTraffic>),
    Condition(MemberCondition),
}

/// The answer to a probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ProbeReport {
    /// The clock of the machine.
    pub(super) wall_ms: u64,
    pub(super) committed: u64,
    /// Why this member cannot call the one that asks.
    pub(super) cannot_call: Option<String>,
    /// True if every member that answers this one can also call it.
    pub(super) is_callable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PeerRefusal {
    OtherCluster,
    /// The receiver is another member, or does not know the sender.
    Stranger,
    Removed,
    /// The sender has run on another directory before.
    OtherDirectory,
}

impl fmt::Display for PeerRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PeerRefusal::OtherCluster => {
                "it belongs to another cluster; compare --initial-cluster and its token, \
                 and after a restore give all members the same snapshot"
            }
            PeerRefusal::Stranger => "another member answers at that URL, or it does not know this one yet",
            PeerRefusal::Removed => "this member was removed",
            PeerRefusal::OtherDirectory => "this member has run on another data directory before",
        })
    }
}

/// The answer of `HashKV`. Two hashes compare if their compacted revisions are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysHash {
    pub compacted: i64,
    pub hash: u32,
}

/// A request of another member.
pub(super) struct PeerRequest {
    pub(super) greeting: PeerGreeting,
    pub(super) question: PeerQuestion,
    /// The packets behind the question.
    pub(super) rest: PacketStream,
}

impl PeerRequest {
    /// Reads greeting and question. The error is the status of the refusal.
    pub(super) async fn read(request: Request<Body>) -> Result<PeerRequest, StatusCode> {
        if request.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != MEDIA_TYPE) {
            return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE);
        }
        let is_to_unstarted = request.headers().contains_key(UNSTARTED_HEADER);
        let reads_compressed = request.headers().get_all(FEATURES_HEADER).iter().any(|name| name == COMPRESSED_VALUES);
        let mut rest = PacketStream::new(request.into_body());
        let Ok(Ok((greeting, question))) = timeout(GREETING_TIMEOUT, rest.next(SMALL_BYTES)).await else {
            return Err(StatusCode::BAD_REQUEST);
        };
        Ok(PeerRequest { greeting: PeerGreeting { is_to_unstarted, reads_compressed, ..greeting }, question, rest })
    }
}

/// The packets of a body.
pub(super) struct PacketStream {
    body: BodyDataStream,
    reader: PacketReader,
    /// The bytes that arrived since this was last set to zero.
    pub(super) received: u64,
}

impl PacketStream {
    pub(super) fn new(body: Body) -> PacketStream {
        PacketStream { body: body.into_data_stream(), reader: PacketReader::default(), received: 0 }
    }

    /// The next packet. Dropping the future loses nothing. The error is one line.
    pub(super) async fn next<T: DeserializeOwned>(&mut self, bytes_max: usize) -> Result<T, String> {
        loop {
            if let Some(value) = self.reader.take(bytes_max).map_err(|error| error.to_string())? {
                return Ok(value);
            }
            let bytes =
                self.body.next().await.ok_or("the other member ended the call")?.map_err(|error| error.to_string())?;
            self.received += bytes.len() as u64;
            self.reader.push(&bytes);
        }
    }
}
