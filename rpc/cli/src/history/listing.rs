//! `sternpost history` lists changes, and `sternpost diff` compares two moments.

use clap::{Arg, ArgMatches, Command, value_parser};
use objects::{ReadableValue, escaped_json, escaped_line};
use rpc_history_client::{ChangeStory, HistoryExtent, PastError, is_secret, pb, when};

use super::{
    Inquiry, Reach, after_help, command, deleted, follow, output_argument, print, show_secrets_argument, switch,
    when_argument,
};

const HELP: &str = "The name after \"by\" is a tool, not a person: the field manager that owns the changed fields.
Deleted values, Secrets too, stay readable for the server's --history-retention; `sternpost forget` ends that for a key.
With -o json each change is one line, with the values of Secrets, and the heading goes to stderr.";

fn listing(name: &'static str, own: impl IntoIterator<Item = Arg>) -> Command {
    let common = [
        switch("skip-status", "Leave out the status of Kubernetes objects"),
        show_secrets_argument(),
        output_argument(&["text", "json"]),
    ];
    command(name, Reach::Namespace, own.into_iter().chain(common)).after_help(after_help(HELP))
}

pub(crate) fn history_arguments() -> Command {
    let limit = Arg::new("limit").long("limit").value_name("N").value_parser(value_parser!(u32).range(1..));
    let own = [
        when_argument("since", "Only later changes"),
        limit.help("Only the newest N changes"),
        switch("deleted", "Only deletions, summed up by namespace and type, with the command that restores them"),
        switch("verbose", "With --deleted, list each deletion, also of events and leases")
            .short('v')
            .requires("deleted"),
        switch("follow", "Go on with each new change").short('f').conflicts_with("backup"),
    ];
    // These flags say what is wanted well enough, so they need no key: then all keys are meant.
    listing("history", own)
        .mut_group("keys", |keys| keys.args(["since", "deleted", "follow"]))
        .about("List who changed what and when")
}

pub(crate) fn diff_arguments() -> Command {
    listing(
        "diff",
        [
            when_argument("from", "The earlier moment").required(true),
            when_argument("to", "The later moment").default_value("now"),
        ],
    )
    .about("Compare keys at two moments")
}

