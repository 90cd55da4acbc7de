//! `sternpost history` lists changes, and `sternpost diff` compares two moments.

use std::cmp::Reverse;

use clap::{ArgGroup, Args, value_parser};
use objects::{FieldChange, escaped_line};
use tools_undo::when::{self, When};
use tools_undo::{ChangeStory, Deletions, HistoryExtent, LastChangeKind, pb};

use super::arguments::{KEY_CHOICES, ManyKeys, ServerFlags, after_help};
use super::replica::IN_HOLE;
use super::{ChangeView, HistoryRequest, HistoryRun, StatusView, deleted, follow, snapshot};
use crate::arguments::{Format, WithSources, formats};
use crate::backup::past::PastFlags;
use crate::colour::{GREEN, RED, YELLOW, paint};
use crate::console::{counted, print, print_json_row, print_row};
use crate::error::CommandError;

const HELP: &str = "The name after \"by\" is a tool, not a person: the field manager that owns the changed fields.
With -o json each change is one line, and the heading goes to stderr.";
pub(super) const NOT_KEPT: &str = "the old value is not kept; --backup URL or --snapshot FILE may have it";
const UNDO_HELP: &str = "The text for one key ends with the command that undoes its last change.
The text for several keys groups the changes into batches, each with its undo command below it. One mistake can make several.
It hides the writes of controllers and of keys with a lease, and lists only the newest of a steady writer's changes.";

#[derive(Args)]
#[command(after_help = after_help(&format!("{HELP}\n{UNDO_HELP}")))]
// The last three flags say what is wanted well enough, so they need no key: then all keys are meant.
#[command(group = ArgGroup::new("keys").args(KEY_CHOICES).args(["since", "deleted", "follow"]).multiple(true).required(true))]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    keys: ManyKeys,
    /// Only later changes
    #[arg(long, value_name = "WHEN", value_parser = when::parse)]
    since: Option<When>,
    /// Only the newest N changes; those of a steady writer do not count
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Only deletions, summed up by namespace and type, with the command that restores them
    #[arg(long)]
    deleted: bool,
    /// With --deleted, list each deletion, also of events and leases
    #[arg(short, long, requires = "deleted")]
    verbose: bool,
    /// Go on with each new change
    #[arg(short, long, conflicts_with_all = ["backup", "snapshot"])]
    follow: bool,
    /// Also list the writes of Kubernetes' controllers, as -o json does
    #[arg(long)]
    all: bool,
    /// Also list the status of one Kubernetes object, as -o json does
    #[arg(long, conflicts_with = "skip_status")]
    show_status: bool,
    #[command(flatten)]
    listing: ListingFlags,
}

#[derive(Args)]
#[command(after_help = after_help(HELP), group = ArgGroup::new("keys").args(KEY_CHOICES).multiple(true).required(true))]
pub(crate) struct DiffArgs {
    #[command(flatten)]
    keys: ManyKeys,
    /// The earlier moment
    #[arg(long, value_name = "WHEN", value_parser = when::parse, required_unless_present = "snapshot")]
    from: Option<When>,
    /// The later moment
    #[arg(long, value_name = "WHEN", value_parser = when::parse, default_value = "now")]
    to: When,
    #[command(flatten)]
    listing: ListingFlags,
}

#[derive(Args)]
struct ListingFlags {
    /// Leave out the status of Kubernetes objects
    #[arg(long)]
    skip_status: bool,
    /// Print the values of Secrets
    #[arg(long)]
    show_secrets: bool,
    /// How to print it
    #[arg(short, long, value_name = "FORMAT", value_parser = formats(&["text", "json"]), default_value = "text")]
    output: Format,
    #[command(flatten)]
    backup: WithSources<PastFlags>,
    #[command(flatten)]
    server: ServerFlags,
}

impl ListingFlags {
    fn question<'a>(&'a self, keys: &'a ManyKeys) -> Result<HistoryRequest<'a>, CommandError> {
        let ListingFlags { skip_status, show_secrets, output, .. } = *self;
        let status = if skip_status { StatusView::Hidden } else { StatusView::Shown };
        let view = ChangeView { output, status, show_secrets, ..ChangeView::PLAIN };
        Ok(HistoryRequest { view, ..HistoryRequest::new(keys.choice()?, &self.server, Some(&self.backup)) })
    }
}

