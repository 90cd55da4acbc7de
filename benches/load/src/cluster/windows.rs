//! The latencies of the writes that were planned between two instants, whatever their phases.

use std::time::Instant;

use crate::cluster::tally::WriteLatencies;

/// Windows that follow each other.
#[derive(Default)]
pub(super) struct LatencyWindows(Vec<Window>);

#[derive(Clone, Copy, Debug)]
pub(super) struct WindowId(usize);

struct Window {
    start: Instant,
    end: Option<Instant>,
    latencies: WriteLatencies,
}

impl LatencyWindows {
    pub(super) fn open(&mut self, start: Instant) -> WindowId {
        assert!(self.at(start).is_none(), "windows do not overlap");
        self.0.push(Window { start, end: None, latencies: WriteLatencies::default() });
        WindowId(self.0.len() - 1)
    }

    /// A write that was planned before `end` still counts when its answer comes later.
    pub(super) fn close(&mut self, id: WindowId, end: Instant) {
        self.0.get_mut(id.0).expect("no window is removed").end = Some(end);
    }

    pub(super) fn latencies(&self, id: WindowId) -> &WriteLatencies {
        &self.0.get(id.0).expect("no window is removed").latencies
    }

    /// Where a write with this planned time counts.
    pub(super) fn at(&mut self, planned: Instant) -> Option<&mut WriteLatencies> {
        let window = self.0.iter_mut().rfind(|window| window.start <= planned)?;
        if window.end.is_some_and(|end| end <= planned) {
            return None;
        }
        Some(&mut window.latencies)
    }
}
