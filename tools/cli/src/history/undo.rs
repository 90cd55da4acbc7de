//! `sternpost undo`: prints a plan, asks, and writes it.

use std::collections::HashSet;
use std::fmt::Display;
use std::io::{Write, stderr};

use clap::{ArgGroup, Args};
use objects::{escaped_json, escaped_line};
use serde_json::json;
use tools_undo::when::{self, When};
use tools_undo::{
    ClientError, LastChangeKind, LeasedKeys, Relapse, RevisionSet, SuggestedRetry, UndoCheck, UndoKind, UndoPlan,
    UndoScope,
};

use super::arguments::{KEY_CHOICES, KeyChoice, ManyKeys, ServerFlags, after_help};
use super::undo_request::{SEVERAL_KEYS, UndoRequest, Undoable};
use super::{ChangeView, HistoryRequest, HistoryRun, patch, snapshot};
use crate::arguments::{Format, WithSources, formats, unambiguous_moment};
use crate::backup::past::PastFlags;
use crate::console::{
    self, conclude, confirm, counted, print, print_json, print_json_row, print_row, prints_json, summarize,
};
use crate::error::{CommandError, note};
use crate::interruption::CaughtSignals;
use crate::progress::ProgressLine;

const HELP: &str = "`undo FIRST..LAST [KEY...]` reverses the changes that `history` lists for these revisions, both included. Commas join ranges.
`undo KEY` selects the last edit, creation or deletion of one key or object. A second undo of an edit reverses the first.
--deleted --since WHEN selects the last deletion of each key since then, without owned objects and finished Jobs.
--to WHEN restores the values of one moment instead. So does --snapshot FILE, by default of the file's end.

Only the fields of an edit go back. A Kubernetes object returns as it was before its deletion began.
A namespace or a CRD returns with its objects, and an owner with its dependents. Without revisions, KEY and --prefix restore no other key.
If a namespace is still being deleted, the command waits for the end. If a finalizer or a volume's data forbid that, it
stops the deletion, prints the further steps, and exits with 1.
Events, leases and the pods of a controller are left out, unless named. A key that has or had a lease needs --leased.
The writes are ordinary transactions. If a planned field was edited since the plan, the rest is not written.
Afterwards the command watches the Kubernetes objects for 5 seconds, or 10 if some are encrypted.

The exit code is 0 if no selected change is left. A key whose change a later write has replaced is named as spared.
It is 1 if nothing is selected, or if a selected key is withheld, lost or not held. Each such key is named.";

const STOPPED: &str = "a running deletion was stopped, so objects may still vanish, and pods may not start";
const NONE_LEFT: &str = "none of these changes is left";
const FURTHER: &str = "to undo the keys that may belong with these:";
const SPARED: &str = "note: a spared key keeps its later value; `undo FIRST..LAST KEY --force` overwrites it";
const ADMISSION: &str = "note: these writes bypass admission control; -o patch prints kubectl commands instead";

#[derive(Args)]
#[command(after_help = after_help(HELP))]
#[command(group = ArgGroup::new("keys").args(KEY_CHOICES).arg("deleted").multiple(true).required(true))]
#[command(group = ArgGroup::new("period").args(["since", "key", "namespace"]).multiple(true))]
#[command(group = ArgGroup::new("start").args(["since", "to"]))]
pub(crate) struct UndoArgs {
    #[command(flatten)]
    keys: ManyKeys,
    /// Behind FIRST..LAST, further keys or objects as TYPE/NAME
    #[arg(value_name = "MORE")]
    more: Vec<String>,
    /// Leave this key or TYPE/NAME as it is; repeatable
    #[arg(long, value_name = "KEY")]
    except: Vec<String>,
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
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "json", "patch"]), default_value = "text")]
    output: Format,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    /// At a replica, the URLs of its etcd, which gets the writes [default: the replica's --replica-of]
    #[arg(long, value_name = "URL,...")]
    write_to: Vec<String>,
    #[command(flatten)]
    backup: WithSources<PastFlags>,
    #[command(flatten)]
    server: ServerFlags,
}

