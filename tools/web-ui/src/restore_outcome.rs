//! Checks a written restore as `sternpost undo` does, and names the keys for which it falls short.

use serde_json::{Value, json};
use tools_undo::{ApiClient, ClientError, Explanation, KeySelection, Relapse, SuggestedRetry, UndoCheck, UndoPlan};

use super::plain_words;
use super::work::WorkPermit;

/// An answer has this many lines of each kind, and counts the others.
pub(super) const LINES_MAX: usize = 500;
/// A longer line is cut.
pub(super) const LINE_LETTERS_MAX: usize = 500;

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
                Err(error) => Err(plan.with_restart_advice(&selection, plain_words(&error)).into()),
            },
            None => Ok(Vec::new()),
        };
        let mut failures = shortfalls(&plan);
        let mut next_steps = Vec::new();
        match relapses {
            Ok(relapses) if relapses.is_empty() => {}
            Ok(relapses) => {
                failures.extend(capped(relapses.iter().map(|relapse| format!("The undo did not hold for {relapse}"))));
                let opening = format!("To try again, {}, then run:", Relapse::remedy(&relapses));
                next_steps.push((opening, commands(&plan.retries(&selection, &relapses))));
            }
            Err(error) => failures.push(format!("The keys are written, but not checked: {}", plain_words(&error))),
        }
        if let Some((opening, rest)) = plan.steps_after_stop(&selection) {
            failures.push("A running deletion was stopped, so objects may still vanish".to_owned());
            next_steps.push((opening.to_owned(), commands(&rest)));
        }
        json!({
            "written": revision, "keys": plan.key_count(), "spared": plan.spared_keys().count(), "failures": failures,
            "nextSteps": next_steps, "further": commands(&plan.further),
        })
    };
    Ok(permit.run_waiting(checking).await?)
}

/// The keys of the request that a plan does not write.
pub(super) fn shortfalls(plan: &UndoPlan) -> Vec<String> {
    let lost = plan.lost_keys().map(|it| format!("Cannot restore {}: {}", it.key, it.cause));
    capped(lost.chain(plan.withheld_keys().map(|it| format!("Withheld {}: {}", it.key, it.cause))))
}

/// Without the advice, which is about flags.
pub(super) fn explained(keys: impl Iterator<Item = Explanation>) -> Vec<String> {
    capped(keys.map(|it| format!("{}: {}", it.key, it.cause)))
}

pub(super) fn commands(retries: &[SuggestedRetry]) -> Vec<String> {
    retries.iter().take(LINES_MAX).map(|retry| retry.command_line_with("")).collect()
}

pub(super) fn capped(mut lines: impl Iterator<Item = String>) -> Vec<String> {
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