pub(crate) fn history(args: &HistoryArgs) -> Result<(), CommandError> {
    let mut question = args.listing.question(&args.keys)?;
    question.since = args.since;
    question.view = ChangeView { only_deletions: args.deleted, verbose: args.verbose, ..question.view };
    let is_text = args.listing.output != Format::Json;
    let shows_all = !is_text || args.all || args.show_status;
    question.view.hides_controllers = !shows_all && !args.deleted;
    if !shows_all && !args.listing.skip_status {
        question.view.status = StatusView::HiddenForOneKey;
    }
    let sums_up = args.deleted && !args.verbose && is_text && args.limit.is_none();

    question.run(async |mut inquiry| {
        // The same keys as for `undo --deleted`.
        if args.deleted {
            inquiry.include_contents();
        }
        let follows = args.follow;
        if follows {
            inquiry.client.identify().await?;
        }
        let (mut since, mut resolved) = inquiry.resolve_since().await?;
        if args.deleted {
            resolved = resolved.for_deletions();
        }
        let now = resolved.now.unwrap_or_default();
        // A key that is followed may appear later.
        if !follows && !inquiry.selection.is_whole_store() {
            inquiry.check_known(&resolved).await?;
        }
        // Without --since the list begins with the version that each key had at the oldest retained revision.
        let mut from = if args.since.is_some() { since.revision + 1 } else { 0 };
        if follows && from == 0 && inquiry.selection.is_whole_store() && args.limit.is_none() {
            since = now;
            from = now.revision + 1;
        }
        inquiry.print_heading(
            format!("as of {}; since {}", when::moment(now), when::moment(since)),
            &resolved,
            since.revision,
        )?;
        let mut day = when::spelt(now.time_ms, "%F");
        let has_past = from <= now.revision;
        let mut listed = ListedChanges::default();
        if sums_up && (has_past || !follows) {
            deleted::print_summary(&inquiry, from, &resolved).await?;
        } else if has_past && inquiry.hides_controllers() && !follows {
            let request = inquiry.versions_request(from, now.revision);
            inquiry.print_batches(request, since.revision, args.limit, &mut day).await?;
        } else if has_past {
            inquiry.print_changes(from, now.revision, args.limit, &mut listed, &mut day).await?;
        }
        inquiry.warn_of_later_gaps(&resolved, since.revision).await?;
        if follows {
            return follow::follow(inquiry, now.revision, day).await;
        }
        if is_text && !args.deleted {
            inquiry.print_ending(&listed, now.revision).await?;
        }
        if is_text && inquiry.snapshot_end.is_some() { print(snapshot::UNDO_ADVICE) } else { Ok(()) }
    })
}

pub(crate) fn diff(args: &DiffArgs) -> Result<(), CommandError> {
    let now = When::AgoMs(0);
    let earlier = args.from.unwrap_or(now);
    let question = HistoryRequest {
        moments: vec![earlier, args.to],
        needs_present: args.to == now,
        ..args.listing.question(&args.keys)?
    };
    question.run(async |inquiry| {
        let earlier = inquiry.joined.map_or(earlier, |joined| When::Revision(joined.revision));
        let (from, mut resolved) = inquiry.resolve("from", earlier).await?;
        let (to, _) = inquiry.resolve("to", args.to).await?;
        inquiry.check_known(&resolved).await?;
        let mut opening = format!("as of {}", when::moment(from));
        if let Some(joined) = inquiry.joined {
            // The server's history takes no part, so its gaps hide nothing.
            resolved.gaps.clear();
            opening = joined.heading();
        }
        let heading = format!("{opening}; compared with {}", when::moment(to));
        inquiry.print_heading(heading, &resolved, from.revision.min(to.revision))?;
        let mut differences = inquiry.client.differences(&inquiry.selection.keys, from.revision, to.revision).await?;
        while let Some(change) = differences.next().await? {
            let story = inquiry.story(change).filter(|story| story.verb != "changed" || story.has_news());
            story.iter().try_for_each(|story| inquiry.print_story(story, &mut None))?;
        }
        if inquiry.joined.is_some() {
            return Ok(());
        }
        inquiry.warn_of_later_gaps(&resolved, from.revision.min(to.revision)).await
    })
}

/// What a listing has printed.
#[derive(Default)]
struct ListedChanges {
    /// The revision of its first change.
    first: Option<i64>,
    /// The changes that it has passed over.
    hidden: u64,
}

