//! `sternpost undo`: prints a plan, asks, and writes it.

use std::io::{Write, stderr};

use clap::{ArgMatches, Command};
use objects::escaped_line;
use rpc_history_client::{
    Dependents, HistoryExtent, PastClient, PastError, UndoCheck, UndoKind, UndoPlan, UndoScope, pb, when,
};

use super::{
    Inquiry, Reach, after_help, command, confirm, counted, print, show_secrets_argument, switch, when_argument,
};
use crate::progress::ProgressLine;

const HELP: &str = "--deleted --since WHEN restores the last value of each key that was deleted since then, owners first.
It leaves out what was removed while its owner lived, finished Jobs and keys with a lease, unless named.
A Kubernetes object returns as it was before its deletion began; the plan says when it skips a write.
--to WHEN restores the values of one moment.

ns/NAME and crd/NAME include their objects, and TYPE/NAME its deleted dependents.
Events, leases and the pods of a controller are left out, unless named. The plan counts them.
The writes are ordinary transactions. If a key has changed since the plan, the rest is not written: run the command again.
Afterwards the command watches the Kubernetes objects for 5 seconds, or 10 if some are encrypted.

The exit code is 1 if a key is deleted again, made anew or overwritten meanwhile. It is 1 too if a value is no longer
retained, is corrupt, cannot be judged or would harm the cluster. The other keys are restored, and each such key is named.";

const ADMISSION: &str = "note: these writes pass no admission. For one object, `sternpost show KEY --at WHEN -o yaml | kubectl replace -f -` does.";

const AFTER_RELAPSE: &str =
    "run the command again if an owner came late, or choose a moment before the deletion with --to";