pub(crate) fn history(matches: &ArgMatches) -> Result<String, String> {
    super::run(matches, async |inquiry| {
        let follows = matches.get_flag("follow");
        let (mut since, mut resolved) = inquiry.resolve("since").await?;
        if matches.get_flag("deleted") {
            resolved = resolved.for_deletions();
        }
        let now = resolved.now.unwrap_or_default();
        // A key that is followed may appear later.
        if !follows && !inquiry.selection.is_whole_store() {
            inquiry.check_known(&resolved).await?;
        }
        // Without --since the list begins with the version that each key had at the floor.
        let mut from = if matches.contains_id("since") { since.revision + 1 } else { 0 };
        if follows && from == 0 && inquiry.selection.is_whole_store() && !matches.contains_id("limit") {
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
        if inquiry.sums_up() && (has_past || !follows) {
            deleted::print_summary(&inquiry, from, &resolved).await?;
        } else if has_past {
            inquiry.print_changes(from, now.revision, &mut day).await?;
        }
        inquiry.warn_of_later_gaps(&resolved, since.revision).await?;
        if follows { follow::follow(inquiry, now.revision, day).await } else { Ok(()) }
    })
}

pub(crate) fn diff(matches: &ArgMatches) -> Result<String, String> {
    super::run(matches, async |inquiry| {
        let (from, resolved) = inquiry.resolve("from").await?;
        let (to, _) = inquiry.resolve("to").await?;
        inquiry.check_known(&resolved).await?;
        let heading = format!("as of {}; compared with {}", when::moment(from), when::moment(to));
        inquiry.print_heading(heading, &resolved, from.revision.min(to.revision))?;
        let mut differences = inquiry.client.differences(&inquiry.selection.keys, from.revision, to.revision).await?;
        while let Some(change) = differences.next().await? {
            let story =
                inquiry.story(change).filter(|story| story.verb != "changed" || !story.changes.fields.is_empty());
            story.iter().try_for_each(|story| inquiry.print_story(story, &mut None))?;
        }
        inquiry.warn_of_later_gaps(&resolved, from.revision.min(to.revision)).await
    })
}

impl Inquiry<'_> {
    /// False also if the command has no such switch.
    pub(super) fn has_switch(&self, name: &str) -> bool {
        self.matches.try_get_one(name).ok().flatten() == Some(&true)
    }

    /// True if deletions are counted in place of being listed.
    fn sums_up(&self) -> bool {
        let lists = self.has_switch("verbose") || self.text("output") == "json" || self.matches.contains_id("limit");
        self.has_switch("deleted") && !lists
    }

    pub(super) fn versions_request(&self, from: i64, upto: i64) -> pb::VersionsRequest {
        let keys = Some(self.selection.keys.clone());
        pb::VersionsRequest { keys, from, upto, deletions_only: self.has_switch("deleted"), ..Default::default() }
    }

    async fn print_changes(&self, from: i64, upto: i64, day: &mut Option<String>) -> Result<(), PastError> {
        let limit = self.matches.get_one::<u32>("limit").map(|limit| *limit as usize);
        let request = pb::VersionsRequest { newest_first: limit.is_some(), ..self.versions_request(from, upto) };
        let mut versions = self.client.versions(request).await?;
        let mut newest = Vec::new();
        while Some(newest.len()) != limit
            && let Some(change) = versions.next().await?
        {
            match self.story(change) {
                Some(story) if limit.is_none() => self.print_story(&story, day)?,
                // A story holds decoded values, which are far larger than the stored ones.
                story => newest.extend(story.map(|story| story.change)),
            }
        }
        let mut stories = newest.into_iter().rev().filter_map(|change| self.story(change));
        stories.try_for_each(|story| self.print_story(&story, day))
    }

    /// True if the change is one to print. An older server does not pick the deletions itself.
    fn wants(&self, change: &pb::Change) -> bool {
        let is_noise = || {
            let shows_all = self.has_switch("verbose") || self.text("output") == "json";
            !shows_all && self.selection.is_ephemeral(&change.key)
        };
        self.selection.has(&change.key) && (!self.has_switch("deleted") || change.after.is_none() && !is_noise())
    }

    pub(super) fn story(&self, change: pb::Change) -> Option<ChangeStory> {
        let story = self.wants(&change).then(|| ChangeStory::new(change))?;
        if self.matches.get_flag("skip-status") { story.without_status() } else { Some(story) }
    }

    fn print_heading(&self, heading: String, resolved: &pb::ResolveResponse, from: i64) -> Result<(), PastError> {
        let heading =
            [vec![heading], Vec::from_iter(self.floor_note(resolved)), self.selection.gap_notes(&resolved.gaps, from)]
                .concat()
                .join("\n");
        if self.text("output") == "json" {
            eprintln!("{heading}");
            return Ok(());
        }
        print(heading)
    }

    /// `day` is the date of the line before; another date gets a line of its own.
    pub(super) fn print_story(&self, story: &ChangeStory, day: &mut Option<String>) -> Result<(), PastError> {
        if self.text("output") == "json" {
            return print(escaped_json(&story.json(), false));
        }
        let key = escaped_line(&story.change.key);
        if let Some(pb::Moment { revision, time_ms }) = story.change.moment {
            if let Some(date) = when::spelt(time_ms, "%F").filter(|date| Some(date) != day.as_ref()) {
                print(day.insert(date))?;
            }
            let time = when::spelt(time_ms, "%T").unwrap_or_else(|| "earlier ".to_owned());
            let key = if self.selection.is_one_key() { String::new() } else { key + "  " };
            let generation = story.generation().map(|number| format!("  (generation {number})")).unwrap_or_default();
            print(format_args!("{time}  rev {revision}  {key}{}{generation}", story.headline()))?;
        } else {
            print(format_args!("{}   {key}", story.verb))?;
        }
        self.print_fields(&story.changes.fields, || {
            let old = story.change.before.as_ref().map(|kv| ReadableValue::of(&kv.value));
            [&old, &story.value].into_iter().any(|value| is_secret(&story.change.key, value.as_ref()))
        })
    }
}
