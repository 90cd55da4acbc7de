//! What precedes a compaction that keeps history, so that no release without the `VersionRule` gives out what it drops.
//!
//! Usually that is the feature `version-rule`, once: such a release then refuses the directory. While it runs as a
//! member, it must be told each value that has to go. So only then the compaction reads its changes first, and logs a
//! `Forget` for those keys.

use bytes::Bytes;

use crate::db::Feature;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::leases::done;
use crate::keyspace::pending::Pending;
use crate::model::access::{Caller, Judged};
use crate::model::error::Error;
use crate::model::history::{Fate, GAPS_MAX};
use crate::model::key_cover::KeyCover;
use crate::model::permit::ReadPermit;
use crate::model::request::KeyRange;
use crate::model::types::Revision;
use crate::mvcc::apply::command::Command;

/// The ranges to forget before a compaction, each with its revision, in ascending order of those.
#[derive(Debug, Default)]
pub struct CompactionPrelude {
    forgets: Vec<(KeyRange, Revision)>,
    /// True if an older member runs, and no change below this compaction concerns a value that the rule knows or keeps.
    keeps_nothing: bool,
}

impl CompactionPrelude {
    /// The prelude of a compaction that no apiserver has announced. An older member would keep all its versions.
    pub(crate) fn of_automatic(self, upto: Revision) -> CompactionPrelude {
        if self.keeps_nothing { CompactionPrelude { forgets: vec![(KeyRange::all(), upto)], ..self } } else { self }
    }

    /// Logs the prelude and the compaction. Replies as `Keyspace::compact` does.
    pub(crate) async fn compact(
        self,
        keyspace: Keyspace,
        caller: Option<Caller>,
        upto: Revision,
    ) -> Result<Judged<Revision>, Error> {
        // A `Forget` compacts up to its revision, and a second compaction there is an error.
        let may_compact = self.forgets.last().is_some_and(|(_, last)| *last == upto);
        match self.then(keyspace.unowned(), caller, upto, Command::Compact(upto.0)).await {
            Err(Error::Compacted { compacted, .. }) if may_compact && compacted == upto.0 => {
                Ok(Ok(keyspace.revision()))
            }
            reply => Ok(reply?.map(|(current, _)| current)),
        }
    }

    /// Logs the prelude and then a command, once the watches that are up to date have all their events up to `upto`.
    pub(super) async fn then(
        self,
        keyspace: Keyspace,
        caller: Option<Caller>,
        upto: Revision,
        command: Command,
    ) -> Result<Judged<(Revision, bool)>, Error> {
        keyspace.inner.hub.wait_for(upto.min(keyspace.revision())).await;
        let send = |command| match &caller {
            Some(caller) => keyspace.server().on_behalf_of(caller.clone()).send(command, done),
            None => {
                let sent = keyspace.send(command, done);
                Pending::new(async move { sent.await.map(Ok) })
            }
        };

        // They are queued together, so that they share a frame.
        let forgets = self.forgets.into_iter().map(|(range, upto)| send(Command::Forget(range, upto.0)));
        for forget in Vec::from_iter(forgets) {
            if let Err(refusal) = forget.await? {
                return Ok(Err(refusal));
            }
        }
        send(command).await
    }
}

impl ServerHandle<'_> {
    /// Prepares a compaction at `upto` that keeps history. Blocks. Errors: `Io`, `Corrupt`; those of `permit`.
    pub fn prepare_compaction(self, upto: Revision, permit: &dyn ReadPermit) -> Result<CompactionPrelude, Error> {
        let shared = &self.0.inner.shared;
        let head = shared.published();
        let compacted = head.compacted;
        let keeps_history = head.retention.kept().is_some();
        let is_first = head.retention.version_rule().is_none();
        let rule = head.retention.next_rule().filter(|_| compacted < upto && upto <= head.revision);
        drop(head);
        let Some(rule) = rule else { return Ok(CompactionPrelude::default()) };
        if !shared.sequencer.has_member_before_rule() {
            // On a full disk the compaction must go on without the feature.
            if keeps_history {
                self.announce(Feature::VersionRule);
            }
            return Ok(CompactionPrelude::default());
        }

        let mut plaintext = KeyCover::<GAPS_MAX>::default();
        let view = self.uneven_history();
        let mut has_history = view.oldest_retained() < compacted;
        // The older release has kept some Secrets that the rule does not.
        let behind = if is_first { view.oldest_retained() } else { compacted };
        view.each_change(behind, upto, permit, |key, at| {
            let [ended, next] = [view.stored_value(key, at.before())?, view.stored_value(key, at)?];
            let is_wanted = |value: &Bytes| !rule.is_foreign(value) || rule.fate(key, value, false) != Fate::Dropped;
            has_history |= ended.iter().chain(&next).any(is_wanted);

            let is_encrypted_later = next.is_some_and(|next| rule.is_encrypted(&next));
            let must_go = |value: Bytes| rule.fate(key, &value, is_encrypted_later) == Fate::KeptWithoutValue;
            if ended.is_some_and(must_go) && at.main > view.oldest_retained_of(key) {
                plaintext.add(key, at.main);
            }
            Ok(())
        })?;

        let mut forgets = Vec::from_iter(plaintext.ranges());
        forgets.sort_by_key(|(_, revision)| *revision);
        Ok(CompactionPrelude { forgets, keeps_nothing: !has_history })
    }
}
