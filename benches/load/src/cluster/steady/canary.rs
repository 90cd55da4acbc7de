//! Tells a stall of the machine's own disk from one of a server: it would be the slowest write of whichever server ran then.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::Failure;

const PROBE_GAP: Duration = Duration::from_millis(100);

/// A thread that overwrites one block of a file, and times each fsync. It ends when this is dropped.
pub(super) struct DiskCanary {
    stop: Sender<()>,
    thread: JoinHandle<io::Result<Duration>>,
}

impl DiskCanary {
    /// `directory` must lie outside the servers' loop device, whose journal and bytes are theirs alone.
    pub(super) fn start(directory: &Path) -> Result<DiskCanary, Failure> {
        let file = File::create(directory.join("canary"))?;
        // Only the first write allocates a block, and so waits for the journal.
        overwrite(&file)?;

        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("canary".to_owned()).spawn(move || probe(&file, &stopped))?;
        Ok(DiskCanary { stop, thread })
    }

    /// Ends the thread, and returns its slowest fsync.
    pub(super) async fn finish(self) -> Result<Duration, Failure> {
        drop(self.stop);
        let joined = tokio::task::spawn_blocking(move || self.thread.join()).await?;
        Ok(joined.map_err(|_| "the disk's canary has panicked")??)
    }
}

fn probe(file: &File, stopped: &Receiver<()>) -> io::Result<Duration> {
    let mut slowest = overwrite(file)?;
    while stopped.recv_timeout(PROBE_GAP) == Err(RecvTimeoutError::Timeout) {
        slowest = slowest.max(overwrite(file)?);
    }
    Ok(slowest)
}

fn overwrite(file: &File) -> io::Result<Duration> {
    let began = Instant::now();
    file.write_all_at(&[1; 4096], 0)?;
    file.sync_data()?;
    Ok(began.elapsed())
}
