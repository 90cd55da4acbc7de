//! Users, roles and permissions (RBAC), with etcd's rules.
//!
//! They are part of the logged state, beside the keys. The methods of [`Keyspace`](crate::Keyspace) act for its owner,
//! and check nothing. `on_behalf_of` writes for a [`Caller`], and checks each write against the roles at its
//! position in the WAL. [`Access::rights`] authorizes reads. Passwords and tokens are the server's job.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

mod changes;
mod rights;
mod role;
mod words;

pub use changes::AccessChange;
pub use rights::{Caller, Rights};
pub use role::{Permission, Role};

/// The name of the role that may do everything, and of the user who must have it.
pub const ROOT: &str = "root";

/// All users and roles at one position of the WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub(crate) revision: u64,
    /// The revision at which authentication was enabled; `None` while it is off. Older logins are void.
    pub(crate) enabled_at: Option<u64>,
    pub(crate) users: BTreeMap<Arc<str>, Arc<User>>,
    pub(crate) roles: BTreeMap<Arc<str>, Arc<Role>>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// `None` for a user who has a certificate instead.
    pub password: Option<PasswordHash>,
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
    /// The revision at which the password was set. Older logins are void.
    pub(crate) password_at: u64,
}

/// The hash of a password. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordHash(pub Bytes);

/// Why users and roles refuse a request. A refused request changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessError {
    /// The caller, or a new user, has no name.
    UserEmpty,
    /// No such user.
    UserNotFound,
    /// The user's name is taken.
    UserExists,
    /// A new role has no name.
    RoleEmpty,
    /// No such role.
    RoleNotFound,
    /// The role's name is taken.
    RoleExists,
    /// The user lacks the role that is to be revoked.
    RoleNotGranted,
    /// The role lacks the permission that is to be revoked.
    PermissionNotGranted,
    /// Authentication needs the user `root`.
    RootUserMissing,
    /// Authentication needs the user `root` to have the role `root`.
    RootRoleMissing,
    /// The change would lock `root` out, or a permission covers no key.
    InvalidChange,
    /// The caller lacks a permission.
    Denied,
    /// The user was deleted, the password changed or authentication was disabled since the login.
    LoginVoid,
    /// Users or roles changed since the caller's token was signed.
    OldRevision,
}

/// The outcome of a request that users and roles may refuse.
pub type Judged<T> = Result<T, AccessError>;

impl Default for Access {
    fn default() -> Access {
        Access { revision: 1, enabled_at: None, users: BTreeMap::new(), roles: BTreeMap::new() }
    }
}

impl Access {
    /// The users and roles of another store, for an import.
    pub fn new(
        enabled: bool,
        revision: u64,
        users: impl IntoIterator<Item = (String, User)>,
        roles: impl IntoIterator<Item = (String, Role)>,
    ) -> Access {
        Access {
            revision: revision.max(1),
            enabled_at: enabled.then_some(0),
            users: users.into_iter().map(|(name, user)| (name.into(), Arc::new(user))).collect(),
            roles: roles.into_iter().map(|(name, role)| (name.into(), Arc::new(role))).collect(),
        }
    }

    /// True if authentication is on. While it is off, everybody may do everything.
    pub fn is_enabled(&self) -> bool {
        self.enabled_at.is_some()
    }

    /// Counts the changes of users and roles, from 1.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// A user. Errors: `UserNotFound`.
    pub fn user(&self, name: &str) -> Judged<&User> {
        self.users.get(name).map(Arc::as_ref).ok_or(AccessError::UserNotFound)
    }

    /// True if a user's password is known to be the one that it had when authentication was enabled. An import or a
    /// restore does not know that.
    pub fn has_first_password(&self, name: &str) -> bool {
        self.user(name).is_ok_and(|user| self.enabled_at.is_some_and(|enabled_at| user.password_at < enabled_at))
    }

    /// A role. Errors: `RoleNotFound`.
    pub fn role(&self, name: &str) -> Judged<&Role> {
        self.roles.get(name).map(Arc::as_ref).ok_or(AccessError::RoleNotFound)
    }

    /// All users, in the order of their names.
    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (name.as_ref(), user.as_ref()))
    }

    /// All roles, in the order of their names.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &Role)> {
        self.roles.iter().map(|(name, role)| (name.as_ref(), role.as_ref()))
    }
}

impl User {
    /// A user of another store, for an import.
    pub fn new(password: Option<PasswordHash>, roles: BTreeSet<String>) -> User {
        User { password, roles, password_at: 0 }
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}

impl fmt::Display for AccessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AccessError::UserEmpty => "the user has no name",
            AccessError::UserNotFound => "the user does not exist",
            AccessError::UserExists => "the user exists already",
            AccessError::RoleEmpty => "the role has no name",
            AccessError::RoleNotFound => "the role does not exist",
            AccessError::RoleExists => "the role exists already",
            AccessError::RoleNotGranted => "the user lacks the role",
            AccessError::PermissionNotGranted => "the role lacks the permission",
            AccessError::RootUserMissing => "the user root does not exist",
            AccessError::RootRoleMissing => "the user root lacks the role root",
            AccessError::InvalidChange => "the change locks root out, or its permission covers no key",
            AccessError::Denied => "the caller lacks a permission",
            AccessError::LoginVoid => "the login is void",
            AccessError::OldRevision => "users or roles changed since the token was signed",
        })
    }
}

impl std::error::Error for AccessError {}
