//! The audit log, and the warnings about denied calls in the server's log.
//!
//! gRPC, the gateway and the web UI all reach the services through `Grpc::answer`, which follows each call to its end.
//! So a call is recorded even if the admission refuses it or its client disconnects. The services only add details,
//! such as keys and revisions (`facts.rs`).
//!
//! `AuditLevel` decides which calls are logged. `line.rs` formats a call as one line of JSON, and `file.rs` appends it
//! on a thread of its own. `denials.rs` counts denied calls and warns of them, also without an audit log.

mod denials;
mod facts;
mod file;
mod line;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::Extensions;
use prometheus::{IntCounter, Registry};
use rpc_wire::status::{self, Denial};
use tonic::Status;

use denials::DenialLog;
pub use facts::{AuditRecorder, AuditedTxn, CallFacts};
use file::AuditFile;

use crate::registration::register;

/// The flags of the audit log.
#[derive(Clone, Debug)]
pub struct AuditSettings {
    pub path: PathBuf,
    /// Users and certificates' common names whose calls of `AuditLevel::Write` are not logged.
    pub skipped_users: Vec<String>,
}

/// A call and its sender.
#[derive(Clone, Debug)]
pub struct CallOrigin {
    /// Such as `/etcdserverpb.KV/Put`.
    pub path: &'static str,
    /// `None` on a unix socket.
    pub address: Option<SocketAddr>,
    pub user: Option<Arc<str>>,
    pub common_name: Option<Arc<str>>,
}

/// Decides whether a call is written to the audit log. A denied call is written at every level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuditLevel {
    /// Not logged.
    Read,
    /// Logged, unless the caller is one of the `skipped_users`.
    Write,
    /// Logged for skipped users too, because operators often borrow the certificate of the apiserver.
    #[default]
    Administration,
}

impl AuditLevel {
    /// The level of a gRPC method. A method that is not listed here is logged, so a new call cannot escape the audit.
    fn of(path: &str) -> AuditLevel {
        match path.trim_start_matches('/').split_once('/').unwrap_or_default() {
            ("etcdserverpb.KV", "Range" | "RangeStream")
            | ("etcdserverpb.Watch", "Watch")
            | ("etcdserverpb.Lease", "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases")
            | ("etcdserverpb.Cluster", "MemberList")
            | ("etcdserverpb.Maintenance", "Status" | "Hash" | "HashKV")
            | ("etcdserverpb.Auth", "Authenticate" | "AuthStatus" | "UserGet" | "UserList" | "RoleGet" | "RoleList")
            | ("v3electionpb.Election", "Leader" | "Observe")
            | ("sternpost.v1.History", "Resolve" | "Versions" | "Range" | "Differences" | "Level")
            | ("sternpost.v1.Activity", "Top" | "Overview")
            | ("grpc.health.v1.Health", _)
            | (_, "ServerReflectionInfo") => AuditLevel::Read,
            // An apiserver deletes only in transactions, so this call is a person's.
            ("etcdserverpb.KV", "DeleteRange") => AuditLevel::Administration,
            ("etcdserverpb.KV" | "etcdserverpb.Lease" | "v3lockpb.Lock" | "v3electionpb.Election", _) => {
                AuditLevel::Write
            }
            _ => AuditLevel::Administration,
        }
    }
}

/// How a call has ended.
#[derive(Debug)]
enum Outcome {
    Done,
    Denied(Denial, Status),
    Failed(Status),
    /// The call failed or was abandoned, but may have taken effect.
    Unknown(Status),
}

impl Outcome {
    fn of(failure: Status) -> Outcome {
        match status::denial_in(&failure) {
            Some(denial) => Outcome::Denied(denial, failure),
            None if status::leaves_outcome_open(&failure) => Outcome::Unknown(failure),
            None => Outcome::Failed(failure),
        }
    }
}

/// The audit log and the log of denied calls of one server.
#[derive(Debug)]
pub struct Audit {
    denials: DenialLog,
    dropped_lines: IntCounter,
    log: OnceLock<(AuditFile, AuditSettings)>,
}

