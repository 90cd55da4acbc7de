//! Queues log lines for one output, which may be slow or blocked.
//!
//! A write to an unread pipe never returns. A separate thread writes the lines, so that a request never waits for the output. A full queue
//! drops its oldest lines, because the newest describe the current state.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rpc_state::metrics::LOG_LINES_LOST;
use tracing::warn;

/// The queue's limit in bytes; beyond it the older half is dropped.
const WAITING_MAX: usize = 1 << 20;
/// The buffer capacity kept between writes, in bytes.
const KEPT_MAX: usize = 64 << 10;
/// How long the exit waits for unwritten lines. It does not wait for an output that has already been blocked this long.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before retrying a write to a full non-blocking output.
const PAUSE: Duration = Duration::from_millis(5);

/// The lines of one output; clones share them.
#[derive(Clone, Debug)]
pub(super) struct LineQueue {
    queue: Arc<Queue>,
    /// False if the thread could not be started: callers then write to stderr themselves, and may block.
    has_thread: bool,
}

#[derive(Debug)]
struct Queue {
    /// The output's name in the log.
    name: String,
    waiting: Mutex<Waiting>,
    /// Something was added, or written.
    changed: Condvar,
}

#[derive(Debug)]
struct Waiting {
    text: Vec<u8>,
    /// True while the thread writes lines taken from `text`.
    writing: bool,
    /// When the output last accepted lines, or was idle.
    taken_at: Instant,
    /// Lines lost since the last notice.
    unreported: u64,
}

impl LineQueue {
    /// Writes to `output` from now on.
    pub(super) fn start(name: &str, output: impl Write + Send + 'static) -> LineQueue {
        let waiting = Waiting { text: Vec::new(), writing: false, taken_at: Instant::now(), unreported: 0 };
        let queue = Arc::new(Queue { name: name.to_owned(), waiting: Mutex::new(waiting), changed: Condvar::new() });
        let writer = Arc::clone(&queue);
        // It ends with the process.
        let thread = thread::Builder::new().name("log".to_owned()).spawn(move || writer.write_on(output));
        LineQueue { queue, has_thread: thread.is_ok() }
    }

    /// Adds whole lines. Never waits for the output.
    pub(super) fn add(&self, lines: &[u8]) {
        if self.has_thread {
            self.queue.add(lines);
        } else {
            let _ = io::stderr().write_all(lines);
        }
    }

    /// Waits until all lines are written, `end` has come, or the output counts as blocked.
    pub(super) fn finish(&self, end: Instant) {
        self.queue.finish(end);
    }
}

impl Queue {
    fn add(&self, lines: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.is_done() {
            waiting.taken_at = Instant::now();
        }
        waiting.text.extend_from_slice(lines);
        if waiting.text.len() > WAITING_MAX {
            waiting.lose_older_half();
        }
        self.changed.notify_all();
    }

    fn finish(&self, end: Instant) {
        let mut waiting = self.waiting.lock();
        while !waiting.is_done() {
            let left = end.min(waiting.taken_at + DRAIN_TIMEOUT).saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            self.changed.wait_for(&mut waiting, left);
        }
    }

    fn write_on(&self, mut output: impl Write) {
        let mut text = Vec::new();
        let mut lost = 0;
        loop {
            self.take(&mut text, lost);
            lost = write(&mut output, &text);
        }
    }

    /// Counts the `lost` lines of the previous batch, then waits for new lines and takes them all.
    fn take(&self, text: &mut Vec<u8>, lost: u64) {
        let mut waiting = self.waiting.lock();
        waiting.lose(lost);
        if lost == 0 && waiting.unreported > 0 && waiting.text.is_empty() {
            // The output works again and has caught up.
            let lines = std::mem::take(&mut waiting.unreported);
            drop(waiting);
            warn!(output = self.name.as_str(), lines, "lines of the log were lost, as nobody took them");
            waiting = self.waiting.lock();
        }
        text.clear();
        text.shrink_to(KEPT_MAX);
        waiting.writing = false;
        waiting.taken_at = Instant::now();
        self.changed.notify_all();
        while waiting.text.is_empty() {
            self.changed.wait(&mut waiting);
        }
        waiting.writing = true;
        std::mem::swap(text, &mut waiting.text);
    }
}

