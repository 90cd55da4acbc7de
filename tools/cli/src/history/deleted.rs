//! `sternpost history --deleted`: prints the deletions by namespace and type, and the undo for them.

use objects::escaped_line;
use storage::shell::quoted;
use tools_undo::{DeletedGroup, Deletions, HistoryExtent, SuggestedUndo, UndoTarget, pb, when};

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
    let parts = Deletions::find(inquiry.client, &inquiry.selection, (from - 1).max(0), now.revision).await?;
    for deletions in &parts {
        if let Some(cluster) = &deletions.cluster {
            print(format_args!("\nin the cluster {}:", escaped_line(cluster.prefix())))?;
        }
        let advice = advice(inquiry, deletions, since, now.revision);
        print([table(&deletions.groups, now), counts(deletions), advice].concat().join("\n"))?;
    }
    if !parts.is_empty() {
        return Ok(());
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
        (group.terminating, "terminating"),
        (group.made_again, "made again"),
        (group.controlled, "owned by a controller"),
        (group.leased, "with a lease"),
        (group.finished, "finished"),
        (group.owned, "with an owner"),
        (group.lost, "whose value is lost"),
    ];
    let remarks = remarks.into_iter().filter(|(count, _)| *count > 0);
    let mut remarks: Vec<_> = remarks.map(|(count, what)| format!("{count} {what}")).collect();
    if !group.not_kept.is_empty() {
        remarks.push(format!("value not kept: {}", group.not_kept.join(", ")));
    }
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

fn advice(inquiry: &HistoryRun<'_>, deletions: &Deletions, since: i64, until: i64) -> Vec<String> {
    if inquiry.snapshot_end.is_some() {
        return Vec::new();
    }
    let whole = &inquiry.selection;
    let part = deletions.cluster.as_ref().and_then(|cluster| whole.clone().within(cluster));
    let selection = part.as_ref().unwrap_or(whole);
    let undo = SuggestedUndo::of(selection, deletions, since, until);
    let names_objects = undo.as_ref().is_none_or(|undo| matches!(undo.target, UndoTarget::Namespace(_)));
    let cluster =
        if names_objects { Some(selection.kube_registry()) } else { selection.cluster_of(&selection.keys.key) };
    let flags = selection.cluster_flag(cluster) + &inquiry.question.repeated_flags();

    let Some(undo) = undo else {
        let command = format!("sternpost undo --deleted --since {since} --until {until}");
        if !deletions.missed.is_empty() {
            return vec![format!("to restore them, give the same keys to `{command}{flags}`")];
        }

        let has_owned = deletions.groups.iter().any(|group| group.owned + group.finished > 0);
        let namespace = inquiry.question.keys.namespace;
        let namespace = namespace.map(|name| format!(" --namespace={}", quoted(name))).unwrap_or_default();
        let by_name = format!("to restore one of them, give its TYPE/NAME to `{command}{namespace}{flags}`");
        return Vec::from_iter(has_owned.then_some(by_name));
    };

    let has_choice = deletions.missed.has_several_places() && selection.is_whole_store();
    let opening = if has_choice { "to restore them (add -n NAMESPACE for one namespace):" } else { "to restore them:" };
    vec![opening.to_owned(), format!("  {}", undo.command_line_with(&flags))]
}
