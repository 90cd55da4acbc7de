//! Compares a starting store with its backup, before it serves.
//!
//! **The owner.** Nothing in a restored or copied directory says whether it is production or a drill. So if its first
//! start sees that another store owns the prefix, it is refused, and the operator decides. Nothing else stops a start.
//! A member asks the others first: if they serve or know the timeline, only this member's directory is new.
//!
//! **The revisions.** If the backup has revisions that the directory lacks, the directory is an old copy, and clients have
//! seen those revisions. So the start raises the revision, as a recovery does.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use backup::{Admission, BackupError, Bucket, Catalog, Point, StoreOrigin, TimelineId};
use rpc_members::{Node, StartError};
use rpc_state::backup::timeline_file::{self, TimelineRecord};
use rpc_state::backup::{BackupSettings, SharedBackupState};
use rpc_state::file_id::FileId;
use storage::{RecoveredState, Revision};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::admission::origin_by_record;
use super::work::TICK;

/// How long a first start waits for the bucket, and how long any other start does.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(15);
const RESTART_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a quorum of copied members waits for the others, which may know the timeline.
const LATE_MEMBERS_WAIT: Duration = Duration::from_secs(5);
/// How long a follower leaves a raise to the leader, which must then take the store off its timeline.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// The two checks of one start.
pub struct StartCheck<'a> {
    node: &'a Node,
    settings: &'a BackupSettings,
    dir: PathBuf,
    record: Option<TimelineRecord>,
    /// What a first start has found in the bucket.
    first_listing: Option<Result<Listing, BackupError>>,
}

struct Listing {
    catalog: Catalog,
    /// The highest point that this store has uploaded.
    end: Option<Point>,
    /// The ends of the owners that have this store's cluster id.
    namesakes: Vec<Option<Point>>,
}

impl<'a> StartCheck<'a> {
    /// Reads the timeline of the open directory, and checks the owner. A member need not have caught up.
    pub async fn of_owner(
        node: &'a Node,
        settings: &'a BackupSettings,
        dir: &Path,
        shared: &SharedBackupState,
    ) -> Result<StartCheck<'a>, StartError> {
        if let Err(error) = timeline_file::update_directory(dir) {
            warn!(%error, "cannot update the file backup-line; the backup may need `sternpost backup hand-over`");
        }
        let record = timeline_file::read(dir);
        if let Some(TimelineRecord::Writes { line, .. }) = &record {
            shared.change(|state| state.learn_timeline(Some(line.clone())));
        }
        if record.as_ref().and_then(TimelineRecord::written_timeline).is_some() {
            settings.bucket.forbid_creation();
        }