impl Waiting {
    fn is_done(&self) -> bool {
        self.text.is_empty() && !self.writing
    }

    fn lose(&mut self, lines: u64) {
        self.unreported += lines;
        LOG_LINES_LOST.fetch_add(lines, Ordering::Relaxed);
    }

    fn lose_older_half(&mut self) {
        let half = self.text.len() / 2;
        let rest = self.text.iter().skip(half).position(|byte| *byte == b'\n').map(|end| half + end + 1);
        let lost = self.text.drain(..rest.unwrap_or(self.text.len())).filter(|byte| *byte == b'\n').count();
        self.lose(lost as u64);
    }
}

/// Writes text, however long that takes; returns how many of its lines the output did not take.
fn write(output: &mut impl Write, mut text: &[u8]) -> u64 {
    while !text.is_empty() {
        match output.write(text) {
            Ok(written) if written > 0 => text = text.get(written..).unwrap_or_default(),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(PAUSE),
            _ => return text.iter().filter(|byte| **byte == b'\n').count() as u64,
        }
    }
    // Lines in the output's own buffer already count as written.
    let _ = output.flush();
    0
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, PipeReader, Read};

    use super::*;

    /// Long enough for any machine.
    const LATE: Duration = Duration::from_secs(60);
    const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

    fn queue() -> (LineQueue, PipeReader) {
        let (reader, writer) = io::pipe().expect("a pipe");
        (LineQueue::start("a pipe", writer), reader)
    }

    fn add(queue: &LineQueue, numbers: std::ops::Range<u64>) {
        numbers.for_each(|number| queue.add(format!("{number:>99}\n").as_bytes()));
    }

    fn numbers(reader: impl Read) -> impl Iterator<Item = u64> {
        BufReader::new(reader).lines().map(|line| line.expect("a line").trim().parse().expect("a number"))
    }

    #[test]
    fn everything_is_written_before_the_end_if_somebody_reads() {
        let (queue, reader) = queue();
        let read = thread::spawn(move || numbers(reader).take(5000).collect::<Vec<_>>());
        add(&queue, 0..5000);
        queue.finish(Instant::now() + LATE);
        assert!(queue.queue.waiting.lock().is_done());
        assert_eq!(read.join().expect("no panic"), (0..5000).collect::<Vec<_>>());
    }

    #[test]
    fn nobody_waits_for_an_output_that_takes_nothing_and_the_newest_lines_are_kept() {
        const LINES: u64 = 40_000;
        let (queue, reader) = queue();
        add(&queue, 0..LINES);
        let (finished, has_finished) = std::sync::mpsc::channel();
        let finishing = queue.clone();
        thread::spawn(move || {
            finishing.finish(Instant::now() + NEVER);
            finished.send(())
        });
        has_finished.recv_timeout(LATE).expect("a blocked output is given up");
        let waiting = queue.queue.waiting.lock();
        assert!(waiting.text.len() <= WAITING_MAX && waiting.text.len() > WAITING_MAX / 4, "{}", waiting.text.len());
        let lost = waiting.unreported;
        drop(waiting);
        let found: Vec<u64> = numbers(reader).take(usize::try_from(LINES - lost).expect("few")).collect();
        assert!(lost > 0 && found.is_sorted() && found.last() == Some(&(LINES - 1)), "{lost} lost, {:?}", found.last());
        assert!(LOG_LINES_LOST.load(Ordering::Relaxed) >= lost);
    }

    #[test]
    fn lines_that_nobody_will_ever_read_are_counted() {
        let (queue, reader) = queue();
        drop(reader);
        add(&queue, 0..3);
        queue.finish(Instant::now() + LATE);
        let waiting = queue.queue.waiting.lock();
        assert_eq!((waiting.is_done(), waiting.unreported), (true, 3));
    }
}
