//! Follows one member of the source at a time, and goes on at the next after a failure.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::{AlarmKind, Error, Revision};
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::blocking;
use crate::downloads::DownloadTurns;
use crate::feed::Feed;
use crate::interruption::Interruption;
use crate::replica::{EtcdReplica, Link};
use crate::replica_file::ReplicaFile;
use crate::source::Source;

/// The pause before the next attempt doubles within these bounds.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(50);
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The upper bound while the replica is stuck. For each new watch, etcd reads all that the replica lacks.
const STUCK_PAUSE_MAX: Duration = Duration::from_secs(300);

impl EtcdReplica {
    /// Runs until the replica stops for good, or has fetched a snapshot. `has_copied` says that this start has applied one.
    pub(crate) async fn follow(self: Arc<Self>, has_copied: bool) {
        let mut downloads = DownloadTurns::new(has_copied);
        let mut pause = PAUSE_MIN;
        // A member that is down must not shorten the pauses at the others.
        let mut stuck_pause = PAUSE_MIN;
        let mut failures = vec![String::new(); self.settings.urls.len()];
        let mut final_at = None;

        for (index, url) in self.settings.urls.iter().enumerate().cycle() {
            let begun = Instant::now();
            let Err(interruption) = self.follow_member(url, &mut downloads).await else { return };
            if interruption == Interruption::Ending || self.keyspace.server().barrier().is_err() {
                return;
            }
            let has_caught_up = self.lag.lock().asked > begun;
            if has_caught_up {
                failures.iter_mut().for_each(String::clear);
                pause = PAUSE_MIN;
                stuck_pause = PAUSE_MIN;
                final_at = None;
            }

            let line = interruption.at(url);
            if let Some(known) = failures.get_mut(index)
                && *known != line
            {
                warn!("the replica does not follow etcd: {line}");
                known.clone_from(&line);
            }
            let revision = self.keyspace.revision();
            match interruption {
                // One member may be wrong, or may have compacted during the check. So a second connection must agree.
                Interruption::Final(_) if final_at.replace(revision) == Some(revision) => return self.stop(line).await,
                // Another URL, or this one later, may lead to the true source.
                Interruption::OtherCluster { .. } => drop(self.link.send_replace(Link::Stopped(line))),
                Interruption::Denied(_) => {
                    self.record_interruption(line);
                    self.require_logins().await;
                }
                _ => self.record_interruption(line),
            }

            let (pause, pause_max) = match interruption {
                Interruption::Stuck(_) => (&mut stuck_pause, STUCK_PAUSE_MAX),
                _ => (&mut pause, PAUSE_MAX),
            };
            sleep(*pause).await;
            *pause = pause_max.min(*pause * 2);
        }
    }

    /// Succeeds only with a snapshot for the next start.
    async fn follow_member(self: &Arc<Self>, url: &str, downloads: &mut DownloadTurns) -> Result<(), Interruption> {
        let cluster_id = self.file.lock().cluster_id;
        let source = Source::connect_to_cluster(&self.settings, url, cluster_id).await?;

        let Err(interruption) = self.follow_watch(&source, downloads).await;
        if !matches!(interruption, Interruption::NeedsSnapshot(_)) {
            return Err(interruption);
        }
        // A copy ignores the quota, so a full replica would need one after another.
        if interruption == Interruption::FAR_BEHIND && self.is_full() {
            self.check_same_life(&source).await?;
            self.copy_users(&source, downloads, None).await?;
            self.repeat_compaction(&source).await?;
            return Err(Error::NoSpace.into());
        }
        let line = interruption.at(url);
        warn!(revision = %self.keyspace.revision(), "{line}");
        self.record_interruption(line);
        self.fetch_snapshot(&source, downloads).await?;
        self.link.send_replace(Link::HasSnapshot);
        Ok(())
    }

    /// Fails if the source was restored since the replica last followed or copied it.
    pub(crate) async fn check_same_life(&self, source: &Source) -> Result<(), Interruption> {
        let earlier_lead = self.file.lock().revision_lead;
        source.check_same_life(earlier_lead).await
    }

    fn is_full(&self) -> bool {
        self.keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace)
    }

    async fn follow_watch(
        self: &Arc<Self>,
        source: &Arc<Source>,
        downloads: &mut DownloadTurns,
    ) -> Result<Infallible, Interruption> {
        let revision = self.keyspace.revision();
        let of_source = source.revision().await?;
        if of_source < revision {
            return Err(Interruption::diverged(format!("it has gone back from revision {revision} to {of_source}")));
        }
        let compacted = source.compacted_above(self.keyspace.status().compacted).await?;
        if compacted > Some(revision) {
            return Err(Interruption::COMPACTED_PAST);
        }

        let feed = Feed::resume(self, source, compacted.unwrap_or(Revision(0))).await?;
        // No change arrives before the users that guard it. A full replica needs the compaction before the feed fails.
        let users = self.copy_users(source, downloads, None).await?;
        if self.is_full() {
            self.repeat_compaction(source).await?;
        }
        let revision_lead = source.revision_lead().await?;
        let replica = Arc::clone(self);
        let has_certificate = self.settings.certificate.is_some();
        let remember = move |file: &mut ReplicaFile| {
            file.needs_certificates = has_certificate;
            file.revision_lead = revision_lead;
        };
        blocking(move || replica.change_file(remember)).await?;

        self.missed_upto.get_or_init(|| of_source);
        info!(from = source.url, %revision, "following etcd");
        self.link.send_replace(Link::Following(Arc::clone(source)));
        tokio::select! {
            ended = feed.run() => ended,
            ended = self.measure_lag(source) => ended,
            ended = self.follow_compactions(source) => ended,
            ended = self.follow_leases(source) => ended,
            ended = self.follow_users(source, downloads, users) => ended,
        }
    }

    fn record_interruption(&self, reason: String) {
        self.link.send_modify(|link| {
            let since = if let Link::Interrupted { since, .. } = link { *since } else { Instant::now() };
            *link = Link::Interrupted { since, reason };
        });
    }

    /// Ends the following, also for later starts: once etcd has passed the replica's revision, it may look sound again.
    async fn stop(self: Arc<Self>, reason: String) {
        error!("the replica stops following, and keeps all of its data; `sternpost status` has the next steps");
        self.link.send_replace(Link::Stopped(reason.clone()));
        if let Err(error) = blocking(move || self.change_file(|file| file.stopped = Some(reason))).await {
            error!(%error, "a restart would try to follow again");
        }
    }
}