        let mut check = StartCheck { node, settings, dir: dir.to_owned(), record, first_listing: None };
        let is_first_start =
            matches!(check.record, None | Some(TimelineRecord::Restored(_) | TimelineRecord::Copied(_)));
        if is_first_start && !shared.read(|state| state.has_served) {
            // A member that the others turn away gets no report from them. Its arrival says why.
            tokio::select! {
                checked = check.first_start() => checked?,
                _ = node.departed() => {}
            }
        }
        Ok(check)
    }

    async fn first_start(&mut self) -> Result<(), StartError> {
        let revision = self.node.keyspace().revision();
        if self.record.is_none() && revision <= Revision::FIRST {
            // An empty directory was compared with the bucket before it was opened.
            self.note_service();
            return Ok(());
        }
        if self.node.exchange_backup_reports().await.is_store_known {
            return Ok(());
        }

        let own = self.record.as_ref().and_then(TimelineRecord::written_timeline);
        let cluster = self.node.keyspace().status().cluster;
        let mut listing = self.within(FIRST_START_TIMEOUT, move |bucket| Listing::of(bucket, own, Some(cluster))).await;
        // A restore has chosen its revision. Any other directory may be from before the store's first backup.
        if let Ok(listing) = &mut listing
            && !self.is_restored()
        {
            listing.end = listing.namesakes.iter().copied().fold(listing.end, Option::max);
        }
        match &listing {
            Ok(listing) => self.check_admission(listing).await?,
            Err(error) => warn!(%error, "cannot tell who owns the backup; this store uploads nothing into another's"),
        }
        self.first_listing = Some(listing);
        Ok(())
    }

    async fn check_admission(&self, listing: &Listing) -> Result<(), StartError> {
        let revision = self.node.keyspace().revision();
        let (origin, _) = origin_by_record(self.record.as_ref(), self.settings, revision);
        if listing.catalog.admission(origin) != Admission::Denied {
            return Ok(());
        }

        let cause = match self.record {
            Some(TimelineRecord::Copied(_)) => "it was copied or moved",
            _ if self.is_restored() => "it was restored",
            _ => "it has never written to this backup",
        };
        let mut refusal = format!(
            "{cause}, and {}. If this store is production, run `{}`, and start it again. For a drill, add --no-backup",
            self.settings.owner_text(&listing.catalog),
            self.settings.hand_over_command(None)
        );
        if self.do_members_know_store(listing, &refusal).await {
            return Ok(());
        }

        // A member has not applied its whole log yet.
        if let Node::Single(_) = self.node
            && let Some(end) = listing.end.filter(|end| end.revision > revision)
        {
            self.node.raise_at_next_start()?;
            refusal += &format!(
                ". The directory is an old copy: it ends at revision {revision}, and the backup at {end}. \
                 Its next start raises the revision; `sternpost backup restore` has the later writes"
            );
        }
        Err(StartError::Refused(refusal))
    }

    /// Waits until other members say so, or until a quorum has turned out to be as new to the prefix as this member.
    async fn do_members_know_store(&self, listing: &Listing, refusal: &str) -> bool {
        // The members of a restored cluster are all new, so none waits, unless the owner may be that very cluster.
        let may_be_late = !self.is_restored() || !listing.namesakes.is_empty();
        let waits = may_be_late && self.node.table().members.len() > 1;
        if waits {
            warn!("this member does not start unless another one knows the backup: {refusal}");
        }

        let mut quorum_since = None;
        loop {
            let peers = self.node.exchange_backup_reports().await;
            if peers.has_quorum {
                quorum_since.get_or_insert_with(Instant::now);
            }
            if peers.is_store_known || !waits || quorum_since.is_some_and(|since| since.elapsed() > LATE_MEMBERS_WAIT) {
                return peers.is_store_known;
            }
            sleep(TICK).await;
        }
    }

    /// Raises the revision if the backup is ahead of the store. A member must have caught up.
    pub async fn of_revisions(self) -> Result<(), StartError> {
        let keyspace = self.node.keyspace();
        let later_listing;
        let listing = match &self.first_listing {
            Some(Ok(listing)) => listing,
            Some(Err(_)) => return self.serve_unchecked().await,
            None => match self.list_if_ahead().await {
                Some(listing) => {
                    later_listing = listing;
                    &later_listing
                }
                None => return Ok(()),
            },
        };
        let Some(end) = listing.end else { return Ok(()) };

        // The leader of a running cluster may have uploaded since this member caught up.
        keyspace.replica().caught_up().await?;
        if keyspace.revision() < end.revision && !keyspace.replica().keeps_time() {
            sleep(LEADER_WAIT).await;
        }
        let revision = keyspace.revision();
        if revision >= end.revision {
            return Ok(());
        }

        warn!(
            %revision,
            backup = %end,
            "the data directory is an old copy or was rolled back; the later writes are only in the backup, \
             and their revisions are not used again"
        );
        if let Some(TimelineRecord::Writes { line, .. }) = &self.record
            && listing.catalog.end_of(line.id).is_some_and(|own_end| own_end.revision > revision)
        {
            self.keep(&TimelineRecord::Diverged(line.id));
        }
        self.node.raise_above(RecoveredState { revision: end.revision, time_ms: end.time_ms }).await
    }

    /// `None` if the backup has no later revision, or if there is no telling.
    async fn list_if_ahead(&self) -> Option<Listing> {
        let timeline = match self.record.as_ref()? {
            TimelineRecord::Writes { line, .. } | TimelineRecord::Copied(line) => line.id,
            TimelineRecord::Diverged(timeline) => *timeline,
            TimelineRecord::Left(_) | TimelineRecord::Restored(_) | TimelineRecord::Served { .. } => return None,
        };
        if self.node.exchange_backup_reports().await.has_writer {
            return None;
        }

        let revision = self.node.keyspace().revision();
        let listed = match self.within(RESTART_TIMEOUT, move |bucket| bucket.may_be_ahead_of(timeline, revision)).await
        {
            Ok(false) => return None,
            Ok(true) => self.within(FIRST_START_TIMEOUT, move |bucket| Listing::of(bucket, Some(timeline), None)).await,
            Err(error) => Err(error),
        };
        listed.inspect_err(|error| warn!(%error, "cannot compare the data directory with the backup")).ok()
    }

    /// Ends a first start that could not list the bucket.
    async fn serve_unchecked(&self) -> Result<(), StartError> {
        if let Some(TimelineRecord::Copied(_)) = self.record {
            warn!(
                "the data directory was copied or moved, and may be older than its backup, so the revision is raised"
            );
            let keyspace = self.node.keyspace();
            let state = RecoveredState { revision: keyspace.revision(), time_ms: keyspace.server().wall_ms() };
            self.node.raise_above(state).await?;
        }
        self.note_service();
        Ok(())
    }

    /// Keeps later starts of this directory from being refused.
    fn note_service(&self) {
        let revision = self.node.keyspace().revision();
        // The record of a store that has restored itself is what admits it.
        if let (StoreOrigin::Unknown, parent) = origin_by_record(self.record.as_ref(), self.settings, revision)
            && let Ok(directory) = FileId::of(&self.dir)
        {
            self.keep(&TimelineRecord::Served { parent, directory });
        }
    }

    /// A full disk must not stop the start.
    fn keep(&self, record: &TimelineRecord) {
        if let Err(error) = timeline_file::write(&self.dir, record) {
            warn!(%error, "cannot write the file backup-line; the next start may need `sternpost backup hand-over`");
        }
    }

    fn is_restored(&self) -> bool {
        matches!(self.record, Some(TimelineRecord::Restored(_)))
            || (self.record.is_none() && self.node.keyspace().server().awaits_raise())
    }

    async fn within<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&Bucket) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        let bucket = self.settings.bucket.clone();
        match timeout(limit, tokio::task::spawn_blocking(move || work(&bucket))).await {
            Ok(Ok(outcome)) => outcome,
            _ => Err(BackupError::Bucket(format!("{} has not answered within {limit:?}", self.settings.bucket))),
        }
    }
}

impl Listing {
    /// The store's uploads are those of the lineage of `timeline`. Blocks.
    fn of(bucket: &Bucket, timeline: Option<TimelineId>, cluster: Option<u64>) -> Result<Listing, BackupError> {
        let catalog = bucket.outline()?.without_empty_objects();
        let end = timeline.and_then(|timeline| catalog.end_of_lineage(timeline));

        // Credentials that may not read objects must not hide what the listing has shown.
        let is_namesake = |owner: &TimelineId| {
            let is_writer =
                |id| matches!(bucket.origin_of(*owner), Ok(Some((writer, _))) if writer == format!("{id:x}"));
            cluster.is_some_and(is_writer)
        };
        let namesakes = catalog.ownership.owners().filter(is_namesake).map(|owner| catalog.end_of(owner)).collect();
        Ok(Listing { catalog, end, namesakes })
    }
}
