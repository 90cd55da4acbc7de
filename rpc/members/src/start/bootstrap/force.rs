//! `--force-new-cluster`: it removes the other members once, and only if their quorum is lost.
//!
//! The others may have acknowledged writes that this member lacks. So its revision is raised, to avoid reusing theirs.
//! That changes two files: Raft's log drops the other members, and the database file gets a mark that requests the
//! raise. The file `forced` is written first, so after a crash in between, the next start adds the mark, with or
//! without the flag.
//!
//! A single node has no other members, but its directory may be an old copy. So the flag raises its revision once too.
//!
//! Once used, the flag is *spent*: the file `forced` disables it. That file ends with its own `FileId`, which the file
//! system does not preserve in a copy. So the flag works again in a copy of the directory.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use cluster::{MemberTable, RaftStore};
use rpc_state::file_id::FileId;
use storage::MemberDirectory;
use storage::dir::{Contents, Entry, StartBan};
use storage::fs::RealFs;
use tracing::warn;

use super::Bootstrap;
use super::inquiry::Inquiry;
use crate::marker_file::MarkerFile;
use crate::start_error::StartError;

const SPENT: &str = "--force-new-cluster has been used or refused, and has no effect while this file exists.\n\
                     A start without the flag deletes the file.\n";
const BEGUN: &str = "--force-new-cluster was interrupted. The next start completes it, or forgets it.\n";

/// True if an earlier start has used up `--force-new-cluster`, so that the flag has no effect. False in a copy of the
/// directory that was made since.
pub(crate) fn is_force_spent(dir: &Path) -> Result<bool, StartError> {
    let path = MarkerFile(Entry::Forced).path(dir);
    let Some(text) = MarkerFile(Entry::Forced).read(dir)?.filter(|text| text != BEGUN) else { return Ok(false) };
    match text.lines().last().and_then(|line| serde_json::from_str::<FileId>(line).ok()) {
        Some(id) if id.is_of(&path) => {}
        // Releases up to 0.9.0 wrote no file id. Add it now, unless the file's times show that it is a copy.
        None if !was_created_after_its_last_write(&path) => append_id(&path),
        Some(_) | None => {
            warn!("--force-new-cluster acts again, because the directory was copied since its last use");
            return Ok(false);
        }
    }

    warn!(
        "--force-new-cluster is left from an earlier start and has no effect: drop the flag; to use it again, delete {}",
        path.display()
    );
    Ok(true)
}

/// True if the file was created after its last write, which reveals a copy that has kept the modification times.
fn was_created_after_its_last_write(path: &Path) -> bool {
    let lead = || path.metadata().ok().and_then(|file| file.created().ok()?.duration_since(file.modified().ok()?).ok());
    // Require a difference of 2 seconds, because some file systems round the modification time.
    lead().is_some_and(|lead| lead.as_secs() >= 2)
}

/// Refuses `--force-new-cluster` if the other members that answer form a quorum together with this one.
///
/// The refusal also disables the flag for later starts. Otherwise a supervisor would retry until the others happen to
/// be down.
pub(crate) fn refuse_if_quorum_answers(
    inquiry: &Inquiry<'_>,
    own_table: &MemberTable,
    dir: &Path,
) -> Result<(), StartError> {
    let mut answering = BTreeSet::new();
    let mut table = own_table.clone();
    let mut asked = BTreeSet::new();
    // Repeat until every URL of the newest table was asked, because an answer may name members that this one has not
    // heard of.
    while let Some(other) = inquiry.others(&table).into_iter().find(|other| asked.insert(other.url.clone())) {
        let Ok(report) = inquiry.report_of(&other)? else { continue };
        answering.insert(other.id);
        if report.table.edition > table.edition {
            table = report.table;
        }
    }
    if answering.is_empty() || !table.majority(|id| id == inquiry.own.from || answering.contains(&id)) {
        return Ok(());
    }
    let labels: Vec<_> = answering.iter().map(|id| inquiry.settings.label(&table, *id)).collect();
    spend_force(dir)?;
    Err(StartError::Refused(format!(
        "--force-new-cluster is refused while a quorum answers: this member and {}; start without the flag. \
         Later starts ignore the flag until {} is deleted",
        labels.join(", "),
        MarkerFile(Entry::Forced).path(dir).display()
    )))
}

