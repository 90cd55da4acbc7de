//! The authenticator: identifies the caller of each call, and checks the method's rule.
//!
//! A method without a rule is always refused, so a new call must be added to `rule`. The other checks apply only while
//! authentication is on. The authenticator sees only the method and the headers: permissions for keys are checked
//! later, with the decoded request.

use std::sync::Arc;

use axum::body::Body;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request};
use rpc_net::edge::{Admission, ClientName};
use rpc_wire::status;
use storage::Keyspace;
use storage::access::{Access, AccessError, Caller, Judged};
use tonic::Status;

use super::tokens::Tokens;

/// Which callers may call a method while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallerRule {
    /// Everybody. A token is ignored, even an invalid one.
    NoLoginCheck,
    /// Callers without credentials, and callers with valid ones.
    OptionalLogin,
    /// Everybody may open the stream. The service authorizes each message by the stream's `Credentials`.
    EachMessage,
    /// Every caller that a token or a certificate identifies. Permissions for keys, leases, users and alarms are
    /// checked later, with the decoded request.
    Named,
    /// Users with the role `root`.
    Root,
}

fn rule(path: &str) -> Option<CallerRule> {
    Some(match path.strip_prefix('/')?.split_once('/')? {
        ("etcdserverpb.KV", "Range" | "RangeStream" | "Put" | "DeleteRange" | "Txn") => CallerRule::Named,
        ("etcdserverpb.KV", "Compact") => CallerRule::Root,
        ("etcdserverpb.Watch", "Watch") | ("etcdserverpb.Lease", "LeaseKeepAlive") => CallerRule::EachMessage,
        ("etcdserverpb.Lease", "LeaseGrant" | "LeaseRevoke" | "LeaseTimeToLive" | "LeaseLeases") => CallerRule::Named,
        ("etcdserverpb.Cluster", "MemberList") => CallerRule::Named,
        ("etcdserverpb.Cluster", "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote") => CallerRule::Root,
        ("etcdserverpb.Maintenance", "Status" | "Alarm") => CallerRule::Named,
        ("etcdserverpb.Maintenance", "Defragment" | "Hash" | "HashKV" | "Snapshot") => CallerRule::Root,
        ("etcdserverpb.Maintenance", "MoveLeader" | "Downgrade") => CallerRule::Root,
        ("etcdserverpb.Auth", "Authenticate") => CallerRule::NoLoginCheck,
        ("etcdserverpb.Auth", "AuthStatus") => CallerRule::OptionalLogin,
        ("etcdserverpb.Auth", "UserGet" | "RoleGet") => CallerRule::Named,
        ("etcdserverpb.Auth", "AuthEnable" | "AuthDisable" | "UserList" | "UserAdd" | "UserDelete") => CallerRule::Root,
        ("etcdserverpb.Auth", "UserChangePassword" | "UserGrantRole" | "UserRevokeRole") => CallerRule::Root,
        ("etcdserverpb.Auth", "RoleList" | "RoleAdd" | "RoleDelete") => CallerRule::Root,
        ("etcdserverpb.Auth", "RoleGrantPermission" | "RoleRevokePermission") => CallerRule::Root,
        ("v3lockpb.Lock", "Lock" | "Unlock") => CallerRule::Named,
        ("v3electionpb.Election", "Campaign" | "Proclaim" | "Leader" | "Observe" | "Resign") => CallerRule::Named,
        ("sternpost.v1.History", "Resolve" | "Versions" | "Range" | "Differences" | "Level") => CallerRule::Named,
        ("sternpost.v1.History", "Forget" | "Bump") => CallerRule::Root,
        ("sternpost.v1.Backup", "UploadNow") => CallerRule::Root,
        ("sternpost.v1.Activity", "Top" | "Overview") => CallerRule::Named,
        ("grpc.health.v1.Health", "Check" | "Watch" | "List") => CallerRule::NoLoginCheck,
        // Reflection serves the published .proto files, and nothing that is stored.
        ("grpc.reflection.v1.ServerReflection", "ServerReflectionInfo") => CallerRule::NoLoginCheck,
        ("grpc.reflection.v1alpha.ServerReflection", "ServerReflectionInfo") => CallerRule::NoLoginCheck,
        _ => return None,
    })
}

