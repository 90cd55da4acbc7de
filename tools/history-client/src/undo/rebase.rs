//! Rebases planned actions onto what others have written since the plan was made.
//!
//! A bad edit keeps its controller busy, so the object rarely rests while the user reads the plan.

use objects::escaped_line;
use rpc_wire::pb::mvccpb::KeyValue;

use super::key_action::KeyAction;
use super::managers;
use super::merge::reverse_edit;
use super::update::ObjectUpdate;
use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ChangeStory, ClientError, UndoPlan, pb};

impl UndoPlan {
    /// Rebases the next `count` actions. Returns the first key with a conflict, escaped.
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
        let Some(planned) = self.replaced.clone() else { return false };
        let facts = ObjectFacts::of(&living.value);
        if self.revives.is_some() || !facts.is_object || facts.is_terminating || living.create_revision > self.guard {
            return false;
        }

        if let Some(value) = &self.value {
            let Some(reversed) = reverse_edit(value, &planned, &living.value) else { return false };
            let update = ObjectUpdate::of(&living.value, reversed.value);
            if !reversed.conflicts.is_empty() || update.refusal.is_some() {
                return false;
            }
            self.value = Some(managers::signed(update.value, Some(&living.value)));
        } else {
            let before = Some(KeyValue { value: planned, ..KeyValue::default() });
            if ChangeStory::new(pb::Change { before, after: Some(living.clone()), ..Default::default() }).is_edit() {
                return false;
            }
        }

        self.guard = living.mod_revision;
        self.replaced = Some(living.value);
        true
    }
}
