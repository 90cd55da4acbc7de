//! Admits or refuses client calls at a member, taking into account the logins, grants and revocations made at other
//! members. Refuses calls that would wait in vain for a leader, or because this member cannot log or apply writes.

use std::sync::{Arc, OnceLock};

use axum::body::Body;
use cluster::guards::health::Stall;
use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap, Request};
use rpc_net::edge::Admission;
use rpc_state::state::ServerState;
use rpc_wire::status;
use storage::access::{Caller, ROOT};
use tokio::time::timeout;
use tonic::Status;

use super::membership::Membership;
use rpc_auth::{Authenticator, Credentials};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The checks that a member makes before each client call. They wrap `Authenticator`, which a single node uses alone.
#[derive(Debug)]
pub struct MemberAdmission(pub Authenticator, pub Arc<Membership>, pub Arc<ServerState>);

/// How up to date this member's copy of the users and roles must be before it authorizes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recency {
    /// The local copy is enough. Either the call is authorized again later, when its log entry is applied or in its
    /// gRPC handler, or it reads only what this member has applied.
    Local,
    /// Catch up with the leader if it answers soon, or else use the local copy. The call is useful without a quorum
    /// too.
    Preferred,
    /// Catch up with the leader, or refuse the call.
    Required,
}

/// A request extension with the error that `admit` returns if the member is stalled, or has failed to catch up with the
/// leader's users and roles. It stays empty if the catch-up succeeds.
#[derive(Clone, Debug, Default)]
struct CatchUpFailure(Arc<OnceLock<Status>>);

/// True if the gRPC method at `path` always needs the Raft log, so that a stalled member refuses it early. False for
/// methods that can be served from local state, such as `Range`. If such a call is linearizable, it is refused later,
/// when it would have to wait for the leader's read index.
fn needs_log(path: &str) -> bool {
    match path.trim_start_matches('/').split_once('/').unwrap_or_default() {
        ("etcdserverpb.KV", method) => !method.starts_with("Range"),
        ("etcdserverpb.Cluster", method) => method != "MemberList",
        ("etcdserverpb.Maintenance", method) => method == "Alarm",
        ("etcdserverpb.Lease" | "etcdserverpb.Auth" | "v3lockpb.Lock" | "v3electionpb.Election", _) => true,
        _ => false,
    }
}

/// Returns how up to date the users and roles must be for the gRPC method at `path`. `caller` is `None` while
/// authentication is off at this member.
fn recency(path: &str, caller: Option<&Caller>) -> Recency {
    match path.trim_start_matches('/').split_once('/').unwrap_or_default() {
        ("etcdserverpb.Cluster", "MemberList") if caller.is_some() => Recency::Preferred,
        ("sternpost.v1.Activity", _) => Recency::Preferred,
        ("etcdserverpb.Cluster", "MemberList") | ("etcdserverpb.Maintenance", "Status") => Recency::Local,
        ("etcdserverpb.Cluster", _)
        | ("etcdserverpb.Maintenance", "Alarm")
        | ("etcdserverpb.Lease", "LeaseTimeToLive" | "LeaseLeases")
        | ("etcdserverpb.Auth", "UserGet" | "RoleGet")
        | ("sternpost.v1.Backup", _)
        | ("sternpost.v1.History", "Resolve") => Recency::Required,
        ("etcdserverpb.Maintenance", _) => match caller {
            // `root` cannot lose the root role, and a certificate, unlike a token, survives every auth change. So no
            // catch-up is needed, and the last surviving member can still serve a snapshot.
            Some(Caller::Named(name)) if **name == *ROOT => Recency::Local,
            Some(_) => Recency::Required,
            None => Recency::Preferred,
        },
        _ => Recency::Local,
    }
}

impl MemberAdmission {
    /// True if the request has etcd's `hasleader` header: without a leader, the client wants an error instead of a
    /// wait.
    pub fn needs_leader(headers: &HeaderMap) -> bool {
        headers.get("hasleader").is_some_and(|value| value == "true")
    }

    /// True if the admission of this call has already waited until all acknowledged writes were applied. The service
    /// can then skip its own read barrier, which would ask the quorum a second time.
    pub fn has_caught_up(extensions: &Extensions) -> bool {
        extensions.get::<CatchUpFailure>().is_some_and(|failure| failure.0.get().is_none())
    }

    /// True for a `Defragment` call while this member is stalled because it applies no writes (`NoProgress`). A stall
    /// for a full volume lets the call through, because such a member may still defragment.
    fn would_hang(&self, request: &Request<Body>) -> bool {
        request.uri().path() == "/etcdserverpb.Maintenance/Defragment" && self.1.stall() == Some(Stall::NoProgress)
    }

