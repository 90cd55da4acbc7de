//! Tells the changes of people and their tools from the writes of controllers.
//!
//! `history`, the web UI and the undo of revisions all use `is_by_user`, so an undo reverses exactly the listed
//! changes. `is_by_user` reads the store only at the change's revision, so later writes do not affect its result.
//!
//! A write to the `scale` subresource may name no field manager, or an unknown program. It counts as an autoscaler's if
//! a HorizontalPodAutoscaler targeted the object and allowed the new number of replicas. If the write names a program,
//! 0 replicas count as allowed, whatever `minReplicas` is.

use objects::ReadableValue;
use rpc_wire::status;
use serde_json::Value;
use tonic::Status;

use super::bookkeeping::{REPLICAS, are_controllers, are_manual, has_autoscaler};
use super::facts::{ActionKind, MADE_AT_ONCE, ObjectFacts, text};
use super::selection::with_prefix;
use crate::{ApiClient, ChangeStory, KeySelection, KubeRegistry, pb};

/// An apiserver writes this key before each compaction.
const COMPACTION_KEY: &str = "compact_rev_key";

impl ChangeStory {
    /// True if a person or their tool seems to have made the change: it is a creation, an edit or the first write of a
    /// deletion, and not the work of a controller or an autoscaler.
    pub async fn is_by_user(&self, client: &ApiClient, selection: &KeySelection) -> Result<bool, Status> {
        let registry = selection.registry_of(&self.change.key);
        Ok(self.seems_by_user(selection) && !self.is_autoscaling(client, registry).await?)
    }

    pub(super) fn seems_by_user(&self, selection: &KeySelection) -> bool {
        let pb::Change { key, before, after, before_is_corrupt, after_is_corrupt, .. } = &self.change;
        let registry = selection.registry_of(key);
        let folder = registry.folder(key);
        let [old, new] = [(before, &self.old), (after, &self.value)].map(|(stored, value)| {
            Some(ObjectFacts::of_readable(folder, &stored.as_ref()?.value, value.as_ref()?).at(key))
        });
        if old.as_ref().is_some_and(|old| old.is_terminating) {
            return false;
        }

        let is_deletion = new.as_ref().is_none_or(|new| new.is_terminating);
        let is_update = old.is_some() && !is_deletion;
        let is_object = new.as_ref().is_some_and(ObjectFacts::is_of_apiserver);
        if is_update && is_object && !(self.is_edit() || *before_is_corrupt || *after_is_corrupt) {
            return false;
        }
        let is_ephemeral = selection.is_ephemeral(key) || new.as_ref().is_some_and(|new| new.ephemeral.is_some());
        let is_manual = is_update && are_manual(&self.changes.authors) && !is_ephemeral;
        if is_manual || selection.names(key) {
            return true;
        }

        let facts = new.or(old).unwrap_or_default();
        let name = registry.parse(key).map_or("", |object| object.name);
        // A deletion records no field manager, so use the managers of the deleted object.
        let is_of_person = if is_deletion { facts.is_manual } else { are_manual(&self.changes.authors) };
        let is_of_owner = if is_deletion {
            facts.deleting_owner(folder).is_some()
        } else {
            !facts.owners.is_empty() && !is_of_person
        };
        let reversal = if is_deletion { ActionKind::Revive } else { ActionKind::Delete };
        let is_of_kubernetes = key == COMPACTION_KEY
            || is_of_owner
            || are_controllers(&self.changes.authors)
            || facts.upkeep(folder, reversal).is_some()
            || facts.may_be_routine(folder)
            || (facts.is_opaque && ["replicasets", "controllerrevisions"].contains(&folder))
            || (is_deletion && facts.is_finished)
            || (!is_update && facts.is_custom_account != Some(true) && MADE_AT_ONCE.contains(&(folder, name)));
        !is_of_kubernetes
    }

    /// True if the change only sets `spec.replicas`, and a HorizontalPodAutoscaler targeted the object and allowed the
    /// new number. Only two kinds of write are checked: one through `scale` by a program that is not a person's tool,
    /// and one without a field manager, which happens if no `managedFields` entry had `spec.replicas`.
    pub(crate) async fn is_autoscaling(&self, client: &ApiClient, registry: &KubeRegistry) -> Result<bool, Status> {
        let is_scaling = matches!(self.changes.fields.as_slice(), [field] if field.path == REPLICAS);
        if !is_scaling || !(self.changes.authors.is_empty() || has_autoscaler(&self.changes.authors)) {
            return Ok(false);
        }
        let Some(object) = self.value.as_ref().and_then(ReadableValue::object) else { return Ok(false) };

        let prefix = registry.key("horizontalpodautoscalers", &format!("{}/", text(object, "/metadata/namespace")));
        let mut scalers = match client.range(with_prefix(prefix), self.revision()).await {
            Err(refusal) if status::denies_permission(&refusal) || status::oldest_retained_in(&refusal).is_some() => {
                return Ok(false);
            }
            scalers => scalers?,
        };
        let replicas = object.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(0);
        // Accept 0 replicas despite `minReplicas`: some autoscalers scale to 0 themselves, because a
        // HorizontalPodAutoscaler cannot.
        let is_stopped = replicas == 0 && has_autoscaler(&self.changes.authors);
        let mut is_target = false;
        while let Some(found) = scalers.next().await? {
            let scaler = ReadableValue::of(&found.after.unwrap_or_default().value).json();
            let bound = |name: &str| scaler.get("spec").and_then(|spec| spec.get(name)?.as_i64());
            let allowed = bound("minReplicas").unwrap_or(1)..=bound("maxReplicas").unwrap_or(i64::MAX);
            is_target |= (is_stopped || allowed.contains(&replicas))
                && text(&scaler, "/spec/scaleTargetRef/kind") == text(object, "/kind")
                && text(&scaler, "/spec/scaleTargetRef/name") == text(object, "/metadata/name");
        }
        Ok(is_target)
    }
}
