//! The progress line of a long command, which appears on stderr if that is a terminal.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// Counts the keys or rows of one phase. The line disappears when it is dropped.
pub(super) struct ProgressLine(ProgressBar);

impl ProgressLine {
    pub(super) fn new(verb: &str, noun: &str) -> ProgressLine {
        ProgressLine(bar(&format!("{verb} {{pos}}{{msg}} {noun}")))
    }

    pub(super) fn show(&mut self, done: usize, all: Option<usize>) {
        if let Some(all) = all
            && self.0.length().is_none()
        {
            self.0.set_length(all as u64);
            self.0.set_message(format!(" of {all}"));
        }
        self.0.set_position(done as u64);
    }
}

/// Counts the bytes of a snapshot that is written, and then verified.
pub(super) struct SnapshotProgress(ProgressBar);

impl SnapshotProgress {
    pub(super) fn new() -> SnapshotProgress {
        SnapshotProgress(bar("wrote {bytes} of {total_bytes}{msg}"))
    }

    pub(super) fn add(&mut self, chunk_bytes: usize, remaining_bytes: u64) {
        self.0.inc(chunk_bytes as u64);
        self.0.set_length(self.0.position().saturating_add(remaining_bytes));
        if remaining_bytes == 0 {
            self.0.set_message("; verifying the file");
            self.0.force_draw();
        }
    }
}

fn bar(template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear)
}
