//! Keeps the early losses of kept history until a server logs them: the store itself never logs.

use crate::model::history::HistoryLoss;

/// A keyspace whose losses nobody takes keeps only so many of the newest.
const LOSSES_MAX: usize = 256;

/// The losses that nobody has taken yet, oldest first.
#[derive(Debug, Default)]
pub(crate) struct KeptHistoryLosses(Vec<HistoryLoss>);

impl KeptHistoryLosses {
    /// Joins the loss with an earlier one of the same kind.
    pub(crate) fn add(&mut self, mut loss: HistoryLoss) {
        let is_alike = |old: &mut HistoryLoss| {
            old.range == loss.range && old.has_deletions == loss.has_deletions && old.cause == loss.cause
        };
        let earlier: u64 = self.0.extract_if(.., is_alike).map(|old| old.bytes).sum();
        loss.bytes += earlier;

        if self.0.len() >= LOSSES_MAX {
            self.0.remove(0);
        }
        self.0.push(loss);
    }

    pub(crate) fn take(&mut self) -> Vec<HistoryLoss> {
        std::mem::take(&mut self.0)
    }
}
