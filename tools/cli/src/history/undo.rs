//! `sternpost undo`: prints a plan, asks, and writes it.

use std::io::{Write, stderr};

use clap::{ArgGroup, Args};
use objects::escaped_line;
use tools_history_client::when::{self, When};
use tools_history_client::{
    ClientError, Dependents, HistoryExtent, LastChangeKind, LeasedKeys, Relapse, SuggestedRetry, UndoCheck, UndoKind,
    UndoPlan, UndoScope, pb,
};

use super::arguments::{KEY_CHOICES, ManyKeys, ServerFlags, after_help};
use super::undo_request::{SEVERAL_KEYS, Undoable};
use super::{ChangeView, HistoryRequest, HistoryRun, patch};
use crate::arguments::{Format, WithSources, formats, unambiguous_moment};
use crate::backup::past::PastFlags;
use crate::console::{self, confirm, counted, print, print_row, summarize};
use crate::error::{CommandError, note};
use crate::interruption::CaughtSignals;
use crate::progress::ProgressLine;

const HELP: &str = "`undo KEY` reverses the last edit, creation or deletion of one key or object, or the deletion of a namespace.
`undo FIRST..LAST [KEY]` reverses the changes that `history` lists for these revisions, both included. Commas join ranges.
A first word of that form is never a key: a key with such a name follows its revisions.
Only the fields of an edit go back. An object is withheld if a later write has changed one of them.
The status of an object and the bookkeeping of controllers are no edits. A second undo of an edit reverses the first.

--deleted --since WHEN restores the last value of each key that was deleted since then, owners first.
It leaves out what was removed while its owner lived, and finished Jobs, unless named.
A Kubernetes object returns as it was before its deletion began; the plan says when it skips a write.
--to WHEN restores the values of one moment.

ns/NAME and crd/NAME include their objects, and TYPE/NAME its deleted dependents.
If a namespace is still being deleted, the command waits for the end. If a finalizer or a volume's data forbid that, it
stops the deletion, prints the further steps, and exits with 1.
Events, leases and the pods of a controller are left out, unless named. A key that has or had a lease needs --leased.
The writes are ordinary transactions. If a planned field was edited since the plan, the rest is not written.
Afterwards the command watches the Kubernetes objects for 5 seconds, or 10 if some are encrypted.

The exit code is 1 if a key is deleted again, made anew or overwritten meanwhile. It is 1 too if a value is no longer
retained, is corrupt, cannot be judged or would harm the cluster. The other keys are restored, and each such key is named.";

const STOPPED: &str = "a running deletion was stopped, so objects may still vanish, and pods may not start";
const ADMISSION: &str = "note: these writes bypass admission control; -o patch prints kubectl commands instead";

#[derive(Args)]
#[command(after_help = after_help(HELP))]
#[command(group = ArgGroup::new("keys").args(KEY_CHOICES).arg("deleted").multiple(true).required(true))]
#[command(group = ArgGroup::new("period").args(["since", "key", "namespace"]).multiple(true))]
#[command(group = ArgGroup::new("start").args(["since", "to"]))]
pub(crate) struct UndoArgs {
    #[command(flatten)]
    keys: ManyKeys,
    /// Restore the last value of each deleted key; all keys, unless some are chosen
    #[arg(long, requires = "period", conflicts_with_all = ["to", "changed", "delete_new"])]
    deleted: bool,
    /// With --deleted, only later deletions [default for one key or namespace: its last deletion]
    #[arg(long, value_name = "WHEN", value_parser = unambiguous_moment, requires = "deleted", conflicts_with = "to")]
    since: Option<When>,
    /// With --since or --to, take back no deletion or edit that began after this moment
    #[arg(long, value_name = "WHEN", value_parser = when::parse, requires = "start")]
    until: Option<When>,
    /// The moment to go back to [default for one key: before its last change]
    #[arg(long, value_name = "WHEN", value_parser = unambiguous_moment)]
    to: Option<When>,
    /// Also put living keys back to their old values
    #[arg(long)]
    changed: bool,
    /// Also delete the keys that did not exist then
    #[arg(long)]
    delete_new: bool,
    /// Also write what is withheld: conflicts, opaque values, and what may harm a running cluster
    #[arg(long)]
    force: bool,
    /// Also write keys that have or had a lease, such as locks
    #[arg(long)]
    leased: bool,
    /// Do not watch the Kubernetes objects after writing them, nor wait for a running deletion to end
    #[arg(long)]
    no_wait: bool,
    /// Print the values of Secrets
    #[arg(long)]
    show_secrets: bool,
    /// List each key that is left out
    #[arg(short, long)]
    verbose: bool,
    /// Only print the plan
    #[arg(long)]
    dry_run: bool,
    /// With patch, write nothing, and print kubectl commands
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "patch"]), default_value = "text")]
    output: Format,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    backup: WithSources<PastFlags>,
    #[command(flatten)]
    server: ServerFlags,
}

