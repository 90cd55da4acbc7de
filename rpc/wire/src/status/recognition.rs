//! Recognizes the cause of a status.
//!
//! In etcd's API many causes share a code, so the text identifies an error. Other files ask here, and compare no text.

use storage::access::AccessError;
use tonic::{Code, Status};

use super::{
    COMPACTED, NO_SPACE, NOT_READY, REQUEST_TOO_LARGE, STOPPED, TOO_MANY_OPS, auth_not_enabled, leaderless,
    login_failed, refused, stalled, unhealthy_cluster,
};

/// How a learner of etcd refuses almost every call, also a login. Sternpost's learners serve them.
pub const LEARNER_REFUSAL: &str = "etcdserver: rpc not supported for learner";

/// True if the same call may succeed later, or at another member.
pub fn is_passing(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
        || [Code::Unavailable, Code::ResourceExhausted, Code::DeadlineExceeded].contains(&status.code())
}

/// True if the server has met corrupt data.
pub fn is_corruption(status: &Status) -> bool {
    status.code() == Code::DataLoss
}

/// True if a read has asked for a revision that is compacted.
pub fn is_compacted(status: &Status) -> bool {
    status.message() == COMPACTED
}

/// True if the store is full. Nothing was written.
pub fn is_no_space(status: &Status) -> bool {
    status.message() == NO_SPACE
}

/// True if a deletion, or its reply, is too large for the server's memory. Nothing was deleted.
pub fn is_deletion_too_large(status: &Status) -> bool {
    let texts = ["too many keys to delete at once", "the answer of a request that writes"];
    status.code() == Code::ResourceExhausted && texts.iter().any(|text| status.message().contains(text))
}

/// True if a request exceeds the server's `--max-request-bytes`.
pub fn is_request_too_large(status: &Status) -> bool {
    status.message() == REQUEST_TOO_LARGE || status.message().starts_with("grpc: received message larger than max")
}

/// True if a reply exceeds the client's own limit, or what the server can send.
pub fn is_reply_too_large(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted || exceeds_own_limit(status)
}

/// True if a reply exceeds the client's own limit.
pub fn exceeds_own_limit(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.message().contains("message length too large")
}

/// True if a write that failed so may still have been applied.
pub fn leaves_outcome_open(status: &Status) -> bool {
    let open_codes = [Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled, Code::Internal];
    // A proxy may answer with any text after it has passed the call on, so the known refusals are listed.
    let refusals = [leaderless(), unhealthy_cluster()];
    let is_refusal =
        is_not_ready(status) || is_stalled(status) || refusals.iter().any(|it| it.message() == status.message());
    std::error::Error::source(status).is_some() || open_codes.contains(&status.code()) && !is_refusal
}

/// True if a server has refused a call because it, or its disk, is stalled.
pub fn is_stalled(status: &Status) -> bool {
    status.code() == Code::Unavailable && status.message().starts_with(stalled(&"").message())
}

/// True if a starting server has refused a call before it began.
pub fn is_not_ready(status: &Status) -> bool {
    status.message().starts_with(NOT_READY)
}

/// True if a new login may help.
pub fn asks_for_login(status: &Status) -> bool {
    [AccessError::UserEmpty, AccessError::LoginVoid, AccessError::OldRevision]
        .into_iter()
        .any(|error| refused(error).message() == status.message())
}

/// True if the caller lacks a right.
pub fn denies_permission(status: &Status) -> bool {
    status.code() == Code::PermissionDenied
}

/// True if a read has asked for a revision that the store has not reached.
pub fn is_future_revision(status: &Status) -> bool {
    status.message().ends_with("future revision")
}

/// True if a lease has expired, or never existed.
pub fn is_lease_not_found(status: &Status) -> bool {
    status.message().ends_with("requested lease not found")
}

/// True if no member has the ID.
pub fn is_member_not_found(status: &Status) -> bool {
    status.message().ends_with("member not found")
}

/// True if a transaction exceeds the server's `--max-txn-ops`.
pub fn has_too_many_ops(status: &Status) -> bool {
    status.message() == TOO_MANY_OPS
}

/// True if the server is going away.
pub fn is_stopped(status: &Status) -> bool {
    status.message() == STOPPED
}

/// True if the member has no leader.
pub fn is_leaderless(status: &Status) -> bool {
    status.message() == leaderless().message()
}

/// True if a login was needless, because authentication is off.
pub fn is_auth_disabled(status: &Status) -> bool {
    status.message() == auth_not_enabled().message()
}

/// True if a learner of etcd has refused the call.
pub fn is_learner_refusal(status: &Status) -> bool {
    status.message() == LEARNER_REFUSAL
}

/// True if the server lacks the service that was called, and the name of that service begins with `prefix`.
pub fn lacks_service(status: &Status, prefix: &str) -> bool {
    status.message().strip_prefix("unknown service ").is_some_and(|name| name.starts_with(prefix))
}

/// Why a caller was turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Denial {
    /// No token, and no certificate with a name.
    Anonymous,
    /// A wrong name or password.
    Login,
    /// An unknown, expired or outdated token.
    Token,
    Permission,
}

/// `None` for an error that is not about the caller.
pub fn denial_in(status: &Status) -> Option<Denial> {
    // Locks and elections keep only the text of an error.
    let denials = [
        (refused(AccessError::UserEmpty), Denial::Anonymous),
        (login_failed(), Denial::Login),
        (refused(AccessError::LoginVoid), Denial::Token),
        (refused(AccessError::OldRevision), Denial::Token),
        (refused(AccessError::Denied), Denial::Permission),
    ];
    denials.into_iter().find(|(known, _)| known.message() == status.message()).map(|(_, denial)| denial)
}

/// The same for a refusal by the admission. There, the user who is not found is the caller.
pub fn denial_before_call(status: &Status) -> Option<Denial> {
    let is_no_user = status.message() == refused(AccessError::UserNotFound).message();
    denial_in(status).or(is_no_user.then_some(Denial::Permission))
}