impl HistoryRun<'_> {
    pub(super) fn versions_request(&self, from: i64, upto: i64) -> pb::VersionsRequest {
        let keys = Some(self.selection.keys.clone());
        pb::VersionsRequest {
            keys,
            from,
            upto,
            deletions_only: self.question.view.only_deletions,
            ..Default::default()
        }
    }

    async fn print_changes(
        &self,
        from: i64,
        upto: i64,
        limit: Option<u32>,
        listed: &mut ListedChanges,
        day: &mut Option<String>,
    ) -> Result<(), CommandError> {
        let limit = limit.map(|limit| limit as usize);
        let mut terminating = self.terminating(from, upto).await?;
        let request = pb::VersionsRequest { newest_first: limit.is_some(), ..self.versions_request(from, upto) };
        let mut versions = self.client.versions(request).await?;
        let mut newest = Vec::<pb::Change>::new();
        while let Some(change) = versions.next().await? {
            if Some(newest.len()) == limit {
                break;
            }
            if !self.wants(&change) {
                continue;
            }

            match self.listed_story(change).await? {
                None => listed.hidden += 1,
                // A story contains decoded values, which are far larger than the stored ones.
                Some(story) if limit.is_some() => newest.push(story.change),
                Some(story) => {
                    while let Some(earlier) = terminating.pop_if(|object| revision_of(object) < story.revision()) {
                        self.print_story(&terminating_story(earlier), day)?;
                    }
                    listed.first.get_or_insert(story.revision());
                    self.print_story(&story, day)?;
                }
            }
        }

        newest.append(&mut terminating);
        newest.sort_by_key(|change| Reverse(revision_of(change)));
        newest.truncate(limit.unwrap_or(usize::MAX));
        for change in newest.into_iter().rev() {
            let is_terminating = self.question.view.only_deletions && change.after.is_some();
            let Some(story) = (if is_terminating { Some(terminating_story(change)) } else { self.story(change) })
            else {
                continue;
            };
            listed.first.get_or_insert(story.revision());
            self.print_story(&story, day)?;
        }
        Ok(())
    }

    /// The objects that a listing of deletions has although they still exist, newest first.
    async fn terminating(&self, from: i64, upto: i64) -> Result<Vec<pb::Change>, CommandError> {
        let mut objects = Vec::new();
        if self.question.view.only_deletions {
            let mut add = |object: &pb::Change| objects.push(object.clone());
            Deletions::each_running(self.client, &self.selection, (from - 1).max(0), upto, &mut add).await?;
        }
        objects.sort_by_key(|object| Reverse(revision_of(object)));
        Ok(objects)
    }

    fn hides_controllers(&self) -> bool {
        self.question.view.hides_controllers && !self.selection.is_one_key()
    }

    /// Like `story`, without the writes of controllers if the listing hides them.
    pub(super) async fn listed_story(&self, change: pb::Change) -> Result<Option<ChangeStory>, CommandError> {
        match self.story(change) {
            Some(story) if self.hides_controllers() && !story.is_by_user(self.client, &self.selection).await? => {
                Ok(None)
            }
            story => Ok(story),
        }
    }

    /// Ends the listing of one key. It suggests no undo of a change that it has not shown.
    async fn print_ending(&self, listed: &ListedChanges, now: i64) -> Result<(), CommandError> {
        if listed.hidden > 0 && self.selection.is_one_key() && self.question.view.status == StatusView::HiddenForOneKey
        {
            print(format_args!(
                "hidden: {} of the status (--show-status lists them)",
                counted(listed.hidden, "change")
            ))?;
        }

        let Some((last, command)) = self.suggest_undo(now).await? else { return Ok(()) };
        if listed.first.is_none_or(|first| first > last.moment.revision) {
            return Ok(());
        }
        if last.lacks_old_value {
            return print(format_args!("revision {} has no undo: {NOT_KEPT}", last.moment.revision));
        }
        if last.is_in_hole && !last.has_deleted_value {
            return print(format_args!("revision {} has no undo: {IN_HOLE}", last.moment.revision));
        }
        let effect = match last.kind {
            LastChangeKind::Creation => ", which deletes the key",
            LastChangeKind::Replacement(_) => " and the deletion before it, which overwrites the new value",
            _ => "",
        };
        print(format_args!("to undo revision {}{effect}:\n  {command}", last.moment.revision))
    }

    /// True if the change is one to print.
    fn wants(&self, change: &pb::Change) -> bool {
        let is_noise = || {
            let shows_all = self.question.view.verbose || self.question.view.output == Format::Json;
            !shows_all && self.selection.is_ephemeral(&change.key)
        };
        self.selection.has(&change.key) && (!self.question.view.only_deletions || change.after.is_none() && !is_noise())
    }

    fn story(&self, change: pb::Change) -> Option<ChangeStory> {
        let story = self.wants(&change).then(|| ChangeStory::new(change))?;
        match self.question.view.status {
            StatusView::Hidden => story.without_status(),
            StatusView::HiddenForOneKey if self.selection.is_one_key() => story.without_status(),
            _ => Some(story),
        }
    }

    fn print_heading(&self, heading: String, resolved: &pb::ResolveResponse, from: i64) -> Result<(), CommandError> {
        let heading = [
            vec![heading],
            Vec::from_iter(self.oldest_retained_note(resolved)),
            self.selection.gap_notes(&resolved.gaps, from),
        ]
        .concat()
        .join("\n");
        if self.question.view.output == Format::Json {
            eprintln!("{heading}");
            return Ok(());
        }
        print(heading)
    }

    pub(super) fn print_story(&self, story: &ChangeStory, day: &mut Option<String>) -> Result<(), CommandError> {
        if self.question.view.output == Format::Json {
            return print_json_row(story.json(self.question.view.show_secrets));
        }
        print_date(story.change.moment.unwrap_or_default(), day)?;
        print_row(self.story_text(story))
    }

    pub(super) fn story_text(&self, story: &ChangeStory) -> String {
        let key = escaped_line(&story.change.key);
        let colour = match story.verb {
            "created" => GREEN,
            "deleted" | "terminating" => RED,
            _ => YELLOW,
        };
        let mut text = if let Some(pb::Moment { revision, time_ms }) = story.change.moment {
            let time = when::spelt(time_ms, "%T").unwrap_or_else(|| "earlier ".to_owned());
            let key = if self.selection.is_one_key() { String::new() } else { key + "  " };
            let generation = story.generation().map(|number| format!("  (generation {number})")).unwrap_or_default();
            let again = if story.change.is_made_again { " (made again)" } else { "" };
            format!("{time}  rev {revision}  {key}{}{again}{generation}", paint(colour, &story.headline()))
        } else {
            format!("{}   {key}", paint(colour, story.verb))
        };

        let fields = match story.changes.fields.as_slice() {
            [value] if story.lacks_previous_version() => {
                over_unknown_value(value, !self.question.view.show_secrets && story.is_of_secret())
            }
            fields => self.field_lines(fields, || story.is_of_secret()),
        };
        text.extend(fields.iter().map(|line| format!("\n{}", coloured_field(line))));
        text
    }
}

