//! Users, roles, permissions and logins.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use rpc_net::edge::ClientAddress;
use rpc_wire::pb::etcdserverpb::auth_server::Auth;
use rpc_wire::pb::{authpb, etcdserverpb as pb};
use rpc_wire::status;
use storage::access::{AccessChange, PasswordHash, Permission, ROOT};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::call::Call;
use crate::context::{Answered, Context};

/// The service `etcdserverpb.Auth`.
#[derive(Debug)]
pub struct AuthService {
    context: Arc<Context>,
}

impl AuthService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> AuthService {
        AuthService { context }
    }

    /// Commits a change of users or roles, and returns the header of its reply.
    async fn change(&self, call: &Call, change: AccessChange) -> Result<Option<pb::ResponseHeader>, Status> {
        call.audit(|facts| facts.detail("change", change.to_string()));
        let revision = call.write(|keyspace| keyspace.change_access(change.clone())).await?;

        info!(by = call.caller().name(), %change, "users and roles changed");
        Ok(self.context.header(revision))
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_status(&self, request: Request<pb::AuthStatusRequest>) -> Answered<pb::AuthStatusResponse> {
        self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        let header = self.context.header_now();
        Ok(Response::new(pb::AuthStatusResponse {
            header,
            enabled: access.is_enabled(),
            auth_revision: access.revision(),
        }))
    }

    async fn authenticate(&self, request: Request<pb::AuthenticateRequest>) -> Answered<pb::AuthenticateResponse> {
        let host = request.extensions().get().map(|ClientAddress(address)| address.ip());
        let (call, pb::AuthenticateRequest { name, password }) = self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        let config = &self.context.config;
        if !access.is_enabled() {
            // Clients with a user in their configuration go on without one after this answer.
            return Err(status::auth_not_enabled());
        }

        call.audit(|facts| facts.claimed_user = access.user(&name).is_ok().then(|| name.as_str().into()));

        let token = config.passwords.log_in(access, Arc::clone(&config.tokens), name, password, host).await?;
        config.node.share_token(&token).await;
        Ok(Response::new(pb::AuthenticateResponse { header: self.context.header_now(), token }))
    }

    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Answered<pb::AuthEnableResponse> {
        let (call, _) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Answered<pb::AuthDisableResponse> {
        let (call, _) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Answered<pb::AuthUserAddResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let hash = match asked.options {
            Some(options) if options.no_password => None,
            _ => Some(self.context.config.passwords.hash(asked.password).await?),
        };
        let header = self.change(&call, AccessChange::AddUser(asked.name, hash)).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Answered<pb::AuthUserGetResponse> {
        let (call, pb::AuthUserGetRequest { name }) = self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        if call.caller().name() != name {
            access.check_root(call.caller()).map_err(status::refused)?;
        }
        let roles = access.user(&name).map_err(status::refused)?.roles.iter().cloned().collect();
        Ok(Response::new(pb::AuthUserGetResponse { header: self.context.header_now(), roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Answered<pb::AuthUserListResponse> {
        let (call, _) = self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        access.check_root(call.caller()).map_err(status::refused)?;
        let users = access.users().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header: self.context.header_now(), users }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Answered<pb::AuthRoleListResponse> {
        let (call, _) = self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        access.check_root(call.caller()).map_err(status::refused)?;
        let roles = access.roles().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header: self.context.header_now(), roles }))
    }

    async fn user_delete(&self, request: Request<pb::AuthUserDeleteRequest>) -> Answered<pb::AuthUserDeleteResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::DeleteUser(asked.name)).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Answered<pb::AuthUserChangePasswordResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let hash = if asked.password.is_empty() {
            PasswordHash(BASE64_STANDARD.decode(asked.hashed_password).map_err(|_| status::unreadable_hash())?.into())
        } else {
            self.context.config.passwords.hash(asked.password).await?
        };
        let header = self.change(&call, AccessChange::SetPassword(asked.name, hash)).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Answered<pb::AuthUserGrantRoleResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::GrantRole(asked.user, asked.role)).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Answered<pb::AuthUserRevokeRoleResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::RevokeRole(asked.name, asked.role)).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Answered<pb::AuthRoleAddResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::AddRole(asked.name)).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Answered<pb::AuthRoleGetResponse> {
        let (call, pb::AuthRoleGetRequest { role: name }) = self.context.begin(request).await?;
        let access = self.context.keyspace.server().access();
        if !access.user(call.caller().name()).is_ok_and(|user| user.roles.contains(&name)) {
            access.check_root(call.caller()).map_err(status::refused)?;
        }
        let granted = access.role(&name).map_err(status::refused)?.permissions();
        let everything = [Permission { kind: Permission::READ_WRITE, key: Bytes::new(), range_end: vec![0].into() }];
        let message = |Permission { kind, key, range_end }| authpb::Permission { perm_type: kind, key, range_end };
        let perm = if name == ROOT { &everything } else { granted }.iter().cloned().map(message).collect();
        Ok(Response::new(pb::AuthRoleGetResponse { header: self.context.header_now(), perm }))
    }

    async fn role_delete(&self, request: Request<pb::AuthRoleDeleteRequest>) -> Answered<pb::AuthRoleDeleteResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::DeleteRole(asked.role)).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Answered<pb::AuthRoleGrantPermissionResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let given = asked.perm.ok_or_else(status::permission_not_given)?;
        let permission = Permission { kind: given.perm_type, key: given.key, range_end: given.range_end };
        let header = self.change(&call, AccessChange::GrantPermission(asked.name, permission)).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Answered<pb::AuthRoleRevokePermissionResponse> {
        let (call, asked) = self.context.begin(request).await?;
        let header = self.change(&call, AccessChange::RevokePermission(asked.role, asked.key, asked.range_end)).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