pub(crate) fn arguments() -> Command {
    let own = [
        switch("deleted", "Restore the last value of each deleted key; all keys, unless some are chosen")
            .requires("since")
            .conflicts_with_all(["to", "changed", "delete-new"]),
        when_argument("since", "With --deleted, only later deletions").requires("deleted").conflicts_with("to"),
        when_argument("to", "The moment to go back to").required_unless_present_any(["deleted", "since"]),
        switch("changed", "Also put living keys back to their old values"),
        switch("delete-new", "Also delete the keys that did not exist then"),
        switch("force", "Also write values that cannot be judged, or that may harm a running cluster"),
        switch("no-wait", "Do not watch the Kubernetes objects after writing them"),
        show_secrets_argument(),
        switch("verbose", "List each key that is left out").short('v'),
        switch("dry-run", "Only print the plan"),
        switch("yes", "Do not ask").short('y'),
    ];
    command("undo", Reach::Namespace, own)
        .mut_group("keys", |keys| keys.arg("deleted"))
        .about("Restore deleted or changed keys")
        .after_help(after_help(HELP))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<String, String> {
    super::run(matches, async |mut inquiry| {
        let names_objects = !inquiry.text("KEY").is_empty() && inquiry.selection.keys.key != inquiry.text("KEY");
        if names_objects && inquiry.selection.is_one_key() {
            inquiry.selection = inquiry.selection.with_contents();
        }

        let kind = if matches.get_flag("deleted") { UndoKind::Deletions } else { UndoKind::Moment };
        let (to, resolved) = inquiry.resolve(if kind == UndoKind::Deletions { "since" } else { "to" }).await?;
        if kind == UndoKind::Moment || !inquiry.selection.is_whole_store() {
            inquiry.check_known(&resolved).await?;
        }
        let scope = UndoScope {
            selection: inquiry.selection.clone(),
            kind,
            to: to.revision,
            now: resolved.now.unwrap_or_default().revision,
            changed: matches.get_flag("changed"),
            delete_new: matches.get_flag("delete-new"),
            dependents: if names_objects { Dependents::Restore } else { Dependents::Warn },
            force: matches.get_flag("force"),
        };

        let mut progress = ProgressLine::new("compared", "keys");
        let mut plan = UndoPlan::with_progress(&inquiry.client, &scope, move |done| progress.show(done, None)).await?;
        let mut present = inquiry.ask_for(when::When::AgoMs(0), false).await?;
        if kind == UndoKind::Deletions {
            present = present.for_deletions();
        }
        let floor_note = inquiry.floor_note(&resolved);
        let shortfall = shortfall(&inquiry, &scope, &plan, &present.gaps, floor_note.as_ref().map(|_| scope.to));
        let notes = [Vec::from_iter(floor_note), scope.selection.gap_notes(&present.gaps, scope.to)].concat();
        let moment = format!("{} {}", if kind == UndoKind::Deletions { "since" } else { "as of" }, when::moment(to));

        if plan.steps.is_empty() {
            print_losses(&plan)?;
            let reasons = why_nothing(&inquiry.client, &scope, &plan).await?;
            let opening = format!("nothing to undo {moment}");
            return Err([vec![opening], Vec::from_iter(shortfall), reasons, notes].concat().join("; ").into());
        }

        let heading = if kind == UndoKind::Deletions { format!("deletions {moment}") } else { moment };
        print([vec![heading], notes].concat().join("\n"))?;
        print_plan(&inquiry, &plan)?;
        let mut failures = Vec::from_iter(shortfall);
        if matches.get_flag("dry-run") {
            print(format_args!("dry run: would write {}", keys(plan.steps.len())))?;
        } else {
            write(&inquiry, &mut plan).await?;
            failures.extend(verify(&inquiry, &plan).await?);
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
    })
}

/// Watches the written objects, and prints those that have not held. Returns the line of that failure.
async fn verify(inquiry: &Inquiry<'_>, plan: &UndoPlan) -> Result<Option<String>, PastError> {
    let check = UndoCheck::of(plan, &inquiry.selection).filter(|_| !inquiry.matches.get_flag("no-wait"));
    let Some(check) = check else { return Ok(None) };
    let objects = counted(check.objects() as u64, "object");
    // A closed stderr must not stop the command.
    drop(writeln!(stderr(), "watching {objects} for {} s; --no-wait skips this", check.time().as_secs()));

    let relapses = match check.run(&inquiry.client).await {
        Ok(relapses) => relapses,
        Err(error) => {
            return Ok(Some(format!("the keys are written, but not checked: {}", inquiry.endpoint.explain(error))));
        }
    };
    relapses.iter().try_for_each(|relapse| print(format_args!("not held  {relapse}")))?;
    if relapses.is_empty() {
        drop(writeln!(stderr(), "checked {objects}: the undo holds"));
        return Ok(None);
    }

    let failure = first_of("the undo has not held for", relapses.iter().map(ToString::to_string));
    Ok(failure.map(|line| format!("{line}; {AFTER_RELAPSE}")))
}

/// As in `left out 2 keys, first KEY: REASON`; `None` without any line.
fn first_of(opening: &str, mut lines: impl Iterator<Item = String>) -> Option<String> {
    let first = lines.next()?;
    let count = 1 + lines.count();
    Some(format!("{opening} {}{} {first}", keys(count), if count > 1 { ", first" } else { ":" }))
}

async fn write(inquiry: &Inquiry<'_>, plan: &mut UndoPlan) -> Result<(), PastError> {
    let count = plan.steps.len();
    let all = keys(count);
    if !inquiry.matches.get_flag("yes") {
        confirm(&format!("Write {all}?"), "nothing was written").await?;
    }

    let mut progress = ProgressLine::new("wrote", "keys");
    let error = match plan.write_with_progress(&inquiry.client, move |done| progress.show(done, Some(count))).await {
        Ok(revision) => return print(format_args!("wrote {all}, revision {revision}")),
        Err(error) => error,
    };

    for step in plan.steps.iter().take(plan.written) {
        print(format_args!("written   {}", escaped_line(&step.key)))?;
    }
    let next_step = if plan.too_large.is_empty() {
        format!(": {}", error.remedy().unwrap_or("run the command again"))
    } else {
        String::new()
    };
    Err(format!("{}; wrote {} of {all}{next_step}", inquiry.endpoint.explain(error), plan.written).into())
}

/// Why the plan is less than the user has asked for. `floor` is set if the period begins before the history.
fn shortfall(
    inquiry: &Inquiry<'_>,
    scope: &UndoScope,
    plan: &UndoPlan,
    gaps: &[pb::Gap],
    floor: Option<i64>,
) -> Option<String> {
    let lost = first_of("cannot restore", plan.lost.iter().map(|(key, why)| why.line(key)));
    let lines: Vec<String> = lost.into_iter().chain(first_of("withheld", plan.withheld_keys())).collect();
    if !lines.is_empty() {
        return Some(lines.join("; "));
    }

    let hole_end = inquiry.hole_end.filter(|end| scope.kind == UndoKind::Deletions && *end > scope.to);
    let mut gaps = scope.selection.notable_gaps(gaps, scope.to);
    let missing = match gaps.find(|gap| gap.is_busy && !gap.keeps_deletions) {
        Some(gap) => format!("deletions of busy keys before revision {}", gap.begins),
        None => format!("deletions before revision {}", hole_end.or(floor)?),
    };

    let source = if inquiry.text("backup").is_empty() { "--backup URL" } else { "another timeline (--line)" };
    Some(format!("the undo may be incomplete: the history lacks {missing}; {source} may have them"))
}

fn print_losses(plan: &UndoPlan) -> Result<(), PastError> {
    plan.withheld_keys().try_for_each(|line| print(format_args!("withheld  {line}")))?;
    plan.lost.iter().try_for_each(|(key, why)| print(format_args!("lost      {}", why.line(key))))
}

fn keys(count: usize) -> String {
    counted(count as u64, "key")
}

fn spared(plan: &UndoPlan) -> impl Iterator<Item = String> {
    let options = [(plan.spared_changed, "--changed would put back"), (plan.spared_new, "--delete-new would delete")];
    options.into_iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{text} {}", keys(count)))
}

async fn why_nothing(client: &PastClient, scope: &UndoScope, plan: &UndoPlan) -> Result<Vec<String>, PastError> {
    let may_be_missed = scope.kind == UndoKind::Moment && plan.lost.is_empty();
    let missed = if may_be_missed { scope.before_deletion(client).await? } else { None };
    let missed =
        missed.map(|whole| format!("{} did not exist then, but --to {whole} brings it back", scope.selection.label()));
    let left_out = first_of("left out", plan.left_out_keys());
    Ok(missed.into_iter().chain(spared(plan)).chain(left_out).collect())
}

/// The writes and warnings come last, next to the question.
fn print_plan(inquiry: &Inquiry<'_>, plan: &UndoPlan) -> Result<(), PastError> {
    let left_out = if inquiry.matches.get_flag("verbose") {
        plan.left_out_keys().collect()
    } else {
        plan.left_out_lines(&inquiry.selection)
    };
    left_out.iter().try_for_each(|line| print(format_args!("left out  {line}")))?;
    for step in &plan.steps {
        print(step.line())?;
        inquiry.print_fields(&step.fields(), || step.is_secret())?;
    }
    print_losses(plan)?;
    plan.warnings.iter().try_for_each(|(key, text)| print(format_args!("warning: {}: {text}", escaped_line(key))))?;
    plan.notes.iter().try_for_each(|note| print(format_args!("warning: {note}")))?;
    spared(plan).try_for_each(|line| print(format_args!("note: {line} more")))?;
    if plan.steps.iter().any(|step| step.replaces_object()) { print(ADMISSION) } else { Ok(()) }
}