impl Audit {
    pub(crate) fn new(registry: &Registry) -> Audit {
        let help = "Lines of the audit log that its file did not take.";
        let dropped_lines = register(registry, IntCounter::new("sternpost_audit_lines_dropped_total", help));
        Audit { denials: DenialLog::new(registry), dropped_lines, log: OnceLock::new() }
    }

    /// Opens the audit log, if `settings` asks for one. The error is a message of one line.
    pub fn open(&self, settings: Option<&AuditSettings>) -> Result<(), String> {
        let Some(settings) = settings else { return Ok(()) };
        let file = AuditFile::open(&settings.path, self.dropped_lines.clone()).map_err(|error| {
            let path = settings.path.display();
            format!("--audit-log: cannot write to {path}: {error}; name a file in a writable directory")
        })?;

        self.log.set((file, settings.clone())).expect("a server has one audit log");
        Ok(())
    }

    /// Waits until the queued lines are written, or `deadline` has come.
    pub fn flush(&self, deadline: Instant) {
        if let Some((file, _)) = self.log.get() {
            file.flush(deadline);
        }
    }

    /// Starts the record of a call. If details are wanted, adds a handle to `extensions`, through which the service
    /// reports them.
    pub(crate) fn begin(self: &Arc<Self>, origin: CallOrigin, extensions: &mut Extensions) -> AuditedCall {
        let mut notes = AuditRecorder::default();
        // A login needs details even without an audit log: the warning about a denied login names the user, whom only
        // the service knows.
        if self.log.get().is_some() || origin.path == "/etcdserverpb.Auth/Authenticate" {
            notes = AuditRecorder::new(AuditLevel::of(origin.path));
            extensions.insert(notes.clone());
        }
        AuditedCall { audit: Arc::clone(self), origin: Some(origin), notes }
    }

    /// Records a request that is no gRPC call of its own, such as one watch of a stream.
    pub fn add(&self, origin: CallOrigin, facts: CallFacts, failure: Option<Status>) {
        self.record(origin, facts, &failure.map_or(Outcome::Done, Outcome::of));
    }

    fn record(&self, mut origin: CallOrigin, mut facts: CallFacts, outcome: &Outcome) {
        origin.user = facts.claimed_user.take().or(origin.user);
        if let Outcome::Denied(denial, refusal) = outcome {
            // Each command, and the web UI, probes the server with this call before it logs in. That denial is
            // expected, and is not recorded.
            if *denial == Denial::Anonymous && origin.path == "/etcdserverpb.Maintenance/Status" {
                return;
            }
            self.denials.add(&origin, *denial, refusal);
        }

        let Some((file, settings)) = self.log.get() else { return };
        let name = origin.user.as_deref().or(origin.common_name.as_deref());
        let is_wanted = match facts.level {
            AuditLevel::Read => false,
            AuditLevel::Write => !settings.skipped_users.iter().any(|skipped| Some(skipped.as_str()) == name),
            AuditLevel::Administration => true,
        };
        if is_wanted || matches!(outcome, Outcome::Denied(..)) {
            file.add(&line::of_call(&origin, facts, outcome));
        }
    }
}

/// A running call. Only its first outcome is recorded. If it is dropped without an outcome, its client has
/// disconnected, and the outcome is recorded as unknown.
#[derive(Debug)]
pub(crate) struct AuditedCall {
    audit: Arc<Audit>,
    /// `None` once the outcome is recorded.
    origin: Option<CallOrigin>,
    notes: AuditRecorder,
}

impl AuditedCall {
    pub(crate) fn end(&mut self, failure: Option<Status>) {
        self.record(&failure.map_or(Outcome::Done, Outcome::of));
    }

    pub(crate) fn end_before_call(&mut self, refusal: Status) {
        self.record(&match status::denial_before_call(&refusal) {
            Some(denial) => Outcome::Denied(denial, refusal),
            None => Outcome::Failed(refusal),
        });
    }

    fn record(&mut self, outcome: &Outcome) {
        if let Some(origin) = self.origin.take() {
            self.audit.record(origin, self.notes.take(), outcome);
        }
    }
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        if self.origin.is_some() {
            self.record(&Outcome::Unknown(status::abandoned()));
        }
    }
}
