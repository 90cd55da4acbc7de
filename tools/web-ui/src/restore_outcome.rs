//! Checks a written restore as `sternpost undo` does, and names the keys for which it falls short.

use serde_json::{Value, json};
use tools_history_client::{ApiClient, ClientError, KeySelection, Relapse, SuggestedRetry, UndoCheck, UndoPlan};

use super::work::WorkPermit;

/// An answer has this many lines of each kind, and counts the others.
pub(super) const LINES_MAX: usize = 500;
/// A longer line is cut.
const LINE_LETTERS_MAX: usize = 500;

/// The answer to a restore that was written up to `revision`. It comes after the watch of the objects.
pub(super) async fn outcome(
    permit: &WorkPermit,
    client: ApiClient,
    plan: UndoPlan,
    selection: KeySelection,
    revision: i64,
) -> Result<Value, ClientError> {
    let checking = async move {
        let relapses = match UndoCheck::of(&plan, &selection) {
            Some(check) => match check.rewrite(&client, |_, _| ()).await {
                Ok(()) => check.watch(&client).await,
                Err(error) => Err(plan.with_restart_advice(&selection, error.to_string()).into()),
            },
            None => Ok(Vec::new()),
        };
        let relapses = match relapses {
            Ok(relapses) if relapses.is_empty() => Vec::new(),
            Ok(relapses) => {
                let lines = capped(relapses.iter().map(|relapse| format!("not held: {relapse}")));
                let advice = format!("{}, then run:", Relapse::remedy(&relapses));
                [lines, vec![advice], commands(&selection, &plan.retries(&selection, &relapses))].concat()
            }
            Err(error) => vec![format!("the keys are written, but not checked: {error}")],
        };

        let steps = plan
            .steps_after_stop(&selection)
            .map(|(opening, rest)| [vec![opening.to_owned()], commands(&selection, &rest)].concat());
        let failures = [relapses, shortfalls(&plan), steps.unwrap_or_default()].concat();
        json!({"written": revision, "keys": plan.key_count(), "lost": plan.lost.len(), "failures": failures})
    };
    Ok(permit.run_waiting(checking).await?)
}

/// The keys of the request that a plan does not write.
pub(super) fn shortfalls(plan: &UndoPlan) -> Vec<String> {
    let lost = plan.lost.iter().map(|(key, why)| format!("cannot restore {}", why.line(key)));
    capped(lost.chain(plan.withheld_keys().map(|line| format!("withheld {line}"))))
}

/// Each in backticks, which the web UI shows as code.
pub(super) fn commands(selection: &KeySelection, retries: &[SuggestedRetry]) -> Vec<String> {
    let flags = selection.cluster_flag(Some(selection.kube_registry()));
    capped(retries.iter().map(|retry| format!("`{}`", retry.command_line_with(&flags))))
}

fn capped(mut lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut shown: Vec<String> = lines.by_ref().take(LINES_MAX).map(|line| shortened(&line)).collect();
    let more = lines.count();

    shown.extend((more > 0).then(|| format!("and {more} more such keys")));
    shown
}

pub(super) fn shortened(line: &str) -> String {
    match line.char_indices().nth(LINE_LETTERS_MAX).and_then(|(end, _)| line.get(..end)) {
        Some(start) => format!("{start}…"),
        None => line.to_owned(),
    }
}
