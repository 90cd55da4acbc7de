//! Gives a new store the user `root` and turns authentication on, before the first client is admitted.
//!
//! This takes four changes. Each follows from the stored users and roles alone, so a start continues what a killed
//! start began, and several members may work at the same time.

use rpc_auth::{Passwords, RootPassword};
use rpc_members::Node;
use storage::access::{Access, AccessChange, Caller, ROOT};
use storage::{Error, Revision};
use tracing::{info, warn};

/// Resolves when authentication is on, or has to stay off. The error is one line.
pub(super) async fn provide(node: &Node, password: &RootPassword, passwords: Passwords) -> Result<(), String> {
    let failed = |why: &dyn std::fmt::Display| format!("cannot create the user root for ETCD_ROOT_PASSWORD: {why}");
    let keyspace = node.keyspace();
    loop {
        // The revision is read first. Another member admits writers only after it has turned authentication on.
        let is_written = keyspace.status().revision > Revision::FIRST;
        let access = keyspace.access();
        if access.is_enabled() {
            return Ok(());
        }
        let next = if is_written { Ok(None) } else { next_change(&access, password, passwords).await };
        let Some(change) = next.map_err(|status| failed(&status.message()))? else {
            warn!(
                "the store is open to every client: ETCD_ROOT_PASSWORD acts only on a new store, and this one has been \
                 used with authentication off; `etcdctl user add root` and `etcdctl auth enable` turn it on"
            );
            return Ok(());
        };
        let enables = change == AccessChange::Enable;
        match node.in_time(keyspace.on_behalf_of(Caller::Nobody).change_access(change)).await {
            Ok(Ok(_)) if enables => info!("authentication is on, because ETCD_ROOT_PASSWORD is set"),
            // A refusal means that another member was faster.
            Ok(_) => {}
            // There is no quorum. The failed attempt has already waited, so the next one needs no pause.
            Err(Error::OutcomeUnknown) => {}
            Err(error) => return Err(failed(&error)),
        }
    }
}

/// `None` if somebody else has changed users or roles.
async fn next_change(
    access: &Access,
    password: &RootPassword,
    passwords: Passwords,
) -> Result<Option<AccessChange>, tonic::Status> {
    let root = || ROOT.to_owned();
    // The revision of users and roles begins at 1, and each of the first three changes raises it.
    if access.revision() == 1 {
        return Ok(Some(AccessChange::AddUser(root(), Some(passwords.hash(password.reveal()).await?))));
    }
    // The password may be another member's. Stopping here would leave the store open.
    let Ok(user) = access.user(ROOT) else { return Ok(None) };
    Ok(match (access.revision(), access.role(ROOT).is_ok(), user.roles.contains(ROOT)) {
        (2, false, false) => Some(AccessChange::AddRole(root())),
        (3, true, false) => Some(AccessChange::GrantRole(root(), root())),
        (4, true, true) => Some(AccessChange::Enable),
        _ => None,
    })
}