/// The authenticator of a server.
#[derive(Debug)]
pub struct Authenticator {
    pub keyspace: Keyspace,
    pub tokens: Arc<Tokens>,
}

/// The token of a call, and the name in its client certificate. This type has no `Debug`, which would show the token.
#[derive(Clone, Default)]
pub struct Credentials {
    token: Option<HeaderValue>,
    certificate: Option<Arc<str>>,
}

/// The caller that the authenticator identified. It is `Nobody` if authentication is off, or the method is open to
/// everybody.
pub fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get().cloned().unwrap_or_default()
}

impl Admission for Authenticator {
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let path = request.uri().path();
        let refusal = if path.starts_with("/v3") { status::refused_recipe } else { status::refused };
        self.authorize(request).map_err(refusal)
    }
}

impl Authenticator {
    fn authorize(&self, request: &mut Request<Body>) -> Judged<()> {
        let rule = rule(request.uri().path()).ok_or(AccessError::Denied)?;
        let access = self.keyspace.server().access();
        if rule == CallerRule::EachMessage {
            let credentials = Credentials::sent_with(request);
            if access.is_enabled()
                && let Ok(caller) = credentials.caller(&self.tokens, &access)
            {
                request.extensions_mut().insert(caller);
            }
            request.extensions_mut().insert(credentials);
        } else if rule != CallerRule::NoLoginCheck && access.is_enabled() {
            let caller = Credentials::sent_with(request).caller(&self.tokens, &access)?;
            let verdict = match rule {
                CallerRule::OptionalLogin if caller == Caller::Nobody => Ok(()),
                CallerRule::Root => access.check_root(&caller),
                _ => access.check_named(&caller),
            };
            // Record the caller even if the call is refused, so that the audit log can name it.
            request.extensions_mut().insert(caller);
            return verdict;
        }
        Ok(())
    }
}

impl Credentials {
    pub fn sent_with(request: &Request<Body>) -> Credentials {
        let headers = request.headers();
        Credentials {
            token: headers.get("token").or_else(|| headers.get(AUTHORIZATION)).cloned(),
            certificate: request.extensions().get::<ClientName>().map(|name| Arc::clone(&name.0)),
        }
    }

    /// The credentials that the authenticator stored for a stream whose messages are authorized one by one.
    pub fn of<T>(request: &tonic::Request<T>) -> Credentials {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// The token without its `Bearer ` prefix, if the call has one. A token that is not ASCII text is returned as
    /// empty.
    pub fn token(&self) -> Option<&str> {
        let token = self.token.as_ref()?.to_str().unwrap_or_default();
        Some(token.strip_prefix("Bearer ").unwrap_or(token))
    }

    /// Identifies the caller by the current users and tokens. A token takes precedence over a certificate.
    ///
    /// Errors: `LoginVoid` for an unknown or expired token; `OldRevision` for a JWT that was issued for another state
    /// of the users and roles.
    pub fn caller(&self, tokens: &Tokens, access: &Access) -> Judged<Caller> {
        let Some(token) = self.token().filter(|_| access.is_enabled()) else {
            return Ok(self.certificate.clone().map_or(Caller::Nobody, Caller::Named));
        };
        tokens.caller_among(token, access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rpc_wire::METHODS;

    #[test]
    fn every_call_has_a_rule_and_a_new_one_has_none() {
        for (service, methods) in METHODS {
            for method in *methods {
                assert!(rule(&format!("/{service}/{method}")).is_some(), "{service}/{method} needs a rule");
            }
            assert_eq!(rule(&format!("/{service}/New")), None);
        }
    }
}
