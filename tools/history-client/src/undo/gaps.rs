//! Names the keys and folders that an undo may lack, because their history was skipped or forgotten.
//!
//! Nothing tells what a gap had. So the undo counts as incomplete, even if no key in the gap has changed.

use super::key_action::UndoPlan;
use super::left_out::LossReason;
use super::scope::UndoScope;
use crate::{ApiClient, ClientError, KeySelection, UndoKind, pb};

/// The gaps of a selection that may hide something from the undo.
pub(super) async fn hiding(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
) -> Result<Vec<pb::Gap>, ClientError> {
    // The undo compares that moment with the present, and needs none of the changes in between.
    if scope.kind == UndoKind::Moment && client.backup_end.is_some_and(|end| scope.to <= end) {
        return Ok(Vec::new());
    }
    let keys = Some(selection.keys.clone());
    Ok(client.resolve(pb::ResolveRequest { keys, ..Default::default() }).await?.gaps)
}

/// Adds each gap that reaches into the undo's period to the plan's lost keys.
pub(super) async fn name(client: &ApiClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), ClientError> {
    let selection = &scope.selection;
    let mut settled = plan.keys();
    settled.extend(plan.lost.iter().map(|(key, _)| key.clone()));
    let gaps = hiding(client, scope, selection).await?;
    let has_only_objects = plan.actions.iter().all(|action| action.is_object(&selection.registry));
    for gap in selection.notable_gaps(&gaps, scope.to) {
        if gap.is_of_other_keys {
            withhold_plain_deletions(scope, plan, gap.begins);
        }

        // `--since` begins where the history of such keys does. And a revision that has changed an object was an
        // apiserver's.
        let is_beside = gap.is_of_other_keys
            && match scope.kind {
                UndoKind::Moment => false,
                UndoKind::Deletions => true,
                UndoKind::Changes => has_only_objects && !scope.changes.0.is_empty(),
            };
        if !gap.is_busy && !is_beside && settled.insert(gap.key.clone()) {
            plan.lost.push((gap.key.clone(), LossReason::Gap(gap.begins)));
        }
    }
    Ok(())
}

/// A plain key that looks new may have been deleted earlier in the period, by a change that is not kept. So the undo
/// deletes it only if its creation is the period's first revision.
fn withhold_plain_deletions(scope: &UndoScope, plan: &mut UndoPlan, gap_begins: i64) {
    let withheld = plan.actions.extract_if(.., |action| {
        let begins_period = action.reverses.as_ref().is_some_and(|revisions| revisions.first() == scope.to + 1);
        action.deletes() && !action.is_object(&scope.selection.registry) && !begins_period
    });
    plan.lost.extend(withheld.map(|action| (action.key, LossReason::Gap(gap_begins))));
}
