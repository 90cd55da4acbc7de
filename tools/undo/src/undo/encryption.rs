//! Leaves out of an undo the values that the apiserver may no longer be able to decrypt.
//!
//! One value that an apiserver cannot decrypt fails every list of its resource. The apiserver's encryption settings are
//! unknown here, so they are inferred from the stored values. A resource's newest write shows which encryption key is
//! in use. The encryption key of each value that currently exists is assumed to be still readable.

use std::collections::{BTreeMap, BTreeSet};

use objects::keys::resource_name;
use objects::{EncryptionKey, escaped_line};
use tonic::Status;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use crate::client::{changes_request, if_permitted};
use crate::history::selection::with_prefix;
use crate::{ApiClient, KubeRegistry, UndoScope, pb};

/// The number of a resource's latest changes that are searched for its newest write.
const LATEST_CHANGES: u64 = 64;

/// The encryption key of a value; `None` for plaintext.
type Encryption = Option<EncryptionKey>;

/// The encryption keys that the values of one resource use.
#[derive(Default)]
pub(super) struct ResourceKeys {
    /// The encryption keys of the values that the undo would write.
    planned: BTreeSet<Encryption>,
    /// The encryption keys of the living values that were read.
    living: BTreeSet<Encryption>,
    /// The revision and the encryption key of the newest known write.
    pub(super) newest: (i64, Encryption),
    /// True if the user lacks the permission to read all values.
    is_unchecked: bool,
}

/// Returns the encryption of the value that `action` writes; `None` unless it writes a Kubernetes object.
fn encryption_of(registry: &KubeRegistry, action: &KeyAction) -> Option<Encryption> {
    let is_object = action.facts.is_of_apiserver() && !registry.folder(&action.key).is_empty();
    (is_object && !action.deletes()).then(|| action.planned.as_ref()?.encryption.clone())
}

/// Finds out which encryption keys are in use, for each resource folder that `actions` write objects to.
pub(super) async fn read_keys(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<BTreeMap<String, ResourceKeys>, Status> {
    let registry = &scope.selection.registry;
    let mut resources = BTreeMap::<String, ResourceKeys>::new();
    for action in actions {
        if let Some(encryption) = encryption_of(registry, action) {
            let keys = resources.entry(registry.folder(&action.key).to_owned()).or_default();
            keys.planned.insert(encryption.clone());
            keys.record_write(action.mod_revision, encryption);
        }
    }

    for (folder, keys) in &mut resources {
        let read = keys.read_living(client, with_prefix(registry.key(folder, "")), scope).await;
        keys.is_unchecked = if_permitted(read)?.is_none();
    }
    Ok(resources)
}

pub(super) fn objection(
    registry: &KubeRegistry,
    action: &KeyAction,
    resources: &BTreeMap<String, ResourceKeys>,
) -> Option<LeftOutReason> {
    resources.get(registry.folder(&action.key))?.objection(&encryption_of(registry, action)?)
}

impl ResourceKeys {
    fn record_write(&mut self, revision: i64, encryption: Encryption) {
        if revision > self.newest.0 {
            self.newest = (revision, encryption);
        }
    }

    /// Searches the resource's latest changes for its newest write. Then reads its living values, and stops as soon as
    /// every encryption key in `planned` has been seen among them.
    async fn read_living(&mut self, client: &ApiClient, keys: pb::Keys, scope: &UndoScope) -> Result<(), Status> {
        let all = changes_request(&keys, scope.to + 1, scope.now);
        let latest = pb::VersionsRequest { limit: LATEST_CHANGES, newest_first: true, ..all };
        let mut changes = client.versions(latest).await?;
        while let Some(change) = changes.next().await? {
            // For a deletion, use the deleted value, because it may be the only one written under a newer encryption
            // key.
            if let Some(version) = change.after.or(change.before).filter(|version| !version.value.is_empty()) {
                self.record_write(version.mod_revision, EncryptionKey::of(&version.value));
            }
        }

        let mut values = client.range(keys, scope.now).await?;
        while !self.planned.is_subset(&self.living)
            && let Some(change) = values.next().await?
        {
            let version = change.after.unwrap_or_default();
            self.living.insert(EncryptionKey::of(&version.value));
            self.record_write(version.mod_revision, EncryptionKey::of(&version.value));
        }
        Ok(())
    }

    fn objection(&self, encryption: &Encryption) -> Option<LeftOutReason> {
        match encryption {
            _ if *encryption == self.newest.1 => None,
            Some(_) if self.living.contains(encryption) => None,
            Some(key) => Some(LeftOutReason::RetiredKey(key.clone())),
            None => Some(LeftOutReason::Plaintext),
        }
    }

    /// Returns a note for the user if the encryption could not be checked, if restored values use an earlier encryption
    /// key, or if no existing value shows that their encryption is still readable. Otherwise returns `None`.
    pub(super) fn note(&self, folder: &str) -> Option<String> {
        let resource = escaped_line(resource_name(folder));
        if self.is_unchecked {
            return Some(format!("the encryption key is not checked: that needs the right to read all {resource}"));
        }

        let current = &self.newest.1;
        let mut written = self.planned.iter().filter(|planned| self.objection(planned).is_none());
        if let Some(Some(earlier)) = written.find(|planned| *planned != current) {
            return Some(format!(
                "some {resource} return under the earlier encryption key {earlier}: rewrite them before you remove that key"
            ));
        }

        let is_unconfirmed = self.planned.contains(current) && !self.living.contains(current);
        let how = match current {
            Some(key) => format!("under the key {key}, which the apiserver must still have"),
            // Note plaintext only for Secrets, because most clusters encrypt no other resource.
            None if folder == "secrets" => "in plaintext".to_owned(),
            None => return None,
        };
        is_unconfirmed
            .then(|| format!("no living value shows which encryption key is in use for {resource}; they return {how}"))
    }
}
