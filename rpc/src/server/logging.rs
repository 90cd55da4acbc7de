//! Where log lines go and how they look.

use std::sync::OnceLock;
use std::time::Instant;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, registry};

use super::line_queue::{LineQueue, PATIENCE};
use crate::flags::{LogFormat, LogSettings};

static STDERR: OnceLock<LineQueue> = OnceLock::new();
static STDOUT: OnceLock<LineQueue> = OnceLock::new();

fn stderr() -> &'static LineQueue {
    STDERR.get_or_init(|| LineQueue::start("stderr", std::io::stderr()))
}

fn stdout() -> &'static LineQueue {
    STDOUT.get_or_init(|| LineQueue::start("stdout", std::io::stdout()))
}

/// Prints a plain line on stderr: why the process does not start, or why it ends.
pub(crate) fn say(text: &str) {
    stderr().add(format!("{text}\n").as_bytes());
}

/// Writes the queued lines before the exit. Does not wait for a blocked output.
pub(crate) fn finish() {
    let end = Instant::now() + PATIENCE;
    [&STDERR, &STDOUT].into_iter().filter_map(OnceLock::get).for_each(|lines| lines.finish(end));
}

/// Starts logging for the whole process; the first call counts.
pub(crate) fn start(settings: &LogSettings) {
    let lines = fmt::layer().with_writer(writer(settings));
    let lines = match settings.format {
        LogFormat::Console => lines.with_ansi(false).with_target(false).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    // This fails only if the process already has a subscriber, which serves as well.
    let _ = registry().with(lines.with_filter(targets(settings.level))).try_init();
}

/// Libraries log only warnings and errors: h2 alone writes several lines per frame at DEBUG.
fn targets(level: LevelFilter) -> Targets {
    Targets::new().with_target("rpc", level).with_target("compaction", level).with_default(level.min(LevelFilter::WARN))
}

fn writer(settings: &LogSettings) -> BoxMakeWriter {
    match (settings.to_stderr, settings.to_stdout) {
        (true, true) => BoxMakeWriter::new(stderr.and(stdout)),
        (false, true) => BoxMakeWriter::new(stdout),
        _ => BoxMakeWriter::new(stderr),
    }
}
