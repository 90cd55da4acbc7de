//! Spaces the downloads of snapshots, which are costly for etcd.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::interruption::Interruption;
use crate::settings::ReplicaSettings;
use crate::source::{Download, Purpose, Source};
use crate::spool::NewSpool;

/// The pause after a download doubles within these bounds, until one has served its purpose.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// When the next download may begin.
#[derive(Debug)]
pub(crate) struct DownloadTurns {
    next: Instant,
    pause: Duration,
}

impl DownloadTurns {
    /// `has_copied` says that this start has applied a snapshot.
    pub(crate) fn new(has_copied: bool) -> DownloadTurns {
        let pause = if has_copied { PAUSE_MIN } else { Duration::ZERO };
        DownloadTurns { next: Instant::now() + pause, pause }
    }

    /// Begins a spool, and then fetches a snapshot of the keys.
    pub(crate) async fn download_with_spool(
        &mut self,
        settings: &ReplicaSettings,
        source: &Arc<Source>,
        dir: &Path,
    ) -> Result<(Download, NewSpool), Interruption> {
        sleep_until(self.next).await;
        let spool = NewSpool::begin(settings, source, dir).await?;
        Ok((self.download(source, dir, Purpose::Keys).await?, spool))
    }

    pub(crate) async fn download(
        &mut self,
        source: &Source,
        dir: &Path,
        purpose: Purpose,
    ) -> Result<Download, Interruption> {
        sleep_until(self.next).await;
        source.check_space(dir, purpose).await?;

        let begun = Instant::now();
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
        // This stands if the download is cut off.
        self.next = begun + self.pause;
        let download = source.download(dir, purpose).await;
        // So etcd spends at most half of its time on snapshots, however often its users change.
        self.next = Instant::now() + self.pause.max(begun.elapsed());
        download
    }

    /// Records that the last download has served its purpose.
    pub(crate) fn succeed(&mut self) {
        self.pause = Duration::ZERO;
    }

    /// True if a download has begun, and has not served its purpose.
    pub(crate) fn has_failed(&self) -> bool {
        !self.pause.is_zero()
    }
}