pub(crate) fn run(args: &UndoArgs) -> Result<(), CommandError> {
    let UndoArgs { deleted: only_deletions, verbose, show_secrets, .. } = *args;
    let has_snapshot = args.backup.snapshot.is_some();
    if has_snapshot && (args.since.is_some() || args.keys.first_word().parse::<RevisionSet>().is_ok()) {
        return Err(CommandError::Usage(snapshot::ONLY_MOMENTS.to_owned()));
    }
    let has_moment = has_snapshot || args.to.or(args.since).is_some();
    let mut chosen = args.keys.clone();
    let revisions = if has_moment || args.deleted { None } else { chosen.take_revisions()? };
    if revisions.is_none() && !args.more.is_empty() {
        return Err(CommandError::Usage("several keys need revisions: give FIRST..LAST before them".to_owned()));
    }
    let question = HistoryRequest {
        since: args.since.or(revisions.as_ref().map(|set| When::Revision(set.first() - 1))),
        until: args.until,
        moments: Vec::from_iter(args.to),
        is_undo: true,
        writes: !args.dry_run && args.output != Format::Patch,
        write_to: &args.write_to,
        needs_present: true,
        view: ChangeView { only_deletions, verbose, show_secrets, ..ChangeView::PLAIN },
        ..HistoryRequest::new(KeyChoice { more: &args.more, ..chosen.choice()? }, &args.server, Some(&args.backup))
    };

    if question.keys.key.or(question.keys.namespace).is_none() && !has_moment && revisions.is_none() {
        return Err(CommandError::Usage(SEVERAL_KEYS.to_owned()));
    }

    question.run(async |mut inquiry| {
        let writes_living = args.changed || args.delete_new;
        let mut request = match (inquiry.joined, &revisions, args.to) {
            (Some(joined), ..) => inquiry.choose_snapshot(joined, writes_living).await?,
            (None, Some(revisions), _) => inquiry.choose_revisions(revisions, args.keys.first_word()).await?,
            (None, None, Some(to)) => inquiry.choose_moment(to, writes_living).await?,
            _ if has_moment => inquiry.choose_deletions().await?,
            _ => {
                inquiry.choose_last_change(Undoable { only_deletion: args.deleted, creation: args.delete_new }).await?
            }
        };
        let scope = &mut request.scope;
        for word in &args.except {
            scope.except.insert(inquiry.find_word(word).await?.keys.key);
        }
        scope.changed |= args.changed;
        scope.delete_new |= args.delete_new;
        scope.force = args.force;
        scope.leased = if args.leased { LeasedKeys::Write } else { LeasedKeys::Withhold };
        inquiry.selection = scope.selection.clone();

        let mut plan = make_plan(&inquiry, scope).await?;
        let is_planned_in_the_past = args.until.is_some() && writes_living;
        let may_wait = args.output != Format::Patch && !args.dry_run && !args.no_wait && !is_planned_in_the_past;
        if may_wait && plan.stopping(&scope.selection).next().is_some() {
            await_deletions(&inquiry, scope, &plan).await?;
            scope.now = inquiry.now().await?;
            plan = make_plan(&inquiry, scope).await?;
        }
        plan.warnings.extend(request.warnings(plan.actions.iter().map(|action| &action.key)));
        carry_out(&inquiry, args, &request, plan).await
    })
}

/// Prints a plan, and writes it.
async fn carry_out(
    inquiry: &HistoryRun<'_>,
    args: &UndoArgs,
    request: &UndoRequest,
    mut plan: UndoPlan,
) -> Result<(), CommandError> {
    let scope = &request.scope;
    let mut failures = shortfalls(inquiry, scope, &plan);
    if plan.key_count() == 0 {
        // What is left out of a namespace is the work of Kubernetes, but a prefix may select nothing else.
        let lacks_nothing = plan.left_out.is_empty() || scope.selection.has_all_dependents();
        let has_snapshot_state = inquiry.joined.is_some() && plan.spared_changed == 0 && lacks_nothing;
        let is_back = failures.is_empty() && (plan.is_complete() || has_snapshot_state);
        // The error has the first key of each kind, with its reason.
        let has_further_keys = plan.lost.len() > 1 || plan.withheld_keys().count() > 1;
        if args.output != Format::Patch && (is_back || has_further_keys || plan.spared_keys().next().is_some()) {
            print_remarks(inquiry, &plan)?;
        }
        print_commands(inquiry, FURTHER, &plan.further);
        if is_back {
            let why = if has_snapshot_state { "the store has these keys of the snapshot" } else { NONE_LEFT };
            note(format_args!("nothing to write: {why}"));
            print_json_row(json!({"result": "nothing to write", "keys": 0}))?;
            return Ok(());
        }
        let reasons = why_nothing(inquiry, scope, &plan).await?;
        let opening = format!("nothing to undo ({})", request.heading.join("; "));
        return Err([vec![opening], failures, reasons].concat().join("; ").into());
    }

    if args.output == Format::Patch {
        request.heading.iter().skip(1).for_each(note);
        failures.extend(patch::print_commands(inquiry, &plan).await?);
        plan.further.iter().for_each(|undo| note(inquiry.command_line(undo)));
    } else {
        print(format_args!("{}\n{}", plan.counts(), request.heading.join("\n")))?;
        print_plan(inquiry, &plan).await?;
        if args.dry_run {
            print(format_args!("dry run: would write {}", keys(plan.key_count())))?;
            print_json_row(json!({"result": "dry run", "keys": plan.key_count()}))?;
        } else {
            failures.extend(execute(inquiry, args, &request.flags, &mut plan).await?);
            if let Some((opening, commands)) = plan.steps_after_stop(&scope.selection) {
                print_commands(inquiry, opening, &commands);
                failures.push(STOPPED.to_owned());
            }
        }
        print_commands(inquiry, FURTHER, &plan.further);
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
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
        conclude(format!("not held  {relapse}"), &json!({"not_held": relapse.to_string()}));
    }
    if relapses.is_empty() {
        drop(writeln!(stderr(), "checked {objects}: not overwritten within {seconds} s"));
        return None;
    }

    let opening = format!("to try again, {}, then run:", Relapse::remedy(&relapses));
    print_commands(inquiry, &opening, &plan.retries(&inquiry.selection, &relapses));
    first_of("the undo has not held for", relapses.iter())
}

