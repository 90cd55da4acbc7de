//! Errors as clients know them: their gRPC codes and texts. Only two files of `rpc/net/src/edge` name codes besides.

mod recognition;

use std::fmt::Display;

use http::{HeaderMap, StatusCode};
use prost::Message;
use storage::Error;
use storage::access::AccessError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::advice;
use crate::pb::sternpost::v1::{Hole, Moment};

pub use recognition::*;

/// The status of a refused or failed request. Clients compare the text, letter by letter.
///
/// The conversion has no effect. An error of the keyspace or the disk also needs a log line, so a server passes those to
/// `RequestErrors::report`, which calls this.
pub fn of(error: &Error) -> Status {
    let (code, text) = parts(error);
    match error {
        Error::DeletionTooLarge { fitting_keys } => deletion_too_large(*fitting_keys),
        // etcd has no such errors, and only an operator gets them.
        Error::ShrinkFailed { reason } => Status::new(code, format!("{text}: {reason}")),
        Error::NoRoomToShrink { needed, free } => {
            Status::new(code, format!("{text}: {needed} bytes needed, {free} free"))
        }
        Error::Corrupt { .. } => with_cause(Status::new(code, text), &advice::on_corruption(error)),
        _ => Status::new(code, text),
    }
}

/// Why a watch was refused, as `cancel_reason` says it.
pub fn cancel_reason(error: &Error) -> &'static str {
    parts(error).1
}

