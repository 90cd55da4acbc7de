//! Carries a planned step over the status and bookkeeping that controllers have written since the plan.
//!
//! A bad edit keeps its controller busy, so the object rarely rests while the user reads the plan.

use objects::{ObjectEdit, ReadableValue, ValueChanges, edited, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;

use super::bookkeeping::is_bookkeeping;
use super::relations::ObjectFacts;
use super::steps::UndoStep;
use super::{ApiClient, PastError, UndoPlan};

impl UndoPlan {
    /// Renews the next `count` steps. Returns the first key that has changed in another way, escaped.
    pub(super) async fn follow_controllers(
        &mut self,
        client: &ApiClient,
        count: usize,
    ) -> Result<Option<String>, PastError> {
        for step in self.steps.iter_mut().skip(self.written).take(count) {
            let living = client.get(step.key.clone(), 0).await?.unwrap_or_default();
            if living.mod_revision == step.guard {
                continue;
            }

            let Some(value) = renewed(step, &living) else { return Ok(Some(escaped_line(&step.key))) };
            step.value = Some(value.into());
            step.guard = living.mod_revision;
            step.replaced = Some(living.value);
        }
        Ok(None)
    }
}

/// The step's value with the living status. `None` unless it reverts an object that has not changed in substance.
fn renewed(step: &UndoStep, living: &KeyValue) -> Option<Vec<u8>> {
    let (value, planned) = step.value.as_ref().zip(step.replaced.as_ref())?;
    let facts = ObjectFacts::of(&living.value);
    if step.revives.is_some() || !step.facts.is_object || !facts.is_object {
        return None;
    }

    let changes = ValueChanges::between(Some(&ReadableValue::of(planned)), &ReadableValue::of(&living.value));
    if !changes.fields.iter().all(is_bookkeeping) {
        return None;
    }

    let generation = (facts.generation > 0).then_some(facts.generation.saturating_add(1));
    edited(value, ObjectEdit { generation, living: Some(&living.value) })
}
