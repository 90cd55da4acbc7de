//! Lets a command finish a step before a signal ends it.

use futures_util::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::CommandError;

/// The signals that no longer end the process.
pub(super) struct CaughtSignals(Vec<Signal>);

impl CaughtSignals {
    /// They stay caught until the process ends, so all later waiting must go through `unless_interrupted`.
    pub(super) fn catch() -> Result<CaughtSignals, CommandError> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let signals: Result<_, _> = kinds.into_iter().map(signal).collect();
        Ok(CaughtSignals(signals.map_err(|error| format!("cannot handle signals: {error}"))?))
    }

    /// `None` if a signal has cancelled the work.
    pub(super) async fn unless_interrupted<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            _ = select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))) => None,
        }
    }
}
