//! `sternpost history` for several keys: prints each batch of changes with its undo command below it.

use objects::escaped_line;
use tools_undo::{BatchEntry, ChangeBatch, ChangeList, ChangeStory, NearbyChanges, pb};

use super::HistoryRun;
use super::listing::{NOT_KEPT, print_date};
use super::replica::IN_HOLE;
use crate::console::{counted, print, print_row};
use crate::error::CommandError;

/// The changes that a batch prints, and those of a steady writer or outside the chosen keys.
const ROWS_MAX: usize = 100;
const BRIEF_ROWS_MAX: usize = 10;
/// The changes that are grouped at a time.
const CHUNK_CHANGES: usize = 2000;
/// With `--limit`, this many more changes are read to find where a batch begins, or more to get past a steady writer.
const CONTEXT_CHANGES: usize = 200;
const CONTEXT_CHANGES_MAX: usize = 5000;

/// What a listing has printed and passed over.
struct BatchListing<'a> {
    since: i64,
    day: &'a mut Option<String>,
    hidden: u64,
    leased: u64,
    leased_deletions: u64,
}

impl HistoryRun<'_> {
    /// No command covers a change up to the revision `since`.
    pub(super) async fn print_batches(
        &self,
        request: pb::VersionsRequest,
        since: i64,
        limit: Option<u32>,
        day: &mut Option<String>,
    ) -> Result<(), CommandError> {
        let mut listing = BatchListing { since, day, hidden: 0, leased: 0, leased_deletions: 0 };
        match limit {
            Some(limit) => self.print_newest(request, limit as usize, &mut listing).await,
            None => self.print_all(request, &mut listing).await,
        }
    }

    async fn print_all(
        &self,
        request: pb::VersionsRequest,
        listing: &mut BatchListing<'_>,
    ) -> Result<(), CommandError> {
        let now = request.upto;
        let mut list = ChangeList::new(&self.selection, listing.since, ROWS_MAX);
        let mut chunk = Vec::new();
        let mut from = listing.since + 1;
        let mut versions = self.client.versions(request).await?;
        while let Some(change) = versions.next().await? {
            let Some(entry) = self.listed_entry(change, listing).await? else { continue };
            if chunk.len() == CHUNK_CHANGES {
                let nearby = self.nearby_entries(&chunk, from, entry.moment.revision - 1).await?;
                from = from.max(entry.moment.revision);
                list.add(chunk.drain(..).chain(nearby).collect());
                list.take_older().iter().try_for_each(|batch| self.print_batch(batch, usize::MAX, listing))?;
            }
            chunk.push(entry);
        }

        chunk.extend(self.nearby_entries(&chunk, from, now).await?);
        list.add(chunk);
        listing.print_hidden()?;
        list.finish().iter().try_for_each(|batch| self.print_batch(batch, usize::MAX, listing))
    }

    async fn print_newest(
        &self,
        request: pb::VersionsRequest,
        limit: usize,
        listing: &mut BatchListing<'_>,
    ) -> Result<(), CommandError> {
        let now = request.upto;
        let since = listing.since;
        let group = |newest_first: &[BatchEntry], is_cut: bool, nearby: Vec<BatchEntry>| {
            let mut list = ChangeList::new(&self.selection, since, usize::MAX);
            if is_cut && let Some(oldest) = newest_first.last() {
                list.cut_at(oldest.moment);
            }
            list.add(newest_first.iter().rev().cloned().chain(nearby).collect());
            newest(list.finish(), limit)
        };

        let mut entries = Vec::new();
        let mut wanted = limit + CONTEXT_CHANGES;
        let mut is_cut = false;
        let mut versions = self.client.versions(pb::VersionsRequest { newest_first: true, ..request }).await?;
        while !is_cut && let Some(change) = versions.next().await? {
            entries.extend(self.listed_entry(change, listing).await?);
            if entries.len() == wanted {
                let (batches, room) = group(&entries, true, Vec::new());
                // An edit of objects is dear to read, and `--since` finds its beginning too.
                let is_sought = |batch: &ChangeBatch| batch.revisions().is_none() && batch.tool().is_empty();
                is_cut = (room == 0 && !batches.iter().any(|(batch, _)| is_sought(batch)))
                    || wanted >= limit + CONTEXT_CHANGES_MAX;
                wanted *= 2;
            }
        }

        let (own, _) = group(&entries, is_cut, Vec::new());
        let undoable = own.into_iter().filter(|(batch, _)| batch.revisions().is_some());
        let mut shown = Vec::from_iter(undoable.flat_map(|(batch, _)| batch.entries));
        shown.sort_by_key(|entry| entry.moment.revision);
        let oldest = entries.last().map_or(0, |oldest| oldest.moment.revision);
        let from = if is_cut { oldest.max(since + 1) } else { since + 1 };
        let (batches, room) = group(&entries, is_cut, self.nearby_entries(&shown, from, now).await?);

        listing.print_hidden()?;
        if is_cut && room > 0 {
            print(format_args!(
                "note: the changes before revision {oldest} were not read; use --since instead of --limit"
            ))?;
        }
        batches.iter().try_for_each(|(batch, rows)| self.print_batch(batch, *rows, listing))
    }

    async fn listed_entry(
        &self,
        change: pb::Change,
        listing: &mut BatchListing<'_>,
    ) -> Result<Option<BatchEntry>, CommandError> {
        let is_selected = self.selection.has(&change.key);
        let entry = self.listed_story(change).await?.map(|story| self.entry(story));
        listing.hidden += u64::from(is_selected && entry.is_none());
        if let Some(entry) = entry.as_ref().filter(|entry| entry.is_leased) {
            listing.leased += 1;
            listing.leased_deletions += u64::from(entry.verb() == "deleted");
        }
        Ok(entry)
    }

    fn entry(&self, mut story: ChangeStory) -> BatchEntry {
        let mut entry = BatchEntry::of(&story, &self.selection);
        // The mark of a deletion stands for the deletion. Its fields are noise, and their manager did not delete.
        if entry.verb() == "deleted" {
            story.verb = "deleted";
            story.changes = Default::default();
        }
        entry.text = self.story_text(&story);
        entry
    }

    async fn nearby_entries(&self, own: &[BatchEntry], from: i64, upto: i64) -> Result<Vec<BatchEntry>, CommandError> {
        let mut entries = Vec::new();
        let mut nearby = NearbyChanges::new(self.client, &self.selection, own, from, upto);
        while let Some(change) = nearby.next().await? {
            let story = ChangeStory::new(change);
            if story.is_by_user(self.client, &self.selection).await? {
                entries.push(self.entry(story));
            }
        }
        Ok(entries)
    }

    /// Prints up to `room` changes, and the command for all of them.
    fn print_batch(
        &self,
        batch: &ChangeBatch,
        room: usize,
        listing: &mut BatchListing<'_>,
    ) -> Result<(), CommandError> {
        let is_undoable = batch.last.revision > listing.since;
        if is_undoable {
            print("")?;
        }

        let is_brief = batch.is_steady() || (batch.is_wider && batch.release().is_none());
        let rows = batch.entries.iter().skip(batch.entries.len().saturating_sub(room));
        let rows = Vec::from_iter(rows.take(if is_brief { BRIEF_ROWS_MAX } else { ROWS_MAX }));
        for entry in &rows {
            print_date(entry.moment, listing.day)?;
            print_row(&entry.text)?;
        }
        if batch.count > rows.len() {
            print(format_args!("and {} more in this batch (--all lists them)", batch.count - rows.len()))?;
        }
        if batch.folded > 0 {
            let changes = counted(batch.folded as u64, "earlier change");
            let advice = match batch.main_entry().verb() {
                "deleted" => "--deleted has an undo for all",
                "created" => "a --prefix without other writers may join them",
                _ => "`history KEY` lists them",
            };
            print(format_args!("folded: {changes} of this kind ({advice})"))?;
        }

        if self.snapshot_end.is_some() {
            return Ok(());
        }
        if batch.is_in_hole() {
            return print(format_args!("no undo for this batch: {IN_HOLE}"));
        }
        if is_undoable && batch.revisions().is_none() {
            return print("this batch may begin earlier; for its undo, use --since instead of --limit");
        }
        let Some(command) = batch.command(&self.selection, &self.question.repeated_flags()) else { return Ok(()) };
        let lost = batch.entries.iter().filter(|entry| entry.lacks_value && entry.verb() != "created").count();
        if lost > 0 {
            print(format_args!("no undo for {}: {NOT_KEPT}", counted(lost as u64, "change")))?;
        }
        if lost == batch.count {
            return Ok(());
        }

        let origin = match (batch.release(), batch.tool()) {
            (Some(release), _) => format!(" of the Helm release {}", escaped_line(release)),
            (None, "") => String::new(),
            (None, tool) => format!(" by {tool}"),
        };
        let is_outside = !batch.entries.iter().any(|entry| self.selection.has(&entry.key));
        let changes = counted(batch.count as u64, if is_outside { "cluster-wide change" } else { "change" });
        print(format_args!("to undo {changes}{origin}:\n  {command}"))
    }
}

impl BatchListing<'_> {
    fn print_hidden(&self) -> Result<(), CommandError> {
        for (count, whose) in [(self.hidden, "of controllers"), (self.leased, "of keys with a lease")] {
            if count > 0 {
                print(format_args!("hidden: {} {whose} (--all lists them)", counted(count, "write")))?;
            }
        }
        if self.leased_deletions > 0 {
            print(format_args!(
                "among them {}: no undo brings a lease back, so let the holders write their keys again; \
                 `undo KEY --leased` restores a key that then never expires",
                counted(self.leased_deletions, "deletion")
            ))?;
        }
        Ok(())
    }
}

/// The batches of the newest `limit` changes, each with the number of those that it has. Also the room that is left.
fn newest(mut batches: Vec<ChangeBatch>, limit: usize) -> (Vec<(ChangeBatch, usize)>, usize) {
    let mut room = limit;
    let mut shown = Vec::new();
    while room > 0
        && let Some(batch) = batches.pop()
    {
        let rows = room.min(batch.count);
        if !batch.is_steady() {
            room -= rows;
        }
        shown.push((batch, rows));
    }
    shown.reverse();
    (shown, room)
}
