//! Collects all that is wrong with the flags, so that one run names it all.

use tools_cli::Stop;

/// The faults that were found so far, in that order. After a fault, the reading goes on with a substitute value.
#[derive(Debug, Default)]
pub(super) struct Obstacles(Vec<Stop>);

impl Obstacles {
    pub(super) fn add(&mut self, stop: Stop) {
        if self.lines().all(|known| known != line(&stop)) {
            self.0.push(stop);
        }
    }

    pub(super) fn refuse(&mut self, why: impl std::fmt::Display) {
        self.add(Stop::refused(why));
    }

    /// The value, or `None` after noting the error.
    pub(super) fn record<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|why| self.refuse(why)).ok()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One line for each fault.
    pub(super) fn lines(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(line)
    }

    /// All faults in one line; `None` if there is none.
    pub(super) fn joined(&self) -> Option<String> {
        (!self.is_empty()).then(|| self.lines().collect::<Vec<_>>().join("; "))
    }

    /// The first argument that is not understood. It decides the exit code, and the other faults may follow from it.
    pub(super) fn into_usage_error(self) -> Option<Stop> {
        self.0.into_iter().find(|stop| matches!(stop, Stop::Usage(_)))
    }

    /// Why a server does not start; `None` if it does.
    pub(super) fn into_stop(self) -> Option<Stop> {
        let all = self.joined()?;
        Some(self.into_usage_error().unwrap_or_else(|| Stop::refused(all)))
    }
}

/// The reason alone, without the program's name and clap's usage text.
fn line(stop: &Stop) -> &str {
    let text = match stop {
        Stop::Usage(text) => text.lines().next().unwrap_or_default(),
        Stop::Print(text) | Stop::Refused(text) => text,
    };
    text.trim_start_matches("sternpost: ").trim_start_matches("error: ")
}
