//! `sternpost history --deleted`: prints the deletions by namespace and type, and the undo for them.

use storage::shell::quoted;
use tools_history_client::{DeletedGroup, Deletions, HistoryExtent, SuggestedUndo, pb, when};

use super::HistoryRun;
use crate::columns::{self, Align};
use crate::console::{counted, print};
use crate::error::CommandError;

/// Sums up the deletions from a revision on.
pub(super) async fn print_summary(
    inquiry: &HistoryRun<'_>,
    from: i64,
    resolved: &pb::ResolveResponse,
) -> Result<(), CommandError> {
    let now = resolved.now.unwrap_or_default();
    let since = resolved.asked.unwrap_or_default().revision;
    let deletions = Deletions::find(inquiry.client, &inquiry.selection, from, now.revision).await?;
    let lines = [table(&deletions.groups, now), counts(&deletions), advice(inquiry, &deletions, since)].concat();
    if !lines.is_empty() {
        return print(lines.join("\n"));
    }

    // A gap may have grown during the read.
    let gaps = inquiry.ask_for(when::When::AgoMs(0), false).await?.for_deletions().gaps;
    let is_cut = if from == 0 { since > 1 } else { inquiry.oldest_retained_note(resolved).is_some() };
    if is_cut
        || inquiry.hole_end.is_some_and(|end| end > since)
        || inquiry.selection.notable_gaps(&gaps, since).next().is_some()
    {
        print("the retained history has no deletion, but it does not cover all of this time")
    } else {
        print("nothing was deleted")
    }
}

fn table(groups: &[DeletedGroup], now: pb::Moment) -> Vec<String> {
    if groups.is_empty() {
        return Vec::new();
    }
    let row = |group: &DeletedGroup| {
        let is_today = when::spelt(group.last.time_ms, "%F") == when::spelt(now.time_ms, "%F");
        let last = when::spelt(group.last.time_ms, if is_today { "%T" } else { "%F %T" });
        vec![
            group.namespace.clone().unwrap_or_else(|| "-".to_owned()),
            group.kind.clone(),
            group.count.to_string(),
            last.unwrap_or_else(|| format!("rev {}", group.last.revision)),
            names(group),
        ]
    };
    let heading = ["NAMESPACE", "TYPE", "DELETED", "LAST", "NAMES"].map(str::to_owned).to_vec();
    let rows: Vec<_> = [heading].into_iter().chain(groups.iter().map(row)).collect();
    columns::lines(&[Align::Left, Align::Left, Align::Right, Align::Left, Align::Left], &rows)
}

/// The first names, and why an undo may leave some deletions out.
fn names(group: &DeletedGroup) -> String {
    let remarks = [
        (group.made_again, "made again"),
        (group.controlled, "owned by a controller"),
        (group.leased, "with a lease"),
        (group.finished, "finished"),
        (group.owned, "with an owner"),
        (group.lost, "whose value is lost"),
    ];
    let remarks = remarks.into_iter().filter(|(count, _)| *count > 0);
    let remarks: Vec<_> = remarks.map(|(count, what)| format!("{count} {what}")).collect();
    let more = if group.has_more_names { ", ..." } else { "" };
    let remarks = if remarks.is_empty() { String::new() } else { format!(" ({})", remarks.join(", ")) };
    format!("{}{more}{remarks}", group.names.join(", "))
}

/// One line for the deletions that the table lacks.
fn counts(deletions: &Deletions) -> Vec<String> {
    let counts = [(deletions.events, "event"), (deletions.leases, "lease"), (deletions.ungrouped, "further key")];
    let counts: Vec<_> =
        counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, noun)| counted(count, noun)).collect();
    let opening = if deletions.groups.is_empty() { "deleted" } else { "also deleted" };
    if counts.is_empty() {
        Vec::new()
    } else {
        vec![format!("{opening}: {} (--verbose lists them)", counts.join(", "))]
    }
}

fn advice(inquiry: &HistoryRun<'_>, deletions: &Deletions, since: i64) -> Vec<String> {
    let Some(undo) = SuggestedUndo::of(&inquiry.selection, deletions, since) else {
        if !deletions.missed.is_empty() {
            return vec![format!("to restore them, give the same keys to `sternpost undo --deleted --since {since}`")];
        }

        let has_owned = deletions.groups.iter().any(|group| group.owned + group.finished > 0);
        let namespace = inquiry.question.keys.namespace;
        let namespace = namespace.map(|name| format!(" --namespace={}", quoted(name))).unwrap_or_default();
        let command =
            format!("sternpost undo --deleted --since {since}{namespace}{}", inquiry.question.repeated_flags());
        let by_name = format!("to restore one of them, give its TYPE/NAME to `{command}`");
        return Vec::from_iter(has_owned.then_some(by_name));
    };

    let has_choice = deletions.missed.has_several_places() && inquiry.selection.is_whole_store();
    let opening = if has_choice { "to restore them (add -n NAMESPACE for one namespace):" } else { "to restore them:" };
    vec![opening.to_owned(), format!("  {}", undo.command_line_with(&inquiry.question.repeated_flags()))]
}
