//! The line on stderr that counts the imported rows.

use std::io::{IsTerminal, Write, stderr};

/// The rows between two updates of a terminal's line, and between two lines of a file.
const TERMINAL_ROWS: u64 = 1000;
const FILE_ROWS: u64 = 50_000;

pub(super) struct RowProgress {
    all: u64,
    is_terminal: bool,
}

impl RowProgress {
    pub(super) fn new(all: u64) -> RowProgress {
        RowProgress { all, is_terminal: stderr().is_terminal() }
    }

    pub(super) fn show(&self, done: u64) {
        let step = if self.is_terminal { TERMINAL_ROWS } else { FILE_ROWS };
        let end = if self.is_terminal { '\r' } else { '\n' };
        if done.is_multiple_of(step) {
            // A closed stderr must not stop an import.
            drop(write!(stderr(), "read {done} of {} rows{end}", self.all));
        }
    }
}

impl Drop for RowProgress {
    fn drop(&mut self) {
        if self.is_terminal {
            drop(write!(stderr(), "\x1b[K"));
        }
    }
}
