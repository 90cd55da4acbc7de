//! Follows one member of the source at a time, and goes on at the next after a failure.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::Revision;
use tokio::time::{sleep, sleep_until};
use tracing::{error, info, warn};

use crate::blocking;
use crate::feed::Feed;
use crate::interruption::Interruption;
use crate::replica::{EtcdReplica, Link};
use crate::source::{Download, Source};

/// The pause before the next attempt grows with the interruption, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The same for the pause after a download that has failed or not helped. A snapshot is costly for etcd.
const DOWNLOAD_PAUSE_MIN: Duration = Duration::from_secs(5);
const DOWNLOAD_PAUSE_MAX: Duration = Duration::from_secs(600);
/// A connection that has lasted so long was sound.
const SOUND_AFTER: Duration = Duration::from_secs(5);

/// Spaces the downloads of snapshots.
#[derive(Debug)]
pub(crate) struct DownloadTurns {
    next: Instant,
    pause: Duration,
}

impl DownloadTurns {
    pub(crate) async fn download(&mut self, replica: &EtcdReplica, source: &Source) -> Result<Download, Interruption> {
        sleep_until(self.next.into()).await;
        // This stands if the download is cut off.
        self.pause = (2 * self.pause).clamp(DOWNLOAD_PAUSE_MIN, DOWNLOAD_PAUSE_MAX);
        self.next = Instant::now() + self.pause;

        let begun = Instant::now();
        let download = source.download(&replica.dir).await?;
        // So etcd spends at most half of its time on snapshots, however often its users change.
        *self = DownloadTurns { next: Instant::now() + begun.elapsed(), pause: Duration::ZERO };
        Ok(download)
    }
}

impl EtcdReplica {
    /// Runs until the replica stops for good, or has fetched a snapshot. `has_copied` says that this start has applied one.
    pub(crate) async fn follow(self: Arc<Self>, has_copied: bool) {
        let pause = if has_copied { DOWNLOAD_PAUSE_MIN } else { Duration::ZERO };
        let mut downloads = DownloadTurns { next: Instant::now() + pause, pause };
        let mut pause = PAUSE_MIN;
        let mut failures = vec![String::new(); self.settings.urls.len()];

        for (index, url) in self.settings.urls.iter().enumerate().cycle() {
            let begun = Instant::now();
            let Err(interruption) = self.follow_member(url, &mut downloads).await else { return };
            if matches!(*self.link.borrow(), Link::Following(_)) {
                failures.iter_mut().for_each(String::clear);
                if begun.elapsed() > SOUND_AFTER {
                    pause = PAUSE_MIN;
                }
            }

            let line = interruption.at(url);
            if let Some(known) = failures.get_mut(index)
                && *known != line
                && self.keyspace.server().barrier().is_ok()
            {
                warn!("the replica does not follow etcd: {line}");
                known.clone_from(&line);
            }
            match interruption {
                Interruption::Diverged(_) => return self.stop(line).await,
                // Another URL, or this one later, may lead to the true source.
                Interruption::OtherCluster { .. } => drop(self.link.send_replace(Link::Stopped(line))),
                Interruption::Denied(_) => {
                    self.record_needs_logins(true).await;
                    self.record_interruption(line);
                }
                Interruption::Passing(_) | Interruption::CompactedPast => self.record_interruption(line),
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    /// Succeeds only with a snapshot for the next start.
    async fn follow_member(self: &Arc<Self>, url: &str, downloads: &mut DownloadTurns) -> Result<(), Interruption> {
        let source = Arc::new(Source::connect(&self.settings, url).await?);
        let own = self.file.lock().cluster_id;
        if source.cluster_id != own {
            return Err(Interruption::OtherCluster { found: source.cluster_id, own });
        }

        let revision = self.keyspace.revision();
        let of_source = source.revision().await?;
        if of_source < revision {
            return Err(Interruption::Diverged(format!("it has gone back from revision {revision} to {of_source}")));
        }
        let compacted = source.compacted_above(self.keyspace.status().compacted).await?;
        if compacted > Some(revision) {
            let line = Interruption::CompactedPast.at(url);
            warn!(%revision, "{line}");
            self.record_interruption(line);
            self.fetch_snapshot(&source, downloads).await?;
            self.link.send_replace(Link::HasSnapshot);
            return Ok(());
        }

        let feed = Feed::resume(self, &source, compacted.unwrap_or(Revision(0))).await?;
        // No change arrives before the users that guard it.
        let users = self.copy_users(&source, downloads, None).await?;
        let replica = Arc::clone(self);
        let has_certificate = self.settings.certificate.is_some();
        blocking(move || replica.change_file(|file| file.needs_certificates = has_certificate)).await?;

        info!(from = source.url, %revision, "following etcd");
        self.link.send_replace(Link::Following(Arc::clone(&source)));
        let Err(interruption): Result<Infallible, Interruption> = tokio::select! {
            ended = feed.run() => ended,
            ended = self.measure_lag(&source) => ended,
            ended = self.follow_compactions(&source) => ended,
            ended = self.follow_leases(&source) => ended,
            ended = self.follow_users(&source, downloads, users) => ended,
            never = self.compare_regularly(&source) => match never {},
        };
        Err(interruption)
    }

    fn record_interruption(&self, reason: String) {
        self.link.send_modify(|link| {
            let since = if let Link::Interrupted { since, .. } = link { *since } else { Instant::now() };
            *link = Link::Interrupted { since, reason };
        });
    }

    /// Closes the replica while it has no users, or opens it again.
    pub(crate) async fn record_needs_logins(self: &Arc<Self>, needs_logins: bool) {
        let replica = Arc::clone(self);
        if let Err(error) = blocking(move || replica.change_file(|file| file.needs_logins = needs_logins)).await {
            error!(%error, "a restart would forget whether etcd needs logins");
        }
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
