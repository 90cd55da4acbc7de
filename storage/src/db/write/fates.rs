//! Applies a server's `VersionRule` to the versions that a step of the sweep finds to have ended.
//!
//! The versions of a key arrive oldest first. So "no older version stays" is known when a version is decided, and an
//! encrypted version only has to look back. Until the sweep has come by, `keyspace/kept_history/unswept.rs` gives
//! readers the same result.

use bytes::Bytes;

use super::change_rows::{self, Page};
use super::encoded_value::EncodedValue;
use super::review::Review;
use crate::db::read::history_count::Replaced;
use crate::db::read::successions::{Succession, Visit};
use crate::db::schema::layout::VersionAt;
use crate::db::{IndexValue, Version};
use crate::model::error::Error;
use crate::model::history::{Fate, HistoryGap, SweepRule, is_missed};
use crate::model::request::{Key, KeyRange};
use crate::model::types::{Revision, RevisionPair};

impl Review<'_> {
    /// Decides about the versions that a change ends. Returns what is left of the previous one, unless it stays as it
    /// is. Errors: `Io`, `Corrupt`.
    pub(super) fn apply_rule(
        &mut self,
        sweep_rule: &SweepRule,
        visit: &Visit,
        ((_, change), previous): &Succession,
    ) -> Result<Option<Replaced>, Error> {
        let Visit { at, key, .. } = visit;
        let rule = &sweep_rule.rule;
        let may_drop = at.main <= sweep_rule.drops_upto;
        let previous = match previous {
            Some(previous) if at.main > self.oldest_by_key.of(key) => Some(previous.clone()),
            _ => self.stored_before(key, *at)?,
        };
        let Some((previous_at, previous)) = previous else {
            // A deletion goes with the last version that it could bring back.
            if visit.tombstone && may_drop {
                self.drop_before(visit);
                return Ok(Some(Replaced::Nothing));
            }
            return Ok(None);
        };
        // A watch from the compacted revision still delivers a put that its own revision has deleted.
        if previous_at.main >= self.upto {
            return Ok(None);
        }

        let mut left = None;
        let mut follows_encrypted = false;
        if let Version::Put { value: stored, .. } = &previous
            && !stored.is_not_kept()
        {
            let value = self.value(previous_at, stored)?;
            let fate = rule.fate(key, &value, false);
            if fate == Fate::Dropped && may_drop && is_missed(&**rule, key, &value) {
                self.step.dropped.add(key, at.main);
            }
            follows_encrypted = rule.is_encrypted(&value);
            match fate {
                Fate::Kept => {}
                Fate::Dropped if !may_drop => {}
                Fate::Dropped if self.stored_before(key, previous_at)?.is_none() => {
                    self.drop_before(visit);
                    self.recount_if_same_revision(previous_at, *at);
                    return Ok(Some(Replaced::Nothing));
                }
                Fate::Dropped | Fate::KeptWithoutValue => {
                    self.remove_value(sweep_rule, visit, previous_at)?;
                    self.recount_if_same_revision(previous_at, *at);
                    left = Some(if visit.tombstone { Replaced::Deleted(0) } else { Replaced::Value(0) });
                }
            }
        }

        // The versions before an encrypted one were decided when that one arrived.
        if !follows_encrypted
            && let Version::Put { value: stored, .. } = change
            && !stored.is_not_kept()
            && rule.is_encrypted(&self.value(*at, stored)?)
            && self.remove_plaintext(sweep_rule, visit, (previous_at, previous))?
        {
            left = Some(Replaced::Unknown);
        }
        Ok(left)
    }

    /// Asks the rule again about the versions before an encrypted one, back to the previous encrypted one. Returns true
    /// if any loses its value.
    fn remove_plaintext(&mut self, sweep_rule: &SweepRule, visit: &Visit, newest: VersionAt) -> Result<bool, Error> {
        let mut plaintext = Vec::new();
        let mut next = Some(newest);
        while let Some((at, version)) = next {
            if let Version::Put { value: stored, .. } = &version
                && self.has_value(at, stored)
            {
                match self.value(at, stored) {
                    Ok(value) if sweep_rule.rule.is_encrypted(&value) => break,
                    Ok(value) if sweep_rule.rule.fate(&visit.key, &value, true) != Fate::KeptWithoutValue => {}
                    Ok(_) | Err(Error::Corrupt { .. }) => plaintext.push(at),
                    Err(error) => return Err(error),
                }
            }
            next = self.stored_before(&visit.key, at)?;
        }

        let Some(oldest) = plaintext.last() else { return Ok(false) };
        self.recount_from(oldest.main);
        plaintext.into_iter().rev().try_for_each(|at| self.remove_value(sweep_rule, visit, at))?;
        Ok(true)
    }

    /// Plans that the put at `at`, which is older than `visit`, loses its value.
    fn remove_value(&mut self, sweep_rule: &SweepRule, visit: &Visit, at: RevisionPair) -> Result<(), Error> {
        let key = visit.key.as_slice();
        if sweep_rule.is_provisional {
            let begins = visit.at.main.max(at.main.next());
            self.step.gaps.push(HistoryGap::excluded(KeyRange::single(Key::copy_of(key)?), begins));
            self.recount_from(self.oldest_by_key.of_all_keys);
            return Ok(());
        }

        self.step.deltas.remove(&at);
        self.step.whole_values.remove(&at);
        self.step.without_value.insert(at, key.to_vec());

        // The version before it may be a delta from this value.
        if let Some((older, Version::Put { value: stored @ IndexValue::InChanges(_), .. })) =
            self.stored_before(key, at)?
            && self.has_value(older, &stored)
        {
            self.recount_from(older.main);
            self.step.deltas.remove(&older);
            if self.db.encoding_at(older)?.is_some_and(|encoding| encoding.next.is_some()) {
                let value = self.value(older, &stored)?;
                self.store_whole(key, older, &value);
            }
        }
        Ok(())
    }

    fn store_whole(&mut self, key: &[u8], at: RevisionPair, value: &Bytes) {
        let mut rows = Vec::new();
        let mut page = Page::EMPTY;
        match EncodedValue::compressed(value) {
            Some(encoded) => change_rows::push_encoded(at, key, &encoded, &mut page, &mut rows),
            None => change_rows::push_value(at, key, value, &mut page, &mut rows),
        };
        self.step.whole_values.insert(at, rows);
    }

    /// Plans to delete all versions of the key before this one, and this one too if it is a tombstone.
    fn drop_before(&mut self, visit: &Visit) {
        self.step.drops.insert(visit.key.clone(), visit.at);
    }

    /// The key's newest version before `at`, unless it is garbage already or this step drops it.
    fn stored_before(&self, key: &[u8], at: RevisionPair) -> Result<Option<VersionAt>, Error> {
        let dropped_at = self.step.drops.get(key);
        if at.main <= self.oldest_by_key.of(key) || dropped_at.is_some_and(|dropped_at| at <= *dropped_at) {
            return Ok(None);
        }
        let found = self.db.get(key, at.before())?;
        Ok(found.filter(|(at, version)| *version != Version::Tombstone || dropped_at != Some(at)))
    }

    fn has_value(&self, at: RevisionPair, stored: &IndexValue) -> bool {
        !stored.is_not_kept() && !self.step.without_value.contains_key(&at)
    }

    /// A put that its own revision deletes may have been counted by the previous step.
    fn recount_if_same_revision(&mut self, put: RevisionPair, deletion: RevisionPair) {
        if put.main == deletion.main {
            self.recount_from(Revision(put.main.0 - 1));
        }
    }

    fn recount_from(&mut self, revision: Revision) {
        self.step.recount_from = Some(self.step.recount_from.map_or(revision, |from| from.min(revision)));
    }
}
