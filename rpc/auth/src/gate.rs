//! The gate: finds the caller of every call, and refuses a call that its rule does not allow or that has no rule.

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

/// The callers that pass the gate while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GateRule {
    /// Everybody; a token is not looked at.
    Open,
    /// Everybody without a token, or with a good one.
    Anybody,
    /// Everybody. The service judges each message of the stream by its `Credentials`.
    EachMessage,
    /// Every caller with a name. Permissions for keys, leases, users and alarms are judged with the request.
    Named,
    /// Users with the role `root`.
    Root,
}

fn rule(path: &str) -> Option<GateRule> {
    Some(match path.strip_prefix('/')?.split_once('/')? {
        ("etcdserverpb.KV", "Range" | "RangeStream" | "Put" | "DeleteRange" | "Txn") => GateRule::Named,
        ("etcdserverpb.KV", "Compact") => GateRule::Root,
        ("etcdserverpb.Watch", "Watch") | ("etcdserverpb.Lease", "LeaseKeepAlive") => GateRule::EachMessage,
        ("etcdserverpb.Lease", "LeaseGrant" | "LeaseRevoke" | "LeaseTimeToLive" | "LeaseLeases") => GateRule::Named,
        ("etcdserverpb.Cluster", "MemberList") => GateRule::Named,
        ("etcdserverpb.Cluster", "MemberAdd" | "MemberRemove" | "MemberUpdate" | "MemberPromote") => GateRule::Root,
        ("etcdserverpb.Maintenance", "Status" | "Alarm") => GateRule::Named,
        ("etcdserverpb.Maintenance", "Defragment" | "Hash" | "HashKV" | "Snapshot") => GateRule::Root,
        ("etcdserverpb.Maintenance", "MoveLeader" | "Downgrade") => GateRule::Root,
        ("etcdserverpb.Auth", "Authenticate") => GateRule::Open,
        ("etcdserverpb.Auth", "AuthStatus") => GateRule::Anybody,
        ("etcdserverpb.Auth", "UserGet" | "RoleGet") => GateRule::Named,
        ("etcdserverpb.Auth", "AuthEnable" | "AuthDisable" | "UserList" | "UserAdd" | "UserDelete") => GateRule::Root,
        ("etcdserverpb.Auth", "UserChangePassword" | "UserGrantRole" | "UserRevokeRole") => GateRule::Root,
        ("etcdserverpb.Auth", "RoleList" | "RoleAdd" | "RoleDelete") => GateRule::Root,
        ("etcdserverpb.Auth", "RoleGrantPermission" | "RoleRevokePermission") => GateRule::Root,
        ("v3lockpb.Lock", "Lock" | "Unlock") => GateRule::Named,
        ("v3electionpb.Election", "Campaign" | "Proclaim" | "Leader" | "Observe" | "Resign") => GateRule::Named,
        ("sternpost.v1.History", "Resolve" | "Versions" | "Range" | "Differences" | "Level") => GateRule::Named,
        ("sternpost.v1.History", "Forget") => GateRule::Root,
        ("sternpost.v1.Backup", "UploadNow") => GateRule::Root,
        ("sternpost.v1.Activity", "Top" | "Overview") => GateRule::Named,
        ("grpc.health.v1.Health", "Check" | "Watch" | "List") => GateRule::Open,
        // Reflection serves the published .proto files, and nothing that is stored.
        ("grpc.reflection.v1.ServerReflection", "ServerReflectionInfo") => GateRule::Open,
        ("grpc.reflection.v1alpha.ServerReflection", "ServerReflectionInfo") => GateRule::Open,
        _ => return None,
    })
}

/// The gate of a server.
#[derive(Debug)]
pub struct AccessGate {
    pub keyspace: Keyspace,
    pub tokens: Arc<Tokens>,
}

/// The token and the certificate's name that a call came with. It has no `Debug`, which would show the token.
#[derive(Clone, Default)]
pub struct Credentials {
    token: Option<HeaderValue>,
    certificate: Option<Arc<str>>,
}

/// The caller that the gate found; `Nobody` if it looked for none.
pub fn caller<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get().cloned().unwrap_or_default()
}

impl Admission for AccessGate {
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let path = request.uri().path();
        let refusal = if path.starts_with("/v3") { status::refused_recipe } else { status::refused };
        self.authorize(request).map_err(refusal)
    }
}

impl AccessGate {
    fn authorize(&self, request: &mut Request<Body>) -> Judged<()> {
        let rule = rule(request.uri().path()).ok_or(AccessError::Denied)?;
        let access = self.keyspace.access();
        if rule == GateRule::EachMessage {
            let credentials = Credentials::sent_with(request);
            if access.is_enabled()
                && let Ok(caller) = credentials.caller(&self.tokens, &access)
            {
                request.extensions_mut().insert(caller);
            }
            request.extensions_mut().insert(credentials);
        } else if rule != GateRule::Open && access.is_enabled() {
            let caller = Credentials::sent_with(request).caller(&self.tokens, &access)?;
            let verdict = match rule {
                GateRule::Anybody if caller == Caller::Nobody => Ok(()),
                GateRule::Root => access.check_root(&caller),
                _ => access.check_named(&caller),
            };
            // Also after a refusal, for the log.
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

    /// The credentials that the gate kept for a stream.
    pub fn of<T>(request: &tonic::Request<T>) -> Credentials {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// The token, if there is one. One that is no text is empty.
    pub fn token(&self) -> Option<&str> {
        let token = self.token.as_ref()?.to_str().unwrap_or_default();
        Some(token.strip_prefix("Bearer ").unwrap_or(token))
    }

    /// The caller as of now. A token goes before a certificate. Errors: `LoginVoid` for an unknown or expired token;
    /// `OldRevision` for a JWT of other users and roles.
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