/// Colours the lines of a unified diff, which are indented further than those that name a field.
fn coloured_field(line: &str) -> String {
    match line.strip_prefix("            ").and_then(|rest| rest.chars().next()) {
        Some('+') => paint(GREEN, line),
        Some('-') => paint(RED, line),
        _ => line.to_owned(),
    }
}

fn revision_of(change: &pb::Change) -> i64 {
    change.moment.unwrap_or_default().revision
}

fn terminating_story(object: pb::Change) -> ChangeStory {
    let mut story = ChangeStory::new(object);
    story.verb = "terminating";
    story
}

/// Prints the date of a change if it is not `day`, the date of the line before.
pub(super) fn print_date(moment: pb::Moment, day: &mut Option<String>) -> Result<(), CommandError> {
    match when::spelt(moment.time_ms, "%F") {
        Some(date) if Some(&date) != day.as_ref() => print(day.insert(date)),
        _ => Ok(()),
    }
}

/// The lines of a new value whose predecessor is no longer kept. `(none)` would say that the key had had no value.
fn over_unknown_value(value: &FieldChange, is_hidden: bool) -> Vec<String> {
    let [_, new] = value.sides();
    let lines = match value.text_diff() {
        _ if is_hidden => vec!["value: changed (--show-secrets prints it)".to_owned()],
        None => vec![format!("(not kept) -> {new}")],
        Some(diff) => {
            ["(not kept) ->".to_owned()].into_iter().chain(diff.iter().map(|line| format!("  {line}"))).collect()
        }
    };
    lines.iter().map(|line| format!("          {line}")).collect()
}
