//! Where log lines go and how they look.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use objects::{escaped_json_text, escaped_line, escaped_text};
use rpc_net::audit::Audit;
use rustix::fs::OFlags;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, registry};

use super::json_lines::{self, JsonLines};
use super::line_queue::{DRAIN_TIMEOUT, LineQueue};
use crate::flags::{LogFormat, LogSettings};

static STDERR: OnceLock<LineQueue> = OnceLock::new();
/// The outputs of the log but stderr.
static OTHERS: OnceLock<Vec<LineQueue>> = OnceLock::new();
static AUDIT: OnceLock<Arc<Audit>> = OnceLock::new();
static IS_JSON: AtomicBool = AtomicBool::new(false);
static LEAVES_STDERR_OUT: AtomicBool = AtomicBool::new(false);

fn stderr() -> &'static LineQueue {
    STDERR.get_or_init(|| LineQueue::start("stderr", io::stderr()))
}

fn others() -> &'static [LineQueue] {
    OTHERS.get().map_or(&[], Vec::as_slice)
}

/// Sets the format of `say`. It is known before the other flags are accepted.
pub(crate) fn set_format(format: LogFormat) {
    IS_JSON.store(format == LogFormat::Json, Ordering::Relaxed);
}

/// Prints on stderr why the process does not start, or why it ends. In JSON, that is a `fatal` line on every output.
pub(crate) fn say(text: &str) {
    if IS_JSON.load(Ordering::Relaxed) {
        let line = escaped_json_text(&json_lines::fatal(text)) + "\n";
        [stderr()].into_iter().chain(others()).for_each(|queue| queue.add(line.as_bytes()));
    } else {
        stderr().add(format!("{}\n", escaped_text(text)).as_bytes());
    }
}

/// Like `say`, and also logs a plain line if the log does not go to stderr.
pub(crate) fn say_and_log(text: &str) {
    say(text);
    if LEAVES_STDERR_OUT.load(Ordering::Relaxed) && !IS_JSON.load(Ordering::Relaxed) {
        tracing::error!("{text}");
    }
}

/// Lets `finish` wait for the audit log too.
pub(super) fn flush_at_exit(audit: &Arc<Audit>) {
    AUDIT.get_or_init(|| Arc::clone(audit));
}

/// Writes the queued lines before the exit. Does not wait for a blocked output.
pub(crate) fn finish() {
    let end = Instant::now() + DRAIN_TIMEOUT;
    STDERR.get().into_iter().chain(others()).for_each(|lines| lines.finish(end));
    if let Some(audit) = AUDIT.get() {
        audit.flush(end);
    }
}

/// Starts logging for the whole process; the first call counts. Errors: a file cannot be opened.
pub(crate) fn start(settings: &LogSettings) -> Result<(), String> {
    let mut queues = settings.files.iter().map(|path| file_queue(path)).collect::<Result<Vec<_>, _>>()?;
    queues.extend(settings.to_stdout.then(|| LineQueue::start("stdout", io::stdout())));
    OTHERS.get_or_init(|| queues);
    let to_stderr = settings.to_stderr;
    LEAVES_STDERR_OUT.store(!to_stderr, Ordering::Relaxed);
    let escape: fn(&str) -> String = match settings.format {
        LogFormat::Console => |line| escaped_line(line),
        LogFormat::Json => escaped_json_text,
    };
    let lines = fmt::layer().with_writer(move || AllOutputs { to_stderr, escape });
    let lines = match settings.format {
        LogFormat::Console => lines.with_ansi(false).with_target(false).boxed(),
        LogFormat::Json => lines.event_format(JsonLines).boxed(),
    };
    // This fails only if the process already has a subscriber, which serves as well.
    let _ = registry().with(lines.with_filter(targets(settings.level))).try_init();
    Ok(())
}

/// Libraries log only warnings and errors: h2 alone writes several lines per frame at DEBUG.
fn targets(level: LevelFilter) -> Targets {
    Targets::new()
        .with_target("server", level)
        .with_target("tools", level)
        .with_target("rpc", level)
        .with_target("compaction", level)
        .with_target("cluster", level.min(LevelFilter::INFO))
        .with_default(level.min(LevelFilter::WARN))
}

fn file_queue(path: &Path) -> Result<LineQueue, String> {
    // Opening a named pipe without a reader would block.
    let file = File::options().append(true).create(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path);
    let file = file.map_err(|error| {
        format!(
            "--log-outputs: cannot write to {}: {error}; name a file in a writable directory, or stderr",
            path.display()
        )
    })?;
    Ok(LineQueue::start(&path.display().to_string(), file))
}

/// Adds each line to the queues of all outputs.
struct AllOutputs {
    to_stderr: bool,
    /// Lines quote what users have sent, which must neither steer a terminal nor begin another line.
    escape: fn(&str) -> String,
}

impl Write for AllOutputs {
    /// The subscriber writes each event with one call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = (self.escape)(String::from_utf8_lossy(event).trim_end_matches('\n')) + "\n";
        self.to_stderr.then(stderr).into_iter().chain(others()).for_each(|queue| queue.add(line.as_bytes()));
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
