//! The progress line of a long command, on stderr.

use std::io::{IsTerminal, Write, stderr};

/// The items between two updates of a terminal's line, and between two lines of a file.
const TERMINAL_ITEMS: usize = 500;
const FILE_ITEMS: usize = 10_000;

/// Counts the keys or rows of one phase.
pub(super) struct ProgressLine {
    verb: &'static str,
    noun: &'static str,
    is_terminal: bool,
    shown: usize,
}

impl ProgressLine {
    pub(super) fn new(verb: &'static str, noun: &'static str) -> ProgressLine {
        ProgressLine { verb, noun, is_terminal: stderr().is_terminal(), shown: 0 }
    }

    pub(super) fn show(&mut self, done: usize, all: Option<usize>) {
        let (interval, end) = if self.is_terminal { (TERMINAL_ITEMS, '\r') } else { (FILE_ITEMS, '\n') };
        // A file gets a hundred lines at most.
        let interval = if self.is_terminal { interval } else { interval.max(all.unwrap_or_default() / 100) };
        if done >= self.shown + interval {
            self.shown = done;
            let of = all.map(|all| format!(" of {all}")).unwrap_or_default();
            // A closed stderr must not stop the command.
            drop(write!(stderr(), "{} {done}{of} {}{end}", self.verb, self.noun));
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_terminal && self.shown > 0 {
            drop(write!(stderr(), "\x1b[K"));
        }
    }
}

/// Counts the bytes of a snapshot that is written, and then verified.
pub(super) struct SnapshotProgress {
    line: ProgressLine,
    written_bytes: u64,
}

impl SnapshotProgress {
    pub(super) fn new() -> SnapshotProgress {
        SnapshotProgress { line: ProgressLine::new("wrote", "KiB"), written_bytes: 0 }
    }

    pub(super) fn add(&mut self, chunk_bytes: usize, remaining_bytes: u64) {
        let kib = |bytes: u64| usize::try_from(bytes >> 10).unwrap_or(usize::MAX);
        self.written_bytes += chunk_bytes as u64;
        self.line.show(kib(self.written_bytes), Some(kib(self.written_bytes.saturating_add(remaining_bytes))));

        if remaining_bytes == 0 && self.line.shown > 0 {
            // This clears a terminal's line, and the hash that may follow is too short to show another.
            *self = SnapshotProgress::new();
            drop(writeln!(stderr(), "verifying the file"));
        }
    }
}
