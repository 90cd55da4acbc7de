//! Rebases planned actions onto what others have written since the plan was made.
//!
//! That is common: while the user reads the plan, a controller keeps updating the status of the object to be reverted.

use objects::escaped_line;
use rpc_wire::pb::mvccpb::KeyValue;

use super::key_action::{KeyAction, UndoStage};
use super::managers;
use super::merge::{Scaler, reverse_edit};
use super::update::ObjectUpdate;
use super::values::ActionValues;
use crate::history::facts::ObjectFacts;
use crate::history::story::compared;
use crate::{ApiClient, ChangeStory, ClientError, UndoPlan, pb};

/// The part of a key that identifies an APIService. An apiserver recreates its own APIServices, and labels them. The
/// label of an encrypted one cannot be read, so every encrypted APIService counts as one that an apiserver recreates.
const API_SERVICES: &str = "/apiregistration.k8s.io/apiservices/";

impl UndoPlan {
    /// Drops those of the next `count` actions that restore an object which Kubernetes generates and has already
    /// recreated. Adds their keys to `made_again`. Returns true if it dropped any.
    pub(super) async fn skip_made_again(&mut self, client: &ApiClient, count: usize) -> Result<bool, ClientError> {
        let known = self.made_again.len();
        for action in self.actions.iter().skip(self.written).take(count).filter(|action| action.guard == 0) {
            let is_service = action.facts.is_opaque && String::from_utf8_lossy(&action.key).contains(API_SERVICES);
            let is_generated = action.facts.is_generated && action.facts.owners.is_empty();
            if (action.stage == UndoStage::Rollout || is_service || is_generated)
                && let Some(living) = client.get(action.key.clone(), 0).await?
                && (!is_generated || ObjectFacts::of(&living.value).is_generated)
            {
                self.made_again.push(action.key.clone());
            }
        }
        self.actions.retain(|action| !self.made_again.contains(&action.key));
        Ok(self.made_again.len() > known)
    }

    /// Rebases the next `count` unwritten actions onto the current values of their keys. Returns `None` on success.
    /// Otherwise stops at the first action that cannot be rebased, and returns its key, escaped.
    pub(super) async fn rebase(&mut self, client: &ApiClient, count: usize) -> Result<Option<String>, ClientError> {
        for action in self.actions.iter_mut().skip(self.written).take(count) {
            let living = client.get(action.key.clone(), 0).await?.unwrap_or_default();
            if living.mod_revision != action.guard && !action.rebase(living) {
                return Ok(Some(escaped_line(&action.key)));
            }
        }
        Ok(None)
    }
}

impl KeyAction {
    fn rebase(&mut self, living: KeyValue) -> bool {
        let Some(planned) = self.replaced().cloned() else { return false };
        let facts = ObjectFacts::of(&living.value);
        if self.revives.is_some() || !facts.is_object || facts.is_terminating || living.create_revision > self.guard {
            return false;
        }

        if let Some(value) = self.value() {
            let scaler = Scaler::of(&compared(&planned, &living.value));
            let Some(reversed) = reverse_edit(value, &planned, &living.value, scaler) else { return false };
            let update = ObjectUpdate::of(&living.value, reversed.value);
            if !reversed.conflicts.is_empty() || update.refusal.is_some() {
                return false;
            }
            self.set_value(managers::signed(update.value, Some(&living.value)));
        } else {
            let before = Some(KeyValue { value: planned, ..KeyValue::default() });
            if ChangeStory::new(pb::Change { before, after: Some(living.clone()), ..Default::default() }).is_edit() {
                return false;
            }
        }

        self.guard = living.mod_revision;
        self.values = Some(Box::new(ActionValues { value: self.value().cloned(), replaced: Some(living.value) }));
        true
    }
}
