//! Applies `ETCD_ROOT_PASSWORD` before the first client is admitted.
//!
//! If authentication is off, `root` gets the password, and authentication is turned on. That takes several changes. Each
//! follows from the stored users and roles, so a start continues what a killed start began, and several members may work at
//! the same time. Once authentication is on, the store refuses their changes.
//!
//! If it is on, only a *changed* variable replaces the password, so one from `user passwd` survives a restart. The file
//! `root-password` has a hash of the last start's variable. Without that file, the variable counts as changed if `root` still
//! has the password with which authentication was enabled.

use std::path::Path;

use rpc_auth::{Passwords, RootPassword};
use rpc_members::{MarkerFile, Node};
use storage::Error;
use storage::access::{AccessChange, Caller, PasswordHash, ROOT};
use storage::dir::Entry;
use tonic::Status;
use tracing::{info, warn};

const LAST_VARIABLE: MarkerFile = MarkerFile(Entry::RootPassword);

/// Why the variable was not applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum RootError {
    #[error("{}", .0.message())]
    Hashing(#[from] Status),
    #[error(transparent)]
    Store(#[from] Error),
}

/// Resolves when authentication is on, and `root` has the password that its owner set last.
pub(super) async fn provide(
    node: &Node,
    dir: &Path,
    password: &RootPassword,
    passwords: Passwords,
) -> Result<(), RootError> {
    let last = LAST_VARIABLE.read(dir)?.map(|text| PasswordHash(text.trim_end().to_owned().into()));
    let is_unchanged = matches(last.clone(), password).await?;
    let is_enabled = node.keyspace().server().access().is_enabled();
    if is_enabled && is_unchanged {
        return Ok(());
    }

    let hash = passwords.hash(password.reveal()).await?;
    if is_enabled {
        replace_password(node, password, &hash, last.is_some()).await?;
    } else {
        enable(node, &hash).await?;
    }

    // A full disk must not stop the start.
    if let Err(error) = LAST_VARIABLE.write(dir, &format!("{}\n", String::from_utf8_lossy(&hash.0))) {
        warn!(%error, "the next start cannot tell whether ETCD_ROOT_PASSWORD has changed");
    }
    Ok(())
}

async fn matches(hash: Option<PasswordHash>, password: &RootPassword) -> Result<bool, Status> {
    let Some(hash) = hash else { return Ok(false) };
    Passwords::matches(hash, password.reveal()).await
}

/// `had_other` is true if the last start had another value of the variable.
async fn replace_password(
    node: &Node,
    password: &RootPassword,
    hash: &PasswordHash,
    had_other: bool,
) -> Result<(), RootError> {
    let server = node.keyspace().server();
    loop {
        let access = server.access();
        let stored = access.user(ROOT).ok().and_then(|root| root.password.clone());
        if matches(stored.clone(), password).await? {
            return Ok(());
        }
        if stored.is_none() || !(had_other || access.has_first_password(ROOT)) {
            warn!(
                "ETCD_ROOT_PASSWORD is not the password of root, which was set otherwise and stays; \
                 to replace that password, run `etcdctl user passwd root`"
            );
            return Ok(());
        }

        let change = AccessChange::SetPassword(ROOT.to_owned(), hash.clone());
        match node.in_time(server.on_behalf_of(Caller::Named(ROOT.into())).change_access(change)).await {
            Ok(Ok(_)) => warn!("ETCD_ROOT_PASSWORD has changed, and has replaced the password of root"),
            // A client has changed the users meanwhile, or there is no quorum.
            Ok(Err(_)) | Err(Error::OutcomeUnknown) => continue,
            Err(error) => return Err(error.into()),
        }
        return Ok(());
    }
}

async fn enable(node: &Node, hash: &PasswordHash) -> Result<(), Error> {
    let root = || ROOT.to_owned();
    let keyspace = node.keyspace();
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
            Err(error) => return Err(error),
        }
    }
}
