//! Appends the audit log's lines on a thread of its own, so that no call waits for the file.

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use prometheus::IntCounter;
use rustix::fs::OFlags;
use tracing::{info, warn};

use super::line;

/// Lines that find so many bytes in the queue are dropped.
const QUEUE_BYTES_MAX: usize = 8 << 20;
/// The pause after a write. It gathers the lines of a busy server, which then wake no thread.
const GATHERING: Duration = Duration::from_millis(5);
/// The pause after a write that has failed.
const RETRY: Duration = Duration::from_millis(500);
/// The time that logrotate gets between its rename and its creation, which fails if the file exists.
const ROTATION: Duration = Duration::from_millis(100);
/// How long a drop waits for queued lines.
const CLOSING: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct AuditFile(Arc<Queue>);

#[derive(Debug)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
    dropped_total: IntCounter,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: String,
    /// The lines that were dropped behind those.
    dropped: u64,
    is_writing: bool,
    is_closed: bool,
}

impl AuditFile {
    pub(super) fn open(path: &Path, dropped_total: IntCounter) -> io::Result<AuditFile> {
        let inherited = standard_stream(path);
        let output = Output {
            is_inherited: inherited.is_some(),
            file: inherited.unwrap_or_else(|| open(path))?,
            path: path.to_owned(),
            unreported: 0,
            is_mid_line: ends_mid_line(path),
            is_failing: false,
        };
        let queue = Arc::new(Queue { waiting: Mutex::default(), changed: Condvar::new(), dropped_total });

        let writer = Arc::clone(&queue);
        thread::Builder::new().name("audit".to_owned()).spawn(move || writer.write_to(output))?;
        Ok(AuditFile(queue))
    }

    pub(super) fn add(&self, line: &str) {
        let mut waiting = self.0.waiting.lock();
        if waiting.lines.len() < QUEUE_BYTES_MAX {
            waiting.lines.push_str(line);
            self.0.changed.notify_all();
        } else {
            if waiting.dropped == 0 {
                warn!("the audit log cannot be written fast enough; its lines are dropped");
            }
            waiting.dropped += 1;
            self.0.dropped_total.inc();
        }
    }

    pub(super) fn flush(&self, deadline: Instant) {
        let is_busy = |waiting: &mut Waiting| waiting.is_writing || !waiting.lines.is_empty();
        self.0.changed.wait_while_until(&mut self.0.waiting.lock(), is_busy, deadline);
    }
}

impl Drop for AuditFile {
    fn drop(&mut self) {
        self.flush(Instant::now() + CLOSING);
        self.0.waiting.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Queue {
    fn write_to(&self, mut output: Output) {
        let mut waiting = self.waiting.lock();
        while !waiting.is_closed {
            if waiting.lines.is_empty() && output.unreported == 0 {
                self.changed.wait(&mut waiting);
                continue;
            }

            let Waiting { lines, dropped, .. } = std::mem::take(&mut *waiting);
            waiting.is_writing = true;
            MutexGuard::unlocked(&mut waiting, || self.dropped_total.inc_by(output.write(&lines, dropped)));
            waiting.is_writing = false;
            self.changed.notify_all();

            MutexGuard::unlocked(&mut waiting, || thread::sleep(if output.is_failing { RETRY } else { GATHERING }));
        }
    }
}

struct Output {
    path: PathBuf,
    file: File,
    /// True for stdout and stderr, which other writers may share.
    is_inherited: bool,
    /// The dropped lines that the file does not tell of yet.
    unreported: u64,
    /// True if the file ends with part of a line.
    is_mid_line: bool,
    is_failing: bool,
}

impl Output {
    /// Writes `lines`, behind which the queue has dropped some. Returns the number of those that the file has refused.
    fn write(&mut self, lines: &str, dropped: u64) -> u64 {
        let mut rest = lines.as_bytes();
        let written = self.follow_rotation().and_then(|()| self.report_dropped()).and_then(|()| self.append(&mut rest));
        let refused = memchr::memchr_iter(b'\n', rest).count() as u64;
        self.unreported += refused + dropped;
        let written = written.and_then(|()| self.report_dropped());

        let path = self.path.display();
        match (&written, self.is_failing) {
            (Err(error), false) => warn!(%path, %error, "the audit log cannot be written; its lines are dropped"),
            (Ok(()), true) => info!(%path, "the audit log is written again"),
            _ => {}
        }
        self.is_failing = written.is_err();
        refused
    }

    /// Opens the path again if the file was renamed or deleted.
    fn follow_rotation(&mut self) -> io::Result<()> {
        let identity = |metadata: Metadata| (metadata.dev(), metadata.ino());
        if !self.is_inherited && self.path.metadata().map(identity).ok() != Some(identity(self.file.metadata()?)) {
            thread::sleep(ROTATION);
            self.file = open(&self.path)?;
            self.is_mid_line = ends_mid_line(&self.path);
        }
        Ok(())
    }

    fn report_dropped(&mut self) -> io::Result<()> {
        if self.is_mid_line {
            self.file.write_all(b"\n")?;
            self.is_mid_line = false;
        }
        if self.unreported > 0 {
            self.append(&mut line::of_dropped(self.unreported).as_bytes())?;
            self.unreported = 0;
        }
        Ok(())
    }

    /// Leaves the bytes in `rest` that were not written.
    fn append(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        let all = *rest;
        let error = loop {
            match self.file.write(rest) {
                Ok(len) if len == rest.len() => {
                    *rest = &[];
                    return Ok(());
                }
                Ok(0) => break ErrorKind::WriteZero.into(),
                Ok(len) => *rest = rest.get(len..).unwrap_or_default(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => break error,
            }
        };

        // A full disk may have taken part of a line. A pipe, or a file that only allows appending, keeps that part.
        let part = all.iter().take(all.len() - rest.len()).rev().take_while(|byte| **byte != b'\n').count() as u64;
        if part > 0 {
            let cut = || self.file.metadata().and_then(|file| self.file.set_len(file.len().saturating_sub(part)));
            self.is_mid_line = self.is_inherited || cut().is_err();
        }
        Err(error)
    }
}

/// A crash can leave part of a line.
fn ends_mid_line(path: &Path) -> bool {
    let Some(file) = path.metadata().ok().filter(|file| file.is_file() && file.len() > 0) else { return false };
    let mut last = [0];
    File::open(path).and_then(|open| open.read_exact_at(&mut last, file.len() - 1)).is_ok() && last != *b"\n"
}

/// Duplicates the descriptor that the path names. Under systemd it is a socket, which cannot be opened by a path.
fn standard_stream(path: &Path) -> Option<io::Result<File>> {
    let duplicate = match path.to_str()? {
        "/dev/stdout" | "/dev/fd/1" => io::stdout().as_fd().try_clone_to_owned(),
        "/dev/stderr" | "/dev/fd/2" => io::stderr().as_fd().try_clone_to_owned(),
        _ => return None,
    };
    Some(duplicate.map(File::from))
}

fn open(path: &Path) -> io::Result<File> {
    // Opening a named pipe without a reader would block.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options().append(true).create(true).mode(0o600).custom_flags(flags).open(path)?;
    rustix::fs::fcntl_setfl(&file, OFlags::APPEND)?;
    Ok(file)
}
