//! Changes of users and roles in words, for logs. Names and keys are quoted and escaped, and passwords are left out.

use std::fmt;

use super::{AccessChange, Permission};

impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessChange::Enable => f.write_str("enable authentication"),
            AccessChange::Disable => f.write_str("disable authentication"),
            AccessChange::AddUser(user, Some(_)) => write!(f, "add user {}", quoted(user)),
            AccessChange::AddUser(user, None) => write!(f, "add user {} without a password", quoted(user)),
            AccessChange::DeleteUser(user) => write!(f, "delete user {}", quoted(user)),
            AccessChange::SetPassword(user, _) => write!(f, "change the password of user {}", quoted(user)),
            AccessChange::GrantRole(user, role) => write!(f, "grant role {} to user {}", quoted(role), quoted(user)),
            AccessChange::RevokeRole(user, role) => {
                write!(f, "revoke role {} from user {}", quoted(role), quoted(user))
            }
            AccessChange::AddRole(role) => write!(f, "add role {}", quoted(role)),
            AccessChange::DeleteRole(role) => write!(f, "delete role {}", quoted(role)),
            AccessChange::GrantPermission(role, Permission { kind, key, range_end }) => {
                let kind = match *kind {
                    Permission::READ => "read",
                    Permission::WRITE => "write",
                    Permission::READ_WRITE => "readwrite",
                    _ => "nothing",
                };
                write!(f, "grant {kind} on {} to role {}", keys(key, range_end), quoted(role))
            }
            AccessChange::RevokePermission(role, key, range_end) => {
                write!(f, "revoke the permission on {} from role {}", keys(key, range_end), quoted(role))
            }
        }
    }
}

fn quoted(name: &str) -> String {
    format!("'{}'", name.escape_debug())
}

fn keys(key: &[u8], range_end: &[u8]) -> String {
    let key = key.escape_ascii();
    match range_end {
        [] => format!("key '{key}'"),
        [0] => format!("keys from '{key}'"),
        _ => format!("keys from '{key}' to before '{}'", range_end.escape_ascii()),
    }
}
