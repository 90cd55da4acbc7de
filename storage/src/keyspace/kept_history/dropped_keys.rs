//! Tells where a server's rule has dropped foreign values. Such a key leaves no version and no gap, so an answer about
//! the past would lack it in silence.
//!
//! The sweep records those keys. For the revisions that it has not visited yet, the first reader finds them.

use super::history_view::HistoryView;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::history::{DroppedKeys, Fate, is_missed};
use crate::model::permit::ReadPermit;
use crate::model::request::KeyRange;
use crate::model::types::Revision;

/// The keys that the rule with this id drops up to a revision.
#[derive(Debug, Default)]
pub(crate) struct FoundDrops {
    rule_id: u64,
    upto: Revision,
    keys: DroppedKeys,
}

impl HistoryView {
    /// Below this revision, a key of the range that is no Kubernetes object's may have existed although a read does not
    /// find it. Errors: those of `permit`.
    pub fn dropped_below(&self, range: &KeyRange, permit: &dyn ReadPermit) -> Result<Revision, Error> {
        let Some(kept) = self.sources.db.kept() else { return Ok(Revision(0)) };
        let Some(in_view) = self.rule.as_ref().filter(|in_view| in_view.cursor < in_view.drops_upto) else {
            return Ok(kept.dropped.last_in(range));
        };

        let rule = &*in_view.rule;
        let mut found = lock(&self.keyspace.inner.found_drops);
        if found.rule_id != rule.id() {
            *found = FoundDrops { rule_id: rule.id(), ..FoundDrops::default() };
        }
        if found.upto < in_view.drops_upto {
            found.keys.add_all(&kept.dropped);
            found.keys.expire(self.oldest_retained());
            let behind = found.upto.max(in_view.cursor).max(self.oldest_retained());
            self.each_change(behind, in_view.drops_upto, permit, |key, at| {
                if let Some(ended) = self.stored_value(key, at.before())?
                    && is_missed(rule, key, &ended)
                    && rule.fate(key, &ended, false) == Fate::Dropped
                {
                    found.keys.add(key, at.main);
                }
                Ok(())
            })?;
            found.upto = in_view.drops_upto;
        }
        Ok(found.keys.last_in(range))
    }
}
