//! Passes the log lines of raft-rs to `tracing`.

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record};

struct ToTracing;

impl Drain for ToTracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), Never> {
        match record.level() {
            Level::Critical | Level::Error | Level::Warning => tracing::warn!("raft: {}", record.msg()),
            Level::Info => tracing::debug!("raft: {}", record.msg()),
            // These levels are dropped, because they print whole messages, including stored values.
            Level::Debug | Level::Trace => {}
        }
        Ok(())
    }
}

pub(crate) fn logger() -> Logger {
    Logger::root(ToTracing, slog::o!())
}
