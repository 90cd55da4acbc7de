//! Lets a command finish what it must before a signal ends it.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::CommandError;

/// The signals that no longer end the process.
pub(crate) struct CaughtSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl CaughtSignals {
    /// They stay caught until the process ends, so all later waiting must go through `unless_interrupted`.
    pub(crate) fn catch() -> Result<CaughtSignals, CommandError> {
        let catch = |kind: SignalKind| signal(kind).map_err(|error| format!("cannot handle signals: {error}"));

        // The work goes on after a hangup: nobody would read what is left to do.
        drop(catch(SignalKind::hangup())?);
        Ok(CaughtSignals { interrupt: catch(SignalKind::interrupt())?, terminate: catch(SignalKind::terminate())? })
    }

    /// `None` if a signal has cancelled the work.
    pub(crate) async fn unless_interrupted<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            _ = self.interrupt.recv() => None,
            _ = self.terminate.recv() => None,
        }
    }
}