fn parts(error: &Error) -> (Code, &'static str) {
    match error {
        Error::KeyNotProvided => (Code::InvalidArgument, "etcdserver: key is not provided"),
        Error::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
        Error::ValueProvided => (Code::InvalidArgument, "etcdserver: value is provided"),
        Error::LeaseProvided => (Code::InvalidArgument, "etcdserver: lease is provided"),
        Error::TooManyOps { .. } => (Code::InvalidArgument, TOO_MANY_OPS),
        Error::DuplicateKey => (Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
        Error::InvalidSortOption => (Code::InvalidArgument, "etcdserver: invalid sort option"),
        Error::RequestTooLarge { .. } | Error::ReadRefused { .. } => (Code::InvalidArgument, REQUEST_TOO_LARGE),
        Error::Compacted { .. } => (Code::OutOfRange, COMPACTED),
        Error::Future { .. } => (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision"),
        Error::LeaseNotFound(_) => (Code::NotFound, "etcdserver: requested lease not found"),
        Error::LeaseExists(_) => (Code::FailedPrecondition, "etcdserver: lease already exists"),
        Error::LeaseTtlTooLarge { .. } => (Code::OutOfRange, "etcdserver: too large lease TTL"),
        Error::WatchRangeEmpty => (Code::InvalidArgument, "mvcc: watcher range is empty"),
        Error::WatchIdTaken(_) => (Code::InvalidArgument, "mvcc: duplicate watch ID provided on the WatchStream"),
        Error::WatchStartNegative(_) => (Code::OutOfRange, COMPACTED),
        Error::NoSpace => (Code::ResourceExhausted, NO_SPACE),
        Error::NoRoomToShrink { .. } => {
            (Code::ResourceExhausted, "sternpost: no disk space to rewrite the database file")
        }
        Error::ShrinkFailed { .. } => (Code::Internal, "sternpost: the database file was not rewritten"),
        Error::ReadOnlyReplica => (Code::FailedPrecondition, "sternpost: this is a read-only replica"),
        Error::CorruptAlarm => (Code::DataLoss, CORRUPT),
        // etcd sends this one without a code of its own; clients know the text.
        Error::TooManyRequests { .. } => (Code::Unknown, "etcdserver: too many requests"),
        Error::Stopped => (Code::Unavailable, STOPPED),
        // The text that means "it may have happened" to every client: none retries a write after it.
        Error::OutcomeUnknown => (Code::Unavailable, "etcdserver: request timed out"),
        Error::Corrupt { .. } | Error::WalMismatch { .. } => (Code::DataLoss, CORRUPT),
        // The others end the keyspace, and the process within a second. Another try, elsewhere or later, is right.
        _ => (Code::Unavailable, STOPPED),
    }
}

/// The codes as labels name them, each at its number.
pub const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const NOT_READY: &str = "etcdserver: not ready:";
const REQUEST_TOO_LARGE: &str = "etcdserver: request is too large";
const TOO_MANY_OPS: &str = "etcdserver: too many operations in txn request";
const CORRUPT: &str = "etcdserver: corrupt cluster";
const STOPPED: &str = "etcdserver: server stopped";

/// The server is going away; ends every stream.
pub fn stopped() -> Status {
    of(&Error::Stopped)
}

/// Requests take all the memory that there is for them, and this one takes most of it, or would.
pub fn no_memory() -> Status {
    Status::resource_exhausted("sternpost: there is no memory left for this request")
}

/// A compaction overtook a watch in the middle of a revision. A client resumes, and then learns of the compaction.
pub fn compacted_while_sent() -> Status {
    Status::unavailable("sternpost: a revision was compacted while its events were being sent")
}

/// The open calls of a connection have used up its share of the memory. The call was not begun.
pub fn too_many_open_calls() -> Status {
    Status::resource_exhausted(
        "sternpost: this connection has too many open calls for the server's memory: end some, or give the server more memory",
    )
}

/// A request that writes and asks for more than an answer may hold. Nothing was written.
pub fn answer_too_large(limit: usize) -> Status {
    Status::resource_exhausted(format!("sternpost: the answer of a request that writes may take {limit} bytes"))
}

/// A deletion or revocation of which only the first `keys` fit into memory and the free disk space. Nothing was written.
fn deletion_too_large(keys: usize) -> Status {
    Status::resource_exhausted(format!(
        "sternpost: too many keys to delete at once: only {keys} fit; \
         delete them in smaller ranges, or give the server more memory or disk space"
    ))
}

/// The oldest retained revision as a `Moment`, so that a client can tell its time in the user's zone.
const OLDEST_RETAINED: &str = "sternpost-floor-bin";

/// A read below the oldest retained revision.
pub fn below_oldest_retained(oldest_retained: Moment) -> Status {
    let time = jiff::Timestamp::from_millisecond(oldest_retained.time_ms.cast_signed())
        .ok()
        .filter(|_| oldest_retained.time_ms > 0);
    let time = time.map(|time| time.strftime(", %F %R UTC").to_string()).unwrap_or_default();
    let mut status = Status::out_of_range(format!("history begins at revision {}{time}", oldest_retained.revision));
    status.metadata_mut().insert_bin(OLDEST_RETAINED, MetadataValue::from_bytes(&oldest_retained.encode_to_vec()));
    status
}

/// A read of kept history that needs a value which a compaction has dropped.
pub fn value_not_kept() -> Status {
    Status::out_of_range(
        "value not kept: a compaction drops the old values of Secrets in plaintext, unless the server has \
         --history-plaintext-secrets, and of keys that are no Kubernetes objects, unless it has --history-retention; \
         a backup may have it",
    )
}

/// The oldest retained revision that such a status names.
pub fn oldest_retained_in(status: &Status) -> Option<Moment> {
    Moment::decode(status.metadata().get_bin(OLDEST_RETAINED)?.to_bytes().ok()?).ok()
}

/// A time in an undated stretch, at which the store had one of these revisions.
pub fn undated(first: i64, last: i64) -> Status {
    Status::failed_precondition(format!(
        "the server's clock was wrong around that time, or it is a replica and was away; the time lies \
         between the revisions {first} and {last}; give a revision in place of the time"
    ))
}

/// A time at which a replica was away from its source, and has not caught up since.
pub fn after_last_contact(revision: i64) -> Status {
    Status::failed_precondition(format!(
        "the replica did not follow etcd at that time, and has not caught up; its last revision is {revision}"
    ))
}

/// A revision that a replica has missed.
pub fn in_hole(Hole { first, last }: Hole) -> Status {
    let before = first - 1;
    Status::failed_precondition(format!(
        "the replica missed the revisions {first} to {last}, which etcd had compacted; give {before} or {last}; \
         `sternpost undo KEY --to {before} --changed` restores the state before them"
    ))
}

/// A write at a replica of the etcd at these URLs.
pub fn read_only_replica(urls: &[String]) -> Status {
    let urls = urls.join(",");
    Status::failed_precondition(format!("sternpost: this is a read-only replica; send writes to its etcd at {urls}"))
}

/// A `forget` at a replica, of versions that its source still has.
pub fn not_compacted_in_source(revision: i64) -> Status {
    Status::failed_precondition(format!(
        "sternpost: this is a replica, and its etcd still has old versions; run `etcdctl compact {revision}` there first"
    ))
}

/// A call that needs a replica's source, which cannot be asked.
pub fn without_source(why: impl Display) -> Status {
    Status::unavailable(format!("sternpost: the replica cannot confirm its data with etcd: {why}"))
}

/// Any call at a replica that has no users yet, although its source has.
pub fn replica_lacks_users(why: &str) -> Status {
    let why = if why.is_empty() { "it is copying them" } else { why };
    Status::failed_precondition(format!(
        "sternpost: etcd now needs a login, so this replica is closed until it has etcd's users: {why}"
    ))
}

/// A request to compare hashes at a server that has no source.
pub fn no_replica() -> Status {
    Status::failed_precondition("sternpost: only a server with --replica-of has an etcd to compare hashes with")
}

/// Why a write was refused, and the next step. It is no part of the message, which clients compare with etcd's.
const CAUSE: &str = "sternpost-cause-bin";
/// Some clients end a call whose trailers exceed 8 KiB.
pub const CAUSE_BYTES_MAX: usize = 1024;

/// A refusal with its cause.
pub fn with_cause(mut status: Status, cause: &str) -> Status {
    // A path may have any length.
    let cause = (0..=CAUSE_BYTES_MAX).rev().find_map(|len| cause.get(..len)).unwrap_or_default();
    status.metadata_mut().insert_bin(CAUSE, MetadataValue::from_bytes(cause.as_bytes()));
    status
}

/// The cause that a refusal names. etcd names none.
pub fn cause_in(status: &Status) -> Option<String> {
    String::from_utf8(status.metadata().get_bin(CAUSE)?.to_bytes().ok()?.into()).ok()
}

/// A request for the table of `top` that cannot be answered.
pub fn bad_top_request(why: &str) -> Status {
    Status::invalid_argument(format!("sternpost: {why}"))
}

/// A server has left a command's call unanswered for so long.
pub fn no_answer(timeout: std::time::Duration) -> Status {
    Status::deadline_exceeded(format!("no answer within {} seconds", timeout.as_secs_f64()))
}

/// The failure of a connection to a server.
pub fn of_transport(error: tower::BoxError) -> Status {
    Status::from_error(error)
}

/// A client wants to log in, and there are no users.
pub fn auth_not_enabled() -> Status {
    Status::failed_precondition("etcdserver: authentication is not enabled")
}

/// The status of a request that users and roles refuse.
pub fn refused(error: AccessError) -> Status {
    let (code, text) = match error {
        AccessError::UserEmpty => (Code::InvalidArgument, "user name is empty"),
        AccessError::UserNotFound => (Code::FailedPrecondition, "user name not found"),
        AccessError::UserExists => (Code::FailedPrecondition, "user name already exists"),
        AccessError::RoleEmpty => (Code::InvalidArgument, "role name is empty"),
        AccessError::RoleNotFound => (Code::FailedPrecondition, "role name not found"),
        AccessError::RoleExists => (Code::FailedPrecondition, "role name already exists"),
        AccessError::RoleNotGranted => (Code::FailedPrecondition, "role is not granted to the user"),
        AccessError::PermissionNotGranted => (Code::FailedPrecondition, "permission is not granted to the role"),
        AccessError::RootUserMissing => (Code::FailedPrecondition, "root user does not exist"),
        AccessError::RootRoleMissing => (Code::FailedPrecondition, "root user does not have root role"),
        AccessError::InvalidChange => (Code::InvalidArgument, "invalid auth management"),
        AccessError::LoginVoid => (Code::Unauthenticated, "invalid auth token"),
        AccessError::OldRevision => (Code::InvalidArgument, "revision of auth store is old"),
        _ => (Code::PermissionDenied, "permission denied"),
    };
    Status::new(code, format!("etcdserver: {text}"))
}

/// The same as the `cancel_reason` of a watch. Clients log in again after some of these texts.
pub fn refused_watch(error: AccessError) -> String {
    let status = refused(error);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Ends a stream with a watch that is no longer permitted. Its client logs in again and resumes, or learns the reason
/// then. etcd's Go client would close a cancelled watch without an error.
pub fn watch_revoked(error: AccessError) -> Status {
    Status::unavailable(format!("a watch of this stream is no longer permitted: {}", refused(error).message()))
}

/// The time in a call's `grpc-timeout` is over.
pub fn past_deadline() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// A client has cancelled its call, or lost its connection.
pub fn abandoned() -> Status {
    Status::cancelled("the call ended before its answer")
}

/// A refusal by users and roles, for a lock or an election.
pub fn refused_recipe(error: AccessError) -> Status {
    of_recipe(refused(error))
}

/// etcd's locks and elections keep the text of an error and lose its code. `Unavailable` stays, so that clients retry.
pub fn of_recipe(status: Status) -> Status {
    if status.code() == Code::Unavailable { status } else { Status::unknown(status.message()) }
}

/// The error in the headers or trailers of a reply, if there is one.
pub fn failure_in(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

/// The HTTP status with which the gateway sends an error.
pub fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// A request of the gateway that is not the JSON of its message.
pub fn bad_json(detail: impl Display) -> Status {
    Status::invalid_argument(detail.to_string())
}

/// A request of the gateway that is too long for any message.
pub fn json_too_long(limit: usize) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max (JSON of more than {limit} bytes)"))
}

/// A path of the gateway without a call.
pub fn no_such_path() -> Status {
    Status::not_found("Not Found")
}

/// A call of the gateway with another method than POST.
pub fn only_post() -> Status {
    Status::unimplemented("Method Not Allowed")
}

/// A wrong name, a wrong password, or a user without one.
pub fn login_failed() -> Status {
    Status::invalid_argument("etcdserver: authentication failed, invalid user ID or password")
}

/// A login at a server that has only the public key for tokens.
pub fn cannot_sign() -> Status {
    Status::unknown("auth: token signing attempted with verify-only key")
}

/// A new password that bcrypt would cut.
pub fn password_too_long() -> Status {
    Status::unknown("bcrypt: password length exceeds 72 bytes")
}

/// A client's own hash of a password is no base64.
pub fn unreadable_hash() -> Status {
    Status::unknown("auth: authentication failed, password was given for no password user")
}

/// A grant without a permission.
pub fn permission_not_given() -> Status {
    Status::invalid_argument("etcdserver: permission not given")
}

/// A contender's key went while it waited.
pub fn session_expired() -> Status {
    Status::unknown("mutex: session is expired")
}

/// An election without contenders.
pub fn no_leader() -> Status {
    Status::unknown("election: no leader")
}

/// A proclamation for a key that is gone.
pub fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

/// A proclamation or resignation without a key.
pub fn leader_not_given() -> Status {
    Status::unknown("\"leader\" field must be provided")
}

/// A new member has no URL, or one without scheme, host or port.
pub fn bad_peer_urls() -> Status {
    Status::invalid_argument("etcdserver: given member URLs are invalid")
}

/// A change of members was asked of a follower, or during another change.
pub fn change_needs_leader() -> Status {
    Status::failed_precondition("etcdserver: not leader")
}

/// No member has the ID.
pub fn member_not_found() -> Status {
    Status::not_found("etcdserver: member not found")
}

/// Another member has one of the peer URLs.
pub fn peer_urls_taken() -> Status {
    Status::failed_precondition("etcdserver: Peer URLs already exists")
}

/// Another member has the name.
pub fn member_name_taken() -> Status {
    Status::failed_precondition("etcdserver: another member has this --name")
}

/// A voter is to be promoted.
pub fn not_a_learner() -> Status {
    Status::failed_precondition("etcdserver: can only promote a learner member")
}

/// A learner is to be promoted before it has caught up.
pub fn learner_behind() -> Status {
    Status::failed_precondition("etcdserver: can only promote a learner member which is in sync with leader")
}

/// Too few of the voters after a change of members were ever started.
pub fn too_few_started() -> Status {
    Status::unknown("etcdserver: re-configuration failed due to not enough started members")
}

/// Voters that a change of members needs are silent.
pub fn unhealthy_cluster() -> Status {
    Status::unavailable("etcdserver: unhealthy cluster")
}

/// A change of members that was asked for at the peer port was not made.
pub fn refused_member_change(why: &str) -> Status {
    Status::failed_precondition(why)
}

/// The client asked for a member with a leader.
pub fn leaderless() -> Status {
    Status::unavailable("etcdserver: no leader")
}

/// This member cannot log or apply. Another one may serve.
pub fn stalled(why: &impl std::fmt::Display) -> Status {
    Status::unavailable(format!("sternpost: {why}"))
}

/// Versions were forgotten, but these files were not erased.
pub fn not_erased(remains: &[String]) -> Status {
    Status::failed_precondition(format!(
        "the old versions cannot be read any more, but their bytes may still be in {}; \
         remove the cause and run forget again",
        remains.join("; in ")
    ))
}

/// The database file was defragmented, but these files were not erased.
pub fn defragmented_in_part(remains: &[String]) -> Status {
    Status::failed_precondition(format!(
        "the database file is defragmented, but compacted values may still be in {}; remove the cause and run defrag again",
        remains.join("; in ")
    ))
}

/// A member is to be added to a single node that does not serve its peer URLs.
pub fn second_member(why: &str) -> Status {
    Status::unimplemented(format!("etcdserver: this server serves no peer URL, so it cannot add a member: {why}"))
}

/// A single node could not become a member.
pub fn not_grown(why: &str) -> Status {
    Status::failed_precondition(format!("etcdserver: this single node cannot become a member: {why}"))
}

/// The server is starting. `stage` says what it does.
pub fn not_ready(stage: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("{NOT_READY} the server {stage}"))
}

/// Refuses a call before it has begun, so that its client tries another endpoint.
///
/// etcd's Go client retries the listed calls after any `Unavailable`, so they can name the cause. It retries writes,
/// logins and locks only after one certain text.
pub fn before_start<B>(request: &http::Request<B>, cause: Status) -> Status {
    let method = request.uri().path().strip_prefix("/etcdserverpb.");
    let is_always_retried = matches!(method, Some("KV/Range" | "Cluster/MemberList" | "Maintenance/Status"));
    if request.headers().contains_key("client-api-version") && !is_always_retried {
        return Status::unavailable("there is no connection available");
    }
    cause
}

/// The leadership is to go to an unknown member.
pub fn bad_transferee() -> Status {
    Status::failed_precondition("etcdserver: bad leader transferee")
}

/// The target of a downgrade is no version.
pub fn downgrade_format() -> Status {
    Status::invalid_argument("etcdserver: wrong downgrade target version format")
}

/// The target of a downgrade is not the minor version before.
pub fn downgrade_target() -> Status {
    Status::invalid_argument("etcdserver: invalid downgrade target version")
}

/// A second downgrade is asked for.
pub fn downgrade_running() -> Status {
    Status::failed_precondition("etcdserver: cluster has a downgrade job in progress")
}

/// An undefined action on downgrades.
pub fn unknown_downgrade_action() -> Status {
    Status::unknown("etcdserver: unknown method")
}

/// A streamed range in an order that streaming cannot give.
pub(crate) fn stream_without_sort() -> Status {
    Status::unimplemented("RangeStream does not support custom sort orders")
}

/// A streamed range with bounds on revisions.
pub(crate) fn stream_without_filters() -> Status {
    Status::unimplemented("RangeStream does not support revision filters")
}

/// An action on alarms that nobody defined.
pub fn unknown_alarm_action() -> Status {
    Status::invalid_argument("etcdserver: unknown alarm action")
}

/// A health check for a service that is not registered.
pub fn unknown_service() -> Status {
    Status::not_found("unknown service")
}

/// Compactions kept deleting versions while they were being hashed.
pub fn hash_disturbed() -> Status {
    Status::unavailable("etcdserver: compaction overtook the hash, try again")
}

/// Bytes that are not the message they should be, in the words of grpc-go.
pub fn unreadable(detail: impl Display) -> Status {
    Status::internal(format!("grpc: error unmarshalling request: {detail}"))
}

/// A reply that cannot be encoded, in the words of grpc-go.
pub fn unencodable(detail: impl Display) -> Status {
    Status::internal(format!("grpc: error while marshaling: {detail}"))
}

/// A compressed message that cannot be inflated.
pub fn corrupt_gzip(why: impl std::fmt::Display) -> Status {
    Status::internal(format!("grpc: failed to decompress the message: {why}"))
}

/// A compressed message that inflates beyond the receive limit.
pub fn inflated_too_large(bytes_max: usize) -> Status {
    Status::resource_exhausted(format!("grpc: received message after decompression larger than max {bytes_max}"))
}

/// A reply that is longer than a message may be, in the words of grpc-go.
pub fn too_long(found: usize, limit: usize) -> Status {
    Status::resource_exhausted(format!("grpc: trying to send message larger than max ({found} vs. {limit})"))
}

/// A request other than a transaction with more elements in its lists than are decoded.
pub(crate) fn lists_too_long(limit: usize) -> Status {
    of(&Error::RequestTooLarge { size: limit.saturating_add(1), limit })
}

/// A transaction with more operations, or more levels, than are decoded.
pub(crate) fn too_many_ops(limit: usize) -> Status {
    of(&Error::TooManyOps { found: limit.saturating_add(1), limit })
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::{LeaseId, Position, WatchId};

    fn check(error: Error, code: Code, text: &str) {
        let status = of(&error);
        assert_eq!((status.code(), status.message()), (code, text), "{error:?}");
    }

    #[test]
    fn every_refusal_has_the_text_and_code_that_clients_know() {
        let invalid = Code::InvalidArgument;
        check(Error::KeyNotProvided, invalid, "etcdserver: key is not provided");
        check(Error::KeyNotFound, invalid, "etcdserver: key not found");
        check(Error::ValueProvided, invalid, "etcdserver: value is provided");
        check(Error::LeaseProvided, invalid, "etcdserver: lease is provided");
        check(Error::TooManyOps { found: 129, limit: 128 }, invalid, "etcdserver: too many operations in txn request");
        check(Error::DuplicateKey, invalid, "etcdserver: duplicate key given in txn request");
        check(Error::InvalidSortOption, invalid, "etcdserver: invalid sort option");
        check(Error::RequestTooLarge { size: 2, limit: 1 }, invalid, "etcdserver: request is too large");
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        check(Error::Compacted { asked: 1, compacted: 2 }, Code::OutOfRange, compacted);
        let future = "etcdserver: mvcc: required revision is a future revision";
        check(Error::Future { asked: 3, current: 2 }, Code::OutOfRange, future);
        check(Error::LeaseNotFound(LeaseId(1)), Code::NotFound, "etcdserver: requested lease not found");
        check(Error::LeaseExists(LeaseId(1)), Code::FailedPrecondition, "etcdserver: lease already exists");
        check(Error::LeaseTtlTooLarge { ttl: 2, limit: 1 }, Code::OutOfRange, "etcdserver: too large lease TTL");
        check(Error::NoSpace, Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
        check(Error::TooManyRequests { queued: 1 }, Code::Unknown, "etcdserver: too many requests");
    }

    #[test]
    fn a_rewrite_that_is_given_up_says_so() {
        let needed = 2;
        let free = 1;
        let no_space = "sternpost: no disk space to rewrite the database file: 2 bytes needed, 1 free";
        check(Error::NoRoomToShrink { needed, free }, Code::ResourceExhausted, no_space);
        let failed = Error::ShrinkFailed { reason: "gone".to_owned() };
        check(failed, Code::Internal, "sternpost: the database file was not rewritten: gone");
    }

    #[test]
    fn the_end_of_the_keyspace_is_unavailable_or_data_loss() {
        let io = std::io::Error::other("gone");
        check(Error::Stopped, Code::Unavailable, "etcdserver: server stopped");
        check(Error::OutcomeUnknown, Code::Unavailable, "etcdserver: request timed out");
        check(Error::io("reading", &io), Code::Unavailable, "etcdserver: server stopped");
        check(Error::CorruptAlarm, Code::DataLoss, "etcdserver: corrupt cluster");
        check(Error::corrupt("a", "b"), Code::DataLoss, "etcdserver: corrupt cluster");
        let mismatch = Error::WalMismatch { position: Position(1), reason: String::new() };
        check(mismatch, Code::DataLoss, "etcdserver: corrupt cluster");
    }

    #[test]
    fn a_refused_watch_gives_the_bare_reason() {
        assert_eq!(cancel_reason(&Error::WatchRangeEmpty), "mvcc: watcher range is empty");
        let taken = "mvcc: duplicate watch ID provided on the WatchStream";
        assert_eq!(cancel_reason(&Error::WatchIdTaken(WatchId(7))), taken);
        let negative = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!(cancel_reason(&Error::WatchStartNegative(-1)), negative);
    }
}
