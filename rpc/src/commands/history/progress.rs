//! The progress line of a long undo, on stderr.

use std::io::{IsTerminal, Write, stderr};

/// The keys between two updates of a terminal's line, and between two lines of a file.
const TERMINAL_KEYS: usize = 500;
const FILE_KEYS: usize = 10_000;

/// Counts the keys of one phase.
pub(super) struct ProgressLine {
    verb: &'static str,
    is_terminal: bool,
    shown: usize,
}

impl ProgressLine {
    pub(super) fn new(verb: &'static str) -> ProgressLine {
        ProgressLine { verb, is_terminal: stderr().is_terminal(), shown: 0 }
    }

    pub(super) fn show(&mut self, done: usize, all: Option<usize>) {
        let (step, end) = if self.is_terminal { (TERMINAL_KEYS, '\r') } else { (FILE_KEYS, '\n') };
        if done >= self.shown + step {
            self.shown = done;
            let of = all.map(|all| format!(" of {all}")).unwrap_or_default();
            // A closed stderr must not stop an undo.
            drop(write!(stderr(), "{} {done}{of} keys{end}", self.verb));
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
