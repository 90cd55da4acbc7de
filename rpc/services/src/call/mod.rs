//! One call of the API, and the duties that every call has.
//!
//! A handler gets its message from [`Context::begin`], and reads or writes keys through the [`Call`] that `begin`
//! returns. So the duties run in the same order for every call:
//!
//! | duty | runs in | what a new call writes for it |
//! |---|---|---|
//! | count the request for `top` | `begin` | [`ApiRequest::count`] |
//! | convert it, and refuse what is malformed | `begin` | [`ApiRequest::convert`] |
//! | describe it to the audit log | `begin` | [`ApiRequest::audit`] |
//! | refuse a write above `--max-request-bytes` | `begin` | [`Duties::write`] |
//! | wait for all acknowledged writes (the barrier) | `begin` | [`Duties::linearizable_read`] |
//! | check the permissions for its keys | `read.rs`; for a write, the keyspace | a read or write method of `Call` |
//! | reserve memory for a large reply | `read.rs`, `write.rs` | a read or write method of `Call` |
//! | record its duration | `read.rs`, `write.rs` | [`Duties::timed`] |
//! | report an error that needs an operator | `read.rs`, `write.rs` | a read or write method of `Call` |
//!
//! Three things catch an omission:
//!
//! - `begin` does not compile for a message without an [`ApiRequest`]. The folder `requests/` has one for each message.
//! - `.ci/check borders` refuses a handler that does not call `begin`. It also lists the files that may read keys
//!   from the keyspace directly, so a new handler must use `Call`.
//! - The authenticator in `rpc/auth` refuses a method for which it has no rule. It runs before `begin`, and finds the
//!   caller.
//!
//! `Watch` and `LeaseKeepAlive` are streams of requests. They outlive a login, so they check each message with the
//! stream's credentials instead.

pub(crate) mod counting;
pub(crate) mod inline_reads;
mod no_space;
mod read;
pub(crate) mod requests;
pub(crate) mod undo_log;
mod undo_size;
mod write;
mod write_reply;

use std::sync::Arc;
use std::time::Instant;

use prost::Message;
use rpc_auth::caller;
use rpc_members::MemberAdmission;
use rpc_net::audit::{AuditRecorder, CallFacts};
use rpc_net::meters::log_too_large;
use rpc_state::metrics::Timed;
use rpc_wire::convert::Envelope;
use rpc_wire::pb::sternpost::v1::replica::State;
use rpc_wire::status;
use storage::access::{Caller, Judged, Rights};
use tonic::{Request, Status};

use crate::config::ServiceConfig;
use crate::context::Context;
use counting::CallCounter;

/// The request message of a call. No method has a default, so a new call must decide on each.
pub(crate) trait ApiRequest: Sized {
    /// What the handler gets: the request in the keyspace's types, or else the message itself.
    type Converted;

    /// Counts the keys that the request reads and writes.
    fn count(&self, counter: &CallCounter<'_, Self>);

    /// Converts the request, and says which duties it has. Errors: the request is malformed.
    fn convert(request: Request<Self>, config: &ServiceConfig) -> Result<(Self::Converted, Duties), Status>;

    /// Describes the request for the audit log, which has its method, caller and outcome already.
    fn audit(request: &Self::Converted, facts: &mut CallFacts);
}

/// The duties that differ between requests.
pub(crate) struct Duties {
    /// The size to compare with `--max-request-bytes`.
    request_bytes: Option<usize>,
    needs_barrier: bool,
    /// A replica answers although it does not follow its source, unless the client asks for a leader.
    outlasts_source: bool,
    timed: Option<Timed>,
}

impl Duties {
    /// A write. Its size is that of the message in etcd's envelope, so that both servers refuse the same requests.
    pub(crate) fn write(envelope: Envelope, message: &impl Message) -> Duties {
        Duties::write_of_size(envelope.size(message))
    }

    fn write_of_size(bytes: usize) -> Duties {
        Duties { request_bytes: Some(bytes), ..Duties::none() }
    }

    /// A read that sees every write which was acknowledged before it began.
    pub(crate) fn linearizable_read() -> Duties {
        Duties { needs_barrier: true, ..Duties::none() }
    }

    /// A linearizable read of kept history or of users. A replica must answer those when its etcd is lost.
    pub(crate) fn read_for_recovery() -> Duties {
        Duties { outlasts_source: true, ..Duties::linearizable_read() }
    }

    /// A call with neither a size limit nor a barrier, such as a serializable read or a change of members.
    pub(crate) fn none() -> Duties {
        Duties { request_bytes: None, needs_barrier: false, outlasts_source: false, timed: None }
    }

    /// Records the duration of the call's read or write in etcd's histogram of requests.
    pub(crate) fn timed(self, kind: Timed) -> Duties {
        Duties { timed: Some(kind), ..self }
    }
}

/// A call that has begun. It reads and writes on behalf of its caller.
#[derive(Clone)]
pub(crate) struct Call {
    context: Arc<Context>,
    caller: Caller,
    notes: AuditRecorder,
    timed: Option<Timed>,
}

impl Context {
    /// Begins a call, and returns it with its converted request.
    pub(crate) async fn begin<R: ApiRequest>(
        self: &Arc<Self>,
        request: Request<R>,
    ) -> Result<(Call, R::Converted), Status> {
        request.get_ref().count(&CallCounter::new(self, &request));

        let caller = caller(&request);
        let notes = AuditRecorder::of(&request);
        let has_caught_up = MemberAdmission::has_caught_up(request.extensions());
        let takes_stale = self.replica().is_some() && !MemberAdmission::needs_leader(request.metadata().as_ref());
        let (request, duties) = R::convert(request, &self.config)?;
        notes.add(|facts| R::audit(&request, facts));

        if let Some(bytes) = duties.request_bytes {
            Envelope::check(bytes, self.config.max_request_bytes)
                .inspect_err(|_| log_too_large(bytes))
                .map_err(|error| status::of(&error))?;
        }
        if duties.needs_barrier
            && !has_caught_up
            && let Err(refusal) = self.barrier().await
        {
            let lacks_source =
                self.config.state.replica_status().is_some_and(|replica| replica.state() != State::Following);
            if !(duties.outlasts_source && takes_stale && lacks_source) {
                return Err(refusal);
            }
        }

        Ok((Call { context: Arc::clone(self), caller, notes, timed: duties.timed }, request))
    }
}

impl Call {
    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The same call for work that may outlast the caller's login. The caller's permissions still count.
    pub(crate) fn admitted(&self) -> Call {
        Call { caller: self.caller.clone().admitted(), ..self.clone() }
    }

    /// Adds what the handler has learnt to the call's line in the audit log, if there is such a log.
    pub(crate) fn audit(&self, describe: impl FnOnce(&mut CallFacts)) {
        self.notes.add(describe);
    }

    /// Checks the caller's permissions as they are now.
    pub(crate) fn check(&self, is_permitted: impl FnOnce(Rights<'_>) -> Judged<()>) -> Result<(), Status> {
        self.context.keyspace.server().access().rights(&self.caller).and_then(is_permitted).map_err(status::refused)
    }

    /// Checks that the caller has the role `root`.
    pub(crate) fn check_root(&self) -> Result<(), Status> {
        self.context.keyspace.server().access().check_root(&self.caller).map_err(status::refused)
    }

    fn record_duration(&self, begun: Instant, succeeded: bool) {
        if let Some(kind) = self.timed {
            self.context.config.state.metrics.durations.observe(kind, succeeded, begun.elapsed());
        }
    }
}