    /// True for a watch with an auth token that this member does not know. A stalled member cannot learn the token from
    /// its peers, and refuses the watch as stalled: after `invalid auth token`, etcd's Go client would cancel its
    /// watches instead of retrying.
    fn is_unknown_watcher(&self, request: &Request<Body>) -> bool {
        let is_unknown = |token: &str| self.1.tokens.caller(token).is_none();
        request.uri().path() == WATCH
            && self.1.keyspace.server().access().is_enabled()
            && Credentials::sent_with(request).token().is_some_and(is_unknown)
    }

    /// True for a watch that requires a leader while there is none. Such a watch is delayed instead of refused at once.
    /// A leader that stalls ends its watches and transfers the leadership, so its clients reopen their watches during
    /// the election. The error `no leader` would make them cancel those watches.
    fn awaits_election(&self, request: &Request<Body>) -> bool {
        request.uri().path() == WATCH
            && MemberAdmission::needs_leader(request.headers())
            && self.1.standing().leader.is_none()
    }

    fn after_election(&self, next: Option<BoxFuture<'static, ()>>) -> BoxFuture<'static, ()> {
        let member = Arc::clone(&self.1);
        Box::pin(async move {
            drop(timeout(member.peers.settings.election, member.until(|view| view.standing.leader.is_some())).await);
            if let Some(next) = next {
                next.await;
            }
        })
    }

    /// Returns a future that catches up with the leader's users and roles, and asks the peers for the request's auth
    /// token if this member lacks it. Returns `None` if the request is to be admitted or refused without waiting.
    fn refresh_rights(&self, request: &mut Request<Body>) -> Option<BoxFuture<'static, ()>> {
        let member = Arc::clone(&self.1);
        let unseen =
            Credentials::sent_with(request).token().filter(|token| !member.tokens.is_kept(token)).map(str::to_owned);
        let is_admitted = self.0.admit(request).is_ok();
        let is_leaderless = || member.standing().leader.is_none();
        let stranger = (!is_admitted).then_some(Caller::Nobody);
        let failure = match recency(request.uri().path(), request.extensions().get().or(stranger.as_ref())) {
            // Record the refusal now, so that `admit` returns it even if a leader is elected in between.
            Recency::Required if MemberAdmission::needs_leader(request.headers()) && is_leaderless() => {
                request.extensions_mut().insert(CatchUpFailure(Arc::new(status::leaderless().into())));
                return None;
            }
            Recency::Required => Some(request.extensions_mut().get_or_insert_default::<CatchUpFailure>().clone()),
            Recency::Preferred if !is_leaderless() && member.stall().is_none() => None,
            _ if unseen.is_none() && is_admitted => return None,
            _ => None,
        };
        let state = Arc::clone(&self.2);
        let time_limit = 2 * member.peers.settings.election;
        Some(Box::pin(async move {
            // Catch up before learning the token, so that no other call finds a token whose user is still unknown here.
            let caught_up = member.keyspace.replica().caught_up();
            if let Some(CatchUpFailure(failure)) = failure {
                let in_time = async {
                    member.check_not_stalled()?;
                    member.in_time(caught_up).await.flatten().map_err(|error| state.errors.report(&error))
                };
                if let Err(refusal) = in_time.await {
                    failure.get_or_init(|| refusal);
                    return;
                }
            } else if timeout(time_limit, caught_up).await.is_err() {
                // The catch-up has timed out, so `admit` authorizes the call with the local users and roles.
                return;
            }
            if let Some(token) = unseen {
                drop(timeout(time_limit, member.learn_token(&token)).await);
            }
        }))
    }
}

impl Admission for MemberAdmission {
    fn prepare(&self, request: &mut Request<Body>) -> Option<BoxFuture<'static, ()>> {
        match self.1.check_not_stalled() {
            // A stalled member checks a keep-alive against its local users and roles, because it cannot catch up.
            Err(_) if request.uri().path() == KEEP_ALIVE => None,
            Err(stalled)
                if needs_log(request.uri().path()) || self.would_hang(request) || self.is_unknown_watcher(request) =>
            {
                let refusal = status::before_start(request, stalled);
                request.extensions_mut().insert(CatchUpFailure(Arc::new(refusal.into())));
                None
            }
            _ if self.awaits_election(request) => Some(self.after_election(self.refresh_rights(request))),
            _ => self.refresh_rights(request),
        }
    }

    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        if let Some(refusal) = request.extensions().get::<CatchUpFailure>().and_then(|failure| failure.0.get()) {
            return Err(refusal.clone());
        }

        let member = &self.1;
        let needs_leader = MemberAdmission::needs_leader(request.headers());
        match request.uri().path() {
            WATCH => member.admit_watch(needs_leader)?,
            _ if !needs_leader => {}
            KEEP_ALIVE if member.can_reach_leader() => {}
            _ if member.standing().leader.is_some() && member.stall().is_none() => {}
            _ => return Err(status::leaderless()),
        }
        self.0.admit(request)
    }
}
