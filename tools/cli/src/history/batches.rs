//! `sternpost history` for several keys: prints each batch of changes with its undo command below it.

use objects::escaped_line;
use storage::shell;
use tools_history_client::{BatchEntry, ChangeBatch, ChangeList, ChangeStory, UndoTarget, pb};

use super::HistoryRun;
use super::listing::print_date;
use crate::console::{counted, print};
use crate::error::CommandError;

/// A batch prints this many changes of an add-on, or outside the chosen keys.
const ROWS_MAX: usize = 10;
/// With `--limit`, this many more changes are read, to recognize batches and chatter.
const CONTEXT_CHANGES: usize = 64;

impl HistoryRun<'_> {
    /// No command covers a change up to the revision `since`, or one that the limit has cut off.
    pub(super) async fn print_batches(
        &self,
        request: pb::VersionsRequest,
        since: i64,
        limit: Option<u32>,
        day: &mut Option<String>,
    ) -> Result<(), CommandError> {
        let limit = limit.map(|limit| limit as usize);
        let entries = self.read_entries(request, since, limit).await?;
        let list = ChangeList::of(&entries, &self.selection);
        for line in list.chatter_lines() {
            print(format_args!("folded: {line} (--all lists them; `history KEY` has an undo)"))?;
        }

        let mut orders: Vec<_> =
            list.batches.iter().flat_map(|batch| &batch.entries).map(|entry| entry.order()).collect();
        orders.sort_unstable();
        let cut = limit.and_then(|limit| orders.iter().rev().nth(limit)).copied();
        let since = cut.map_or(since, |(revision, _)| revision.max(since));
        for batch in &list.batches {
            let mut rows = batch.entries.clone();
            rows.retain(|entry| Some(entry.order()) > cut);
            self.print_rows(batch, &rows, day)?;
            rows.retain(|entry| entry.moment.revision > since);
            self.print_command(&list, batch, &rows)?;
        }
        Ok(())
    }

    /// The listed changes, and for a namespace those around its batches. Prints the number of the hidden ones.
    async fn read_entries(
        &self,
        request: pb::VersionsRequest,
        since: i64,
        limit: Option<usize>,
    ) -> Result<Vec<BatchEntry>, CommandError> {
        let entry = |mut story: ChangeStory| {
            let mut entry = BatchEntry::of(&story, &self.selection);
            // The mark of a deletion stands for the deletion, and its fields are noise.
            if entry.verb() == "deleted" {
                story.verb = "deleted";
                story.changes.fields.clear();
            }
            entry.text = self.story_text(&story);
            entry
        };
        let has_enough = |entries: &[BatchEntry]| {
            let listed = || {
                ChangeList::of(entries, &self.selection).batches.iter().map(|batch| batch.entries.len()).sum::<usize>()
            };
            entries.len().is_power_of_two() && limit.is_some_and(|limit| limit + CONTEXT_CHANGES <= listed())
        };

        let now = request.upto;
        let mut entries = Vec::new();
        let mut hidden = 0;
        let mut versions =
            self.client.versions(pb::VersionsRequest { newest_first: limit.is_some(), ..request }).await?;
        while let Some(change) = versions.next().await? {
            let is_selected = self.selection.has(&change.key);
            let Some(story) = self.listed_story(change).await? else {
                hidden += u64::from(is_selected);
                continue;
            };
            entries.push(entry(story));
            if has_enough(&entries) {
                break;
            }
        }
        if limit.is_some() {
            entries.reverse();
        }
        if hidden > 0 {
            print(format_args!("hidden: {} of controllers (--all lists them)", counted(hidden, "write")))?;
        }

        let Some(widened) = self.selection.widened() else { return Ok(entries) };
        for request in ChangeList::of(&entries, &self.selection).surroundings(&widened, since + 1, now) {
            let mut versions = self.client.versions(request).await?;
            while let Some(change) = versions.next().await? {
                if !self.selection.has(&change.key) && !widened.is_ephemeral(&change.key) {
                    let story = ChangeStory::new(change);
                    if story.is_by_user(self.client, &widened).await? {
                        entries.push(entry(story));
                    }
                }
            }
        }
        Ok(entries)
    }

    fn print_rows(
        &self,
        batch: &ChangeBatch<'_>,
        rows: &[&BatchEntry],
        day: &mut Option<String>,
    ) -> Result<(), CommandError> {
        if !rows.is_empty() {
            print("")?;
        }
        let mut others = 0;
        for entry in rows {
            let is_own = batch.may_be_manual() && self.selection.has(&entry.key);
            others += usize::from(!is_own);
            if is_own || others <= ROWS_MAX {
                print_date(entry.moment, day)?;
                print(&entry.text)?;
            }
        }
        if others > ROWS_MAX {
            print(format_args!("and {} more, which the plan of the undo lists", others - ROWS_MAX))?;
        }
        Ok(())
    }

    fn print_command(
        &self,
        list: &ChangeList<'_>,
        batch: &ChangeBatch<'_>,
        rows: &[&BatchEntry],
    ) -> Result<(), CommandError> {
        let target =
            if list.is_wider(rows) { Some(UndoTarget::AllObjects) } else { UndoTarget::several(&self.selection) };
        let Some((target, revisions)) = target.zip(list.revisions(rows)) else { return Ok(()) };

        let changes = counted(rows.len() as u64, "change");
        let tool = if batch.tool.is_empty() { String::new() } else { format!(" by {}", batch.tool) };
        let part = if rows.len() < batch.entries.len() { ", the end of a longer batch" } else { "" };
        let command = target.command_line(&format!(" {revisions}"), &self.question.repeated_flags());
        for namespace in list.neighbours(batch) {
            let flag = shell::flag("-n", namespace);
            print(escaped_line(format!("note: the same command may have changed {namespace}; see `history {flag}`")))?;
        }
        print(format_args!("to undo {changes}{tool}{part}:\n  {command}"))
    }
}
