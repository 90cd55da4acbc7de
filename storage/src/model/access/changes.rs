//! Changes of users and roles, checked in etcd's order.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::access::role::{Permission, Role};
use crate::model::access::{Access, AccessError, Judged, PasswordHash, ROOT, User};

/// A change of users and roles. The WAL records it: new variants go last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AccessChange {
    /// Turns authentication on.
    Enable,
    /// Turns authentication off and voids all logins.
    Disable,
    /// Adds a user, with a password or for a certificate.
    AddUser(String, Option<PasswordHash>),
    /// Deletes a user.
    DeleteUser(String),
    /// Sets a user's password and voids the user's logins. A user without a password stays without.
    SetPassword(String, PasswordHash),
    /// Gives a user, named first, a role.
    GrantRole(String, String),
    /// Takes a role from a user, named first.
    RevokeRole(String, String),
    /// Adds a role without permissions.
    AddRole(String),
    /// Deletes a role and takes it from all users.
    DeleteRole(String),
    /// Gives a role a permission. It replaces one for the same keys.
    GrantPermission(String, Permission),
    /// Takes the permission with exactly this key and end from a role.
    RevokePermission(String, Bytes, Bytes),
}

impl Access {
    /// Makes a change, or nothing if it is refused.
    pub(crate) fn change(&mut self, change: &AccessChange) -> Judged<()> {
        let next = self.revision.saturating_add(1);
        refuse_if(self.is_enabled() && change.locks_root_out(), AccessError::InvalidChange)?;
        match change {
            AccessChange::Enable => return self.enable(),
            AccessChange::Disable if !self.is_enabled() => return Ok(()),
            AccessChange::Disable => self.enabled_at = None,
            AccessChange::AddUser(name, password) => {
                refuse_if(name.is_empty(), AccessError::UserEmpty)?;
                refuse_if(self.user(name).is_ok(), AccessError::UserExists)?;
                let user = User { password: password.clone(), roles: BTreeSet::new(), password_at: next };
                self.users.insert(name.as_str().into(), Arc::new(user));
            }
            AccessChange::DeleteUser(name) => drop(self.users.remove(name.as_str()).ok_or(AccessError::UserNotFound)?),
            AccessChange::SetPassword(name, hash) => {
                let user = self.user_mut(name)?;
                user.password = user.password.as_ref().map(|_| hash.clone());
                user.password_at = next;
            }
            AccessChange::GrantRole(user, role) => {
                self.user(user)?;
                refuse_if(role != ROOT && self.role(role).is_err(), AccessError::RoleNotFound)?;
                if !self.user_mut(user)?.roles.insert(role.clone()) {
                    return Ok(());
                }
            }
            AccessChange::RevokeRole(user, role) => {
                refuse_if(!self.user_mut(user)?.roles.remove(role), AccessError::RoleNotGranted)?;
            }
            AccessChange::AddRole(name) => {
                refuse_if(name.is_empty(), AccessError::RoleEmpty)?;
                refuse_if(self.role(name).is_ok(), AccessError::RoleExists)?;
                self.set_role(name, Vec::new());
            }
            AccessChange::DeleteRole(name) => self.delete_role(name)?,
            AccessChange::GrantPermission(role, permission) => self.grant(role, permission)?,
            AccessChange::RevokePermission(role, key, end) => self.revoke(role, key, end)?,
        }
        self.revision = next;
        Ok(())
    }

    fn enable(&mut self) -> Judged<()> {
        let root = self.user(ROOT).map_err(|_| AccessError::RootUserMissing)?;
        refuse_if(!root.roles.contains(ROOT), AccessError::RootRoleMissing)?;
        self.enabled_at.get_or_insert(self.revision);
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Judged<()> {
        self.roles.remove(name).ok_or(AccessError::RoleNotFound)?;
        for user in self.users.values_mut().filter(|user| user.roles.contains(name)) {
            Arc::make_mut(user).roles.remove(name);
        }
        Ok(())
    }

    fn grant(&mut self, role: &str, new: &Permission) -> Judged<()> {
        refuse_if(!new.covers_a_key(), AccessError::InvalidChange)?;
        let mut permissions = self.role(role)?.permissions().to_vec();
        // As etcd does, this looks at the first permission with that key alone.
        match permissions.iter_mut().find(|old| old.key == new.key).filter(|old| old.range_end == new.range_end) {
            Some(old) => old.kind = new.kind,
            None => permissions.push(new.clone()),
        }
        self.set_role(role, permissions);
        Ok(())
    }

    fn revoke(&mut self, role: &str, key: &Bytes, end: &Bytes) -> Judged<()> {
        let before = self.role(role)?.permissions();
        let kept: Vec<_> = before.iter().filter(|old| (&old.key, &old.range_end) != (key, end)).cloned().collect();
        refuse_if(kept.len() == before.len(), AccessError::PermissionNotGranted)?;
        self.set_role(role, kept);
        Ok(())
    }

    fn set_role(&mut self, name: &str, permissions: Vec<Permission>) {
        self.roles.insert(name.into(), Arc::new(Role::new(permissions)));
    }

    fn user_mut(&mut self, name: &str) -> Judged<&mut User> {
        self.users.get_mut(name).map(Arc::make_mut).ok_or(AccessError::UserNotFound)
    }
}

impl AccessChange {
    fn locks_root_out(&self) -> bool {
        match self {
            AccessChange::DeleteUser(name) | AccessChange::DeleteRole(name) => name == ROOT,
            AccessChange::RevokeRole(user, role) => user == ROOT && role == ROOT,
            _ => false,
        }
    }
}

fn refuse_if(is_refused: bool, error: AccessError) -> Judged<()> {
    if is_refused { Err(error) } else { Ok(()) }
}