/// Records in the file `forced` that `--force-new-cluster` has begun. Also makes the backup begin a new timeline, so
/// that the forced store does not append to the old store's backup. Call this before the other members are removed.
pub(crate) fn begin_force(dir: &Path) -> Result<(), StartError> {
    rpc_state::backup::timeline_file::leave_timeline(dir)?;
    Ok(MarkerFile(Entry::Forced).write(dir, BEGUN)?)
}

/// True if `--force-new-cluster` has begun, and has yet to raise the revision or to request that in the database file.
pub(crate) fn is_force_begun(dir: &Path) -> Result<bool, StartError> {
    Ok(MarkerFile(Entry::Forced).read(dir)?.is_some_and(|text| text == BEGUN))
}

/// Disables `--force-new-cluster` until a start omits the flag. Otherwise a flag left in the configuration would remove
/// the other members at any later start at which they happen to be down.
pub(crate) fn spend_force(dir: &Path) -> Result<(), StartError> {
    MarkerFile(Entry::Forced).write(dir, SPENT)?;
    append_id(&MarkerFile(Entry::Forced).path(dir));
    Ok(())
}

/// Appends the `FileId` of the file `forced` to that file, so that a copy can be recognised. A failure is only logged:
/// the flag stays spent, and the next start tries again.
fn append_id(path: &Path) {
    let append = || {
        let line = format!("{}\n", serde_json::to_string(&FileId::of(path)?)?);
        let mut file = OpenOptions::new().append(true).open(path)?;
        file.write_all(line.as_bytes())?;
        file.sync_all()
    };
    if let Err(error) = append() {
        warn!(path = %path.display(), %error, "cannot complete this file; delete it in a copy that you force");
    }
}

/// Begins `--force-new-cluster` if the directory held a single node's data (`found`), and the flag is not spent. For
/// any other directory it only marks the flag as spent: there is nothing to force now, or at a later start.
pub(crate) fn force_once(dir: &Path, found: &Contents) -> Result<(), StartError> {
    if *found != Contents::Single {
        return spend_force(dir);
    }
    if is_force_spent(dir)? { Ok(()) } else { begin_force(dir) }
}

/// Makes a later `--force-new-cluster` take effect again, unless a force is still in progress.
pub(crate) fn rearm_force(dir: &Path) -> Result<(), StartError> {
    if is_force_begun(dir)? { Ok(()) } else { Ok(MarkerFile(Entry::Forced).remove(dir)?) }
}

/// Finishes a `--force-new-cluster` that has begun, if there is one. If the other members have been removed, this marks
/// the store for a raise of its revision, and spends the flag. Otherwise it deletes the file `forced`, as if the force
/// had never begun.
pub(crate) fn end_force(directory: &MemberDirectory, store: &RaftStore, dir: &Path) -> Result<(), StartError> {
    if !is_force_begun(dir)? {
        return Ok(());
    }

    let (_, own) = directory.ids();
    if !store.table().members.keys().eq([&own]) {
        return Ok(MarkerFile(Entry::Forced).remove(dir)?);
    }

    directory.mark_for_raise(None, store.committed())?;
    spend_force(dir)
}

impl Bootstrap<'_> {
    pub(super) fn check_quorum_is_lost(&self) -> Result<(), StartError> {
        refuse_if_quorum_answers(&self.inquiry(), &self.records.store.table(), self.dir)?;

        if self.records.store.awaits_state() {
            warn!("--force-new-cluster: this member takes back the data that a resync was to replace");
        }
        Ok(self.records.store.reclaim()?)
    }

    pub(super) fn force(&self) -> Result<(), StartError> {
        begin_force(self.dir)?;
        let position = self.records.store.force_alone_at(self.records.own.from, &self.settings.peer_urls)?;
        StartBan::lift(&RealFs, self.dir)?;
        end_force(&self.records.directory, &self.records.store, self.dir)?;
        self.report_peers();
        warn!(
            %position,
            "--force-new-cluster: all other members are removed, and writes after this position are lost; drop the flag"
        );
        Ok(())
    }
}