pub(crate) fn run(args: &UndoArgs) -> Result<(), CommandError> {
    let UndoArgs { deleted: only_deletions, verbose, show_secrets, .. } = *args;
    let has_moment = args.to.or(args.since).is_some();
    let mut chosen = args.keys.clone();
    let revisions = if has_moment || args.deleted { None } else { chosen.take_revisions()? };
    let question = HistoryRequest {
        since: args.since.or(revisions.as_ref().map(|set| When::Revision(set.first() - 1))),
        until: args.until,
        moments: Vec::from_iter(args.to),
        is_undo: true,
        view: ChangeView { only_deletions, verbose, show_secrets, ..ChangeView::PLAIN },
        ..HistoryRequest::new(chosen.choice()?, &args.server, Some(&args.backup))
    };

    if question.keys.key.or(question.keys.namespace).is_none() && !has_moment && revisions.is_none() {
        return Err(CommandError::Usage(SEVERAL_KEYS.to_owned()));
    }

    question.run(async |mut inquiry| {
        let mut implied = None;
        let mut until = None;
        if has_moment {
            inquiry.include_contents();
            until = inquiry.spare_later_deletions().await?;
        } else if let Some(revisions) = &revisions {
            implied = Some(inquiry.choose_revisions(revisions).await?);
        } else {
            let undoable = Undoable { only_deletion: args.deleted, creation: args.delete_new };
            implied = Some(inquiry.imply_moment(undoable).await?);
        }

        let (kind, asked) = match (&implied, args.since) {
            (Some(implied), _) => (implied.kind, When::Revision(implied.revision)),
            (None, Some(since)) => (UndoKind::Deletions, since),
            (None, None) => (UndoKind::Moment, args.to.expect("there is a moment")),
        };
        let (to, resolved) = match kind {
            UndoKind::Moment => inquiry.resolve("to", asked).await?,
            UndoKind::Deletions | UndoKind::Changes => inquiry.resolve_bounded("since", asked, true).await?,
        };
        let has_changes = implied.as_ref().is_some_and(|implied| implied.changes.count() > 0);
        if kind == UndoKind::Moment || !(has_changes || inquiry.selection.is_whole_store()) {
            inquiry.check_known(&resolved).await?;
        }

        let is_planned_in_the_past = until.is_some() && (args.changed || args.delete_new);
        if is_planned_in_the_past && until < Some(to.revision) {
            return Err(CommandError::Usage("--until lies before --to: give the earlier moment as --to".to_owned()));
        }
        // An edit that follows the chosen one must fail the guard, not join the plan.
        let now = if let Some(implied) = &implied
            && kind == UndoKind::Changes
        {
            implied.now
        } else if let Some(until) = until
            && is_planned_in_the_past
        {
            until
        } else {
            resolved.now.unwrap_or_default().revision
        };
        let mut scope = UndoScope {
            selection: inquiry.selection.clone(),
            kind,
            to: to.revision,
            now,
            changes: implied.as_ref().map(|implied| implied.changes.clone()).unwrap_or_default(),
            changed: kind == UndoKind::Changes || (kind == UndoKind::Moment && args.changed),
            delete_new: kind == UndoKind::Changes || (kind == UndoKind::Moment && args.delete_new),
            dependents: if inquiry.names_objects() || revisions.is_some() {
                Dependents::Restore
            } else {
                Dependents::Warn
            },
            force: args.force,
            leased: if args.leased { LeasedKeys::Write } else { LeasedKeys::Withhold },
        };

        let mut plan = make_plan(&inquiry, &scope).await?;
        let may_wait = args.output == Format::Text && !args.dry_run && !args.no_wait && !is_planned_in_the_past;
        if may_wait && plan.stopping(&scope.selection).next().is_some() {
            await_deletions(&inquiry, &scope, &plan).await?;
            scope.now = inquiry.ask_for(When::AgoMs(0), false).await?.now.unwrap_or_default().revision;
            plan = make_plan(&inquiry, &scope).await?;
        }
        plan.warnings.extend(implied.iter().flat_map(|implied| implied.warnings.clone()));
        let mut present = inquiry.ask_for(When::AgoMs(0), false).await?;
        if kind == UndoKind::Deletions {
            present = present.for_deletions();
        }
        let oldest_retained_note =
            if kind == UndoKind::Deletions { resolved.oldest_retained_note(asked) } else { None };
        let shortfall =
            shortfall(&inquiry, &scope, &plan, &present.gaps, oldest_retained_note.as_ref().map(|_| scope.to));
        let notes = [Vec::from_iter(oldest_retained_note), scope.selection.gap_notes(&present.gaps, scope.to)].concat();
        let moment = format!("{} {}", if kind == UndoKind::Moment { "as of" } else { "since" }, when::moment(to));

        if plan.key_count() == 0 {
            // The error has the first key of each kind, with its reason.
            let has_further_keys = plan.lost.len() > 1 || plan.withheld_keys().count() > 1;
            if args.output == Format::Text && has_further_keys {
                print_losses(&plan)?;
            }
            let reasons = why_nothing(&inquiry, &scope, &plan).await?;
            let opening = format!("nothing to undo {moment}");
            return Err([vec![opening], Vec::from_iter(shortfall), reasons, notes].concat().join("; ").into());
        }

        let heading = match (&implied, kind) {
            (Some(implied), _) => implied.heading.clone(),
            (None, UndoKind::Deletions) => format!("deletions {moment}"),
            (None, _) => moment,
        };
        if args.output == Format::Text {
            print([vec![plan.counts(), heading], notes].concat().join("\n"))?;
            print_plan(&inquiry, &plan).await?;
        } else {
            notes.iter().for_each(note);
        }

        let mut failures = Vec::from_iter(shortfall);
        if args.output == Format::Patch {
            failures.extend(patch::print_commands(&inquiry, &plan).await?);
        } else if args.dry_run {
            print(format_args!("dry run: would write {}", keys(plan.key_count())))?;
        } else {
            // By a second run, the last change may be this undo, and `--since 1h` another moment.
            let exact_moment = match (&implied, kind) {
                (Some(implied), _) => implied.flags.clone(),
                (None, UndoKind::Deletions) => {
                    format!(" with --since {} --until {}", scope.to, until.unwrap_or(scope.now))
                }
                (None, _) => format!(" with --to {}", scope.to),
            };
            failures.extend(execute(&inquiry, args, &exact_moment, &mut plan).await?);
            if let Some((opening, commands)) = plan.steps_after_stop(&scope.selection) {
                print_commands(&inquiry, opening, &commands);
                failures.push(STOPPED.to_owned());
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
    })
}

async fn make_plan(inquiry: &HistoryRun<'_>, scope: &UndoScope) -> Result<UndoPlan, ClientError> {
    let mut progress = ProgressLine::new("compared", "keys");
    UndoPlan::with_progress(inquiry.client, scope, move |done| progress.show(done, None)).await
}

async fn await_deletions(inquiry: &HistoryRun<'_>, scope: &UndoScope, plan: &UndoPlan) -> Result<(), CommandError> {
    let progress = |key: &[u8], left: usize| {
        let objects = counted(left as u64, "object");
        drop(writeln!(stderr(), "waiting for the deletion of {} to end: {objects} left", escaped_line(key)));
    };
    if let Some(obstacle) = plan.await_deletions(inquiry.client, scope, progress).await? {
        drop(writeln!(stderr(), "not waiting for the deletion to end: {obstacle}"));
    }
    Ok(())
}

/// Asks, writes and checks. Returns the line of a failed check.
async fn execute(
    inquiry: &HistoryRun<'_>,
    args: &UndoArgs,
    exact_moment: &str,
    plan: &mut UndoPlan,
) -> Result<Option<String>, CommandError> {
    if !args.yes {
        // The beginning of a long plan has scrolled away.
        let question = format!("This {}. Write {}?", plan.counts(), keys(plan.key_count()));
        confirm(&question, "nothing was written").await?;
    }

    let mut signals = CaughtSignals::catch()?;
    write(inquiry, exact_moment, plan, &mut signals).await?;
    if args.no_wait {
        return Ok(None);
    }

    let Some(check) = UndoCheck::of(plan, &inquiry.selection) else { return Ok(None) };
    if let Err(cause) = rewrite(inquiry, &check, &mut signals).await {
        let failure = format!("the keys are written, but not checked: {cause}");
        return Ok(Some(plan.with_restart_advice(&inquiry.selection, failure)));
    }

    let unchecked = || Some("the keys are written, but not checked: interrupted".to_owned());
    Ok(signals.unless_interrupted(verify(inquiry, plan, check)).await.unwrap_or_else(unchecked))
}

/// Gives each object a revision of its own. The error is the cause of an early end.
async fn rewrite(inquiry: &HistoryRun<'_>, check: &UndoCheck<'_>, signals: &mut CaughtSignals) -> Result<(), String> {
    let mut progress = ProgressLine::new("rewrote", "objects");
    let rewriting = check.rewrite(inquiry.client, move |done, total| progress.show(done, Some(total)));
    let outcome = signals.unless_interrupted(rewriting).await.ok_or("interrupted")?;
    outcome.map_err(|error| inquiry.client.explain(error).to_string())
}

/// Watches the written objects, and prints those whose undo did not last. Returns the line of that failure.
async fn verify(inquiry: &HistoryRun<'_>, plan: &UndoPlan, check: UndoCheck<'_>) -> Option<String> {
    let objects = counted(check.objects() as u64, "object");
    let seconds = check.time().as_secs();
    // A closed stderr must not stop the command.
    drop(writeln!(stderr(), "watching {objects} for {seconds} s; --no-wait skips this"));

    let relapses = match check.watch(inquiry.client).await {
        Ok(relapses) => relapses,
        Err(error) => {
            return Some(format!("the keys are written, but not checked: {}", inquiry.client.explain(error)));
        }
    };
    for relapse in &relapses {
        summarize(format!("not held  {relapse}"));
    }
    if relapses.is_empty() {
        drop(writeln!(stderr(), "checked {objects}: not overwritten within {seconds} s"));
        return None;
    }

    let opening = format!("to try again, {}, then run:", Relapse::remedy(&relapses));
    print_commands(inquiry, &opening, &plan.retries(&inquiry.selection, &relapses));
    first_of("the undo has not held for", relapses.iter().map(ToString::to_string))
}

fn print_commands(inquiry: &HistoryRun<'_>, opening: &str, commands: &[SuggestedRetry]) {
    if commands.is_empty() {
        return;
    }

    summarize(opening.to_owned());
    let flags = inquiry.exact_flags();
    for command in commands {
        summarize(format!("  {}", command.command_line_with(&flags)));
    }
}

/// As in `left out 2 keys, first KEY: REASON`; `None` without any line.
fn first_of(opening: &str, mut lines: impl Iterator<Item = String>) -> Option<String> {
    let first = lines.next()?;
    let count = 1 + lines.count();
    Some(format!("{opening} {}{} {first}", keys(count), if count > 1 { ", first" } else { ":" }))
}

async fn write(
    inquiry: &HistoryRun<'_>,
    exact_moment: &str,
    plan: &mut UndoPlan,
    signals: &mut CaughtSignals,
) -> Result<(), CommandError> {
    let count = plan.key_count();
    let all = keys(count);
    let mut progress = ProgressLine::new("wrote", "keys");
    let writing = plan.write_with_progress(inquiry.client, move |done| progress.show(done, Some(count)));
    let outcome = signals.unless_interrupted(writing).await;
    for key in &plan.made_again {
        summarize(format!("skipped   {}: its controller has made it again", escaped_line(key)));
    }

    let error = match outcome {
        Some(Ok(revision)) => {
            summarize(format!("wrote {}, revision {revision}", keys(plan.written_count())));
            return Ok(());
        }
        Some(Err(error)) => error,
        None => {
            if plan.has_late_owners() {
                drop(writeln!(
                    stderr(),
                    "adding the ownerReferences of the written objects; another signal skips this"
                ));
            }
            let failure = signals.unless_interrupted(plan.add_owners(inquiry.client)).await.and_then(Result::err);
            failure.unwrap_or_else(|| ClientError::from("interrupted".to_owned()))
        }
    };

    for key in plan.written_keys() {
        summarize(format!("written   {}", escaped_line(key)));
    }
    print_commands(inquiry, "some objects lack their ownerReferences; run:", &plan.ownerless(&inquiry.selection));

    let next_step = if plan.too_large.is_empty() && plan.written_count() < plan.key_count() {
        format!(": {}{exact_moment}", error.remedy().unwrap_or("run the command again"))
    } else {
        String::new()
    };
    let at_least = if plan.in_doubt > 0 { "at least " } else { "" };
    let failure =
        format!("{}; wrote {at_least}{} of {all}{next_step}", inquiry.client.explain(error), plan.written_count());
    Err(plan.with_restart_advice(&inquiry.selection, failure).into())
}

/// Why the plan is less than the user has asked for. `oldest_retained` is set if the period begins before the kept
/// history.
fn shortfall(
    inquiry: &HistoryRun<'_>,
    scope: &UndoScope,
    plan: &UndoPlan,
    gaps: &[pb::Gap],
    oldest_retained: Option<i64>,
) -> Option<String> {
    let lost = first_of("cannot restore", plan.lost.iter().map(|(key, why)| why.line(key)));
    let lines: Vec<String> = lost.into_iter().chain(first_of("withheld", plan.withheld_keys())).collect();
    if !lines.is_empty() {
        return Some(lines.join("; "));
    }

    let hole_end = inquiry.hole_end.filter(|end| scope.kind != UndoKind::Moment && *end > scope.to);
    let mut gaps = scope.selection.notable_gaps(gaps, scope.to);
    let is_of_revisions = scope.kind == UndoKind::Changes && !scope.selection.is_one_key();
    let missing = match gaps.find(|gap| gap.is_busy && (!gap.keeps_deletions || is_of_revisions)) {
        Some(gap) if is_of_revisions => format!("changes of busy keys before revision {}", gap.begins),
        Some(gap) => format!("deletions of busy keys before revision {}", gap.begins),
        None => format!("deletions before revision {}", hole_end.or(oldest_retained)?),
    };

    let source = if inquiry.question.reads_backup() { "another timeline (--line)" } else { "--backup URL" };
    Some(format!("the undo may be incomplete: the history lacks {missing}; {source} may have them"))
}

fn print_losses(plan: &UndoPlan) -> Result<(), CommandError> {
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

async fn why_nothing(
    inquiry: &HistoryRun<'_>,
    scope: &UndoScope,
    plan: &UndoPlan,
) -> Result<Vec<String>, CommandError> {
    let may_be_missed = scope.kind == UndoKind::Moment && plan.lost.is_empty();
    let missed = if may_be_missed { scope.before_deletion(inquiry.client).await? } else { None };
    let missed =
        missed.map(|whole| format!("{} did not exist then, but --to {whole} brings it back", scope.selection.label()));
    let left_out = first_of("left out", plan.left_out_keys());
    let mut reasons: Vec<String> = missed.into_iter().chain(spared(plan)).chain(left_out).collect();

    if scope.kind == UndoKind::Changes && plan.left_out.is_empty() && plan.lost.is_empty() {
        let reason = if scope.changes.count() == 0 {
            "history lists no change in these revisions"
        } else {
            "it is undone already"
        };
        reasons.push(reason.to_owned());
    }
    if plan.same_in_substance > 0 {
        let objects = counted(plan.same_in_substance as u64, "object");
        reasons.push(format!("{objects} would change only in the bookkeeping of controllers"));
    }
    if scope.kind == UndoKind::Moment
        && let Some((last, command)) = inquiry.suggest_undo(scope.now).await?
        && last.kind == LastChangeKind::Edit
        && last.moment.revision <= scope.to
    {
        let revision = last.moment.revision;
        reasons.push(format!("that moment includes the last edit, revision {revision}, which `{command}` undoes"));
    }
    Ok(reasons)
}

/// The warnings come last, next to the question.
async fn print_plan(inquiry: &HistoryRun<'_>, plan: &UndoPlan) -> Result<(), CommandError> {
    plan.each_step(inquiry.client, |action| {
        print_row(action.line())?;
        inquiry.field_lines(&action.fields(), || action.is_secret()).iter().try_for_each(print_row)
    })
    .await?;

    let left_out = if inquiry.question.view.verbose {
        plan.left_out_keys().collect()
    } else {
        plan.left_out_lines(&inquiry.selection)
    };
    left_out.iter().try_for_each(|line| print(format_args!("left out  {line}")))?;
    print_losses(plan)?;
    plan.warnings
        .iter()
        .try_for_each(|(key, text)| print_row(format_args!("warning: {}: {text}", escaped_line(key))))?;
    plan.notes.iter().try_for_each(|note| print(format_args!("warning: {note}")))?;
    spared(plan).try_for_each(|line| print(format_args!("note: {line} more")))?;
    if plan.actions.iter().any(|action| action.replaces_object()) { print(ADMISSION) } else { console::flush() }
}
