//! Users, roles, permissions and logins.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use prost::Message;
use rpc_auth::caller;
use rpc_net::audit::AuditNotes;
use rpc_net::edge::ClientAddress;
use rpc_wire::convert::Envelope;
use rpc_wire::pb::etcdserverpb::auth_server::Auth;
use rpc_wire::pb::{authpb, etcdserverpb as pb};
use rpc_wire::status;
use storage::access::{Access, AccessChange, Caller, PasswordHash, Permission, ROOT};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::context::{Answered, Context};

/// The service `etcdserverpb.Auth`.
#[derive(Debug)]
pub struct AuthService {
    context: Arc<Context>,
}

/// The sender of a change.
struct Author {
    caller: Caller,
    notes: AuditNotes,
}

impl AuthService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> AuthService {
        AuthService { context }
    }

    fn sized<M: Message>(&self, request: Request<M>) -> Result<(Author, M), Status> {
        self.context.check_size(Envelope::Auth, request.get_ref())?;
        Ok((Author { caller: caller(&request), notes: AuditNotes::of(&request) }, request.into_inner()))
    }

    async fn change(&self, author: Author, change: AccessChange) -> Result<Option<pb::ResponseHeader>, Status> {
        let Author { caller, notes } = author;
        notes.add(|facts| facts.detail("change", change.to_string()));
        let revision = self
            .context
            .judged(self.context.keyspace.on_behalf_of(caller.clone()).change_access(change.clone()))
            .await?;
        notes.add(|facts| facts.revision = Some(revision));
        info!(by = caller.name(), %change, "users and roles changed");
        Ok(self.context.header(revision))
    }

    /// Users and roles, with every change that was acknowledged before.
    async fn access(&self) -> Result<Arc<Access>, Status> {
        self.context.barrier().await?;
        Ok(self.context.keyspace.access())
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_status(&self, _: Request<pb::AuthStatusRequest>) -> Answered<pb::AuthStatusResponse> {
        let access = self.access().await?;
        let header = self.context.header_now();
        Ok(Response::new(pb::AuthStatusResponse {
            header,
            enabled: access.is_enabled(),
            auth_revision: access.revision(),
        }))
    }

    async fn authenticate(&self, request: Request<pb::AuthenticateRequest>) -> Answered<pb::AuthenticateResponse> {
        let access = self.access().await?;
        let config = &self.context.config;
        if !access.is_enabled() {
            // Clients with a user in their configuration go on without one after this answer.
            return Err(status::auth_not_enabled());
        }

        let notes = AuditNotes::of(&request);
        let host = request.extensions().get().map(|ClientAddress(address)| address.ip());
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        notes.add(|facts| facts.claimed_user = access.user(&name).is_ok().then(|| name.as_str().into()));

        let token = config.passwords.log_in(access, Arc::clone(&config.tokens), name, password, host).await?;
        config.node.share_token(&token).await;
        Ok(Response::new(pb::AuthenticateResponse { header: self.context.header_now(), token }))
    }

    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Answered<pb::AuthEnableResponse> {
        let (author, _) = self.sized(request)?;
        let header = self.change(author, AccessChange::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Answered<pb::AuthDisableResponse> {
        let (author, _) = self.sized(request)?;
        let header = self.change(author, AccessChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Answered<pb::AuthUserAddResponse> {
        let (author, asked) = self.sized(request)?;
        let hash = match asked.options {
            Some(options) if options.no_password => None,
            _ => Some(self.context.config.passwords.hash(asked.password).await?),
        };
        let header = self.change(author, AccessChange::AddUser(asked.name, hash)).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Answered<pb::AuthUserGetResponse> {
        let access = self.access().await?;
        let caller = caller(&request);
        let name = request.into_inner().name;
        if caller.name() != name {
            access.check_root(&caller).map_err(status::refused)?;
        }
        let roles = access.user(&name).map_err(status::refused)?.roles.iter().cloned().collect();
        Ok(Response::new(pb::AuthUserGetResponse { header: self.context.header_now(), roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Answered<pb::AuthUserListResponse> {
        let access = self.access().await?;
        access.check_root(&caller(&request)).map_err(status::refused)?;
        let users = access.users().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header: self.context.header_now(), users }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Answered<pb::AuthRoleListResponse> {
        let access = self.access().await?;
        access.check_root(&caller(&request)).map_err(status::refused)?;
        let roles = access.roles().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header: self.context.header_now(), roles }))
    }

    async fn user_delete(&self, request: Request<pb::AuthUserDeleteRequest>) -> Answered<pb::AuthUserDeleteResponse> {
        let (author, asked) = self.sized(request)?;
        let header = self.change(author, AccessChange::DeleteUser(asked.name)).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Answered<pb::AuthUserChangePasswordResponse> {
        let (author, asked) = self.sized(request)?;
        let hash = if asked.password.is_empty() {
            PasswordHash(BASE64_STANDARD.decode(asked.hashed_password).map_err(|_| status::unreadable_hash())?.into())
        } else {
            self.context.config.passwords.hash(asked.password).await?
        };
        let header = self.change(author, AccessChange::SetPassword(asked.name, hash)).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Answered<pb::AuthUserGrantRoleResponse> {
        let (author, asked) = self.sized(request)?;
        let header = self.change(author, AccessChange::GrantRole(asked.user, asked.role)).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Answered<pb::AuthUserRevokeRoleResponse> {
        let (author, asked) = self.sized(request)?;
        let header = self.change(author, AccessChange::RevokeRole(asked.name, asked.role)).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Answered<pb::AuthRoleAddResponse> {
        let (author, asked) = self.sized(request)?;
        let header = self.change(author, AccessChange::AddRole(asked.name)).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Answered<pb::AuthRoleGetResponse> {
        let access = self.access().await?;
        let caller = caller(&request);
        let name = request.into_inner().role;
        if !access.user(caller.name()).is_ok_and(|user| user.roles.contains(&name)) {
            access.check_root(&caller).map_err(status::refused)?;
        }
        let granted = access.role(&name).map_err(status::refused)?.permissions();
        let everything = [Permission { kind: Permission::READ_WRITE, key: Bytes::new(), range_end: vec![0].into() }];
        let message = |Permission { kind, key, range_end }| authpb::Permission { perm_type: kind, key, range_end };
        let perm = if name == ROOT { &everything } else { granted }.iter().cloned().map(message).collect();
        Ok(Response::new(pb::AuthRoleGetResponse { header: self.context.header_now(), perm }))
    }

    async fn role_delete(&self, request: Request<pb::AuthRoleDeleteRequest>) -> Answered<pb::AuthRoleDeleteResponse> {
        let (author, asked) = self.sized(request)?;
        let header = self.change(author, AccessChange::DeleteRole(asked.role)).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Answered<pb::AuthRoleGrantPermissionResponse> {
        let (author, asked) = self.sized(request)?;
        let given = asked.perm.ok_or_else(status::permission_not_given)?;
        let permission = Permission { kind: given.perm_type, key: given.key, range_end: given.range_end };
        let header = self.change(author, AccessChange::GrantPermission(asked.name, permission)).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Answered<pb::AuthRoleRevokePermissionResponse> {
        let (author, asked) = self.sized(request)?;
        let header =
            self.change(author, AccessChange::RevokePermission(asked.role, asked.key, asked.range_end)).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