fn print_commands(inquiry: &HistoryRun<'_>, opening: &str, commands: &[SuggestedRetry]) {
    if commands.is_empty() {
        return;
    }

    summarize(opening.to_owned());
    // A key may have two reasons for the same command.
    let mut printed = HashSet::new();
    for line in commands.iter().map(|command| inquiry.command_line(command)).filter(|line| printed.insert(line.clone()))
    {
        summarize(format!("  {line}"));
    }
}

/// As in `left out 2 keys, first KEY: REASON`; `None` without any line.
fn first_of(opening: &str, mut lines: impl Iterator<Item = impl Display>) -> Option<String> {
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
            let json = json!({"result": "wrote", "keys": plan.written_count(), "revision": revision});
            conclude(format!("wrote {}, revision {revision}", keys(plan.written_count())), &json);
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

/// Why the plan is less than the user has asked for.
fn shortfalls(inquiry: &HistoryRun<'_>, scope: &UndoScope, plan: &UndoPlan) -> Vec<String> {
    let mut lines = Vec::from_iter(first_of("cannot restore", plan.lost_keys()));
    lines.extend(first_of("withheld", plan.withheld_keys()));
    if let Some(end) = inquiry.hole_end.filter(|end| scope.kind == UndoKind::Changes && *end > scope.to) {
        let advice = "another timeline (--line) may have them";
        lines.push(format!("the undo may be incomplete: the history lacks changes before revision {end}; {advice}"));
    }
    lines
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
    let may_be_missed = scope.kind == UndoKind::Moment && plan.lost.is_empty() && inquiry.joined.is_none();
    let missed = if may_be_missed { scope.before_deletion(inquiry.client).await? } else { None };
    let missed =
        missed.map(|whole| format!("{} did not exist then, but --to {whole} brings it back", scope.selection.label()));
    let left_out = first_of("left out", plan.left_out_keys());
    let mut reasons: Vec<String> = missed.into_iter().chain(spared(plan)).chain(left_out).collect();

    if scope.kind == UndoKind::Changes && scope.changes.count() == 0 && plan.left_out.is_empty() {
        reasons.push("history lists no such change".to_owned());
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
        let json = json!({"action": if action.deletes() { "delete" } else { "put" }, "key": escaped_line(&action.key)});
        print_json_row(escaped_json(&json, false))?;
        print_row(action.line())?;
        inquiry.field_lines(&action.fields(), || action.is_secret()).iter().try_for_each(print_row)
    })
    .await?;

    print_remarks(inquiry, plan)?;
    spared(plan).try_for_each(|line| print(format_args!("note: {line} more")))?;
    if plan.actions.iter().any(|action| action.replaces_object()) { print(ADMISSION) } else { console::flush() }
}

/// The keys that a plan does not write, and its warnings.
fn print_remarks(inquiry: &HistoryRun<'_>, plan: &UndoPlan) -> Result<(), CommandError> {
    let left_out = if inquiry.question.view.verbose {
        plan.left_out_keys().map(|line| line.to_string()).collect()
    } else {
        plan.left_out_lines(&inquiry.selection)
    };
    if prints_json() {
        print_json(&json!({
            "left_out": left_out,
            "spared": Vec::from_iter(plan.spared_keys().map(|line| line.to_string())),
            "withheld": Vec::from_iter(plan.withheld_keys().map(|line| line.to_string())),
            "lost": Vec::from_iter(plan.lost_keys().map(|line| line.to_string())),
        }))?;
    }
    left_out.iter().try_for_each(|line| print(format_args!("left out  {line}")))?;
    plan.spared_keys().try_for_each(|line| print_row(format_args!("spared    {line}")))?;
    plan.withheld_keys().try_for_each(|line| print_row(format_args!("withheld  {line}")))?;
    plan.lost_keys().try_for_each(|line| print_row(format_args!("lost      {line}")))?;
    plan.warnings
        .iter()
        .try_for_each(|(key, text)| print_row(format_args!("warning: {}: {text}", escaped_line(key))))?;
    plan.notes.iter().try_for_each(|note| print(format_args!("warning: {note}")))?;
    if plan.spared_keys().next().is_some() { print(SPARED) } else { console::flush() }
}
