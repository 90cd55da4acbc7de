//! Turns authentication on, with the given password for `root`, before the first client is admitted.
//!
//! This takes several changes. Each follows from the stored users and roles, so a start continues what a killed start
//! began, and several members may work at the same time. Once authentication is on, the store refuses their changes.

use rpc_auth::{Passwords, RootPassword};
use rpc_members::Node;
use storage::Error;
use storage::access::{AccessChange, Caller, ROOT};
use tracing::info;

/// Resolves when authentication is on. The error is one line.
pub(super) async fn provide(node: &Node, password: &RootPassword, passwords: Passwords) -> Result<(), String> {
    let failed = |why: &dyn std::fmt::Display| format!("cannot create the user root for ETCD_ROOT_PASSWORD: {why}");
    let root = || ROOT.to_owned();
    let keyspace = node.keyspace();
    if keyspace.server().access().is_enabled() {
        return Ok(());
    }

    let hash = passwords.hash(password.reveal()).await.map_err(|status| failed(&status.message()))?;
    let mut is_password_stored = false;
    loop {
        let access = keyspace.server().access();
        if access.is_enabled() {
            info!("authentication is on, and root has the password of ETCD_ROOT_PASSWORD");
            return Ok(());
        }
        let change = match access.user(ROOT) {
            Err(_) => AccessChange::AddUser(root(), Some(hash.clone())),
            // A user without a password cannot be given one. Its certificate names the new user too.
            Ok(user) if user.password.is_none() => AccessChange::DeleteUser(root()),
            // Anybody may have chosen the stored password while the store was open.
            Ok(_) if !is_password_stored => AccessChange::SetPassword(root(), hash.clone()),
            Ok(_) if access.role(ROOT).is_err() => AccessChange::AddRole(root()),
            Ok(user) if !user.roles.contains(ROOT) => AccessChange::GrantRole(root(), root()),
            Ok(_) => AccessChange::Enable,
        };
        let stores_password = matches!(change, AccessChange::AddUser(..) | AccessChange::SetPassword(..));
        match node.in_time(keyspace.server().on_behalf_of(Caller::Nobody).change_access(change)).await {
            Ok(Ok(_)) => is_password_stored |= stores_password,
            // A refusal means that another member was faster.
            Ok(Err(_)) => {}
            // There is no quorum. The failed attempt has already waited, so the next one needs no pause.
            Err(Error::OutcomeUnknown) => {}
            Err(error) => return Err(failed(&error)),
        }
    }
}
