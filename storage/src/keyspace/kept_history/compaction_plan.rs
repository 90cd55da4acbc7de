//! Decides how much kept history outlives a compaction of a server.
//!
//! A compaction keeps history only if it is routine, or if the operator has asked for that. Routine are the compactions
//! of a Kubernetes store that nobody means as an erasure: the apiserver's own, and the server's automatic ones. Even
//! those keep no plaintext that `plaintext.rs` finds.
//!
//! The member that gets the request decides, and logs the outcome as `Forget` commands. So all members and every replay
//! drop the same, and `apply` needs no settings. Those commands precede or replace the `Compact`, so a crash never
//! leaves the compaction without them. Afterwards, each member looks for plaintext that only it has kept.

use bytes::Bytes;

use crate::engine::space::COMPACTOR_KEY;
use crate::keyspace::Keyspace;
use crate::keyspace::kept_history::history_view::HistoryView;
use crate::keyspace::leases::done;
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::model::access::{Caller, Judged};
use crate::model::clusters::SYSTEM_NAMESPACE;
use crate::model::error::Error;
use crate::model::history::{HistoryLoss, LossCause};
use crate::model::permit::ReadPermit;
use crate::model::request::{Key, KeyRange, RangeEnd};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::command::Command;

/// Other apiservers may announce this many compactions before the request of the first one arrives.
const ANNOUNCEMENTS_MAX: usize = 16;
/// The top-level folders in which a cluster is looked for.
const FOLDERS_MAX: usize = 1000;

/// What the compactions of a server keep, within the `HistoryPolicy`. A keyspace without a rule keeps all of that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionRule {
    /// True if every compaction keeps history, and not only a routine one.
    pub always_keeps_history: bool,
    /// True if Secrets that are not encrypted stay too.
    pub keeps_plaintext_secrets: bool,
}

/// Who asks for a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionCause {
    /// A client, with etcd's call.
    Client,
    /// The server, by its retention or for space.
    Automatic,
    /// A client that forgets these keys. It has not asked to lose the history of any other.
    Forget(KeyRange),
}

/// The commands of one compaction.
#[derive(Debug)]
pub struct CompactionPlan {
    revision: Revision,
    /// The folders with plaintext, each with the revision at which its kept history will begin, in ascending order.
    plaintext: Vec<(KeyRange, Revision)>,
    last_step: LastStep,
    /// What the server should log once the plan is carried out.
    losses: Vec<HistoryLoss>,
}

#[derive(Debug)]
enum LastStep {
    Compact,
    /// Compacts, and drops all kept history.
    Erase,
    /// Drops the history that an earlier compaction at this very revision has kept. The reply is `Compacted`, as etcd's.
    EraseAgain,
    Forget(KeyRange),
    /// The compaction has already happened.
    Nothing,
}

impl Keyspace {
    /// See `ServerHandle::plan_compaction`.
    pub(crate) fn plan_compaction(
        &self,
        revision: Revision,
        cause: CompactionCause,
        permit: &dyn ReadPermit,
    ) -> Result<CompactionPlan, Error> {
        let last_step = match &cause {
            CompactionCause::Forget(range) => LastStep::Forget(range.clone()),
            CompactionCause::Client | CompactionCause::Automatic => LastStep::Compact,
        };
        let mut plan = CompactionPlan { revision, plaintext: Vec::new(), last_step, losses: Vec::new() };

        let shared = &self.inner.shared;
        let head = shared.published();
        let compacted = head.compacted;
        // Other members may keep history even if this one does not.
        let may_keep = head.retention.kept().is_some() || shared.sequencer.is_shared();
        drop(head);
        let rule = *lock(&self.inner.compaction_rule);
        let Some(rule) = rule else { return Ok(plan) };
        if !may_keep || revision < compacted {
            return Ok(plan);
        }

        let view = self.server().uneven_history();
        let has_kept_history = view.oldest_retained() < compacted;
        let keeps_history = rule.always_keeps_history
            || match cause {
                CompactionCause::Client => is_announced(&view, revision)?,
                CompactionCause::Automatic => self.maintenance().has_apiserver_compactor()? || has_cluster(&view)?,
                CompactionCause::Forget(_) => true,
            };

        if !keeps_history {
            if revision > compacted {
                plan.last_step = LastStep::Erase;
            } else if has_kept_history {
                plan.last_step = LastStep::EraseAgain;
            }
            if has_kept_history {
                plan.losses.push(loss(KeyRange::all(), revision, LossCause::Compaction));
            }
        } else if compacted < revision && revision <= view.current() {
            // The search may take long, and a view keeps pages of the database file in use.
            drop(view);
            let folders = lock(&self.inner.plaintext).folders(self, revision, rule.keeps_plaintext_secrets, permit)?;
            plan.add_plaintext(&self.server().uneven_history(), folders, compacted)?;
        }
        Ok(plan)
    }

    /// Plans to drop the plaintext that this member still keeps below the compacted revision. Errors: `Io`, `Corrupt`;
    /// those of `permit`.
    pub(crate) fn plan_plaintext_removal(&self, permit: &dyn ReadPermit) -> Result<CompactionPlan, Error> {
        let revision = self.inner.shared.published().compacted;
        let last_step = LastStep::Nothing;
        let mut plan = CompactionPlan { revision, plaintext: Vec::new(), last_step, losses: Vec::new() };

        let rule = *lock(&self.inner.compaction_rule);
        if let Some(rule) = rule {
            let folders = lock(&self.inner.plaintext).folders(self, revision, rule.keeps_plaintext_secrets, permit)?;
            plan.add_plaintext(&self.server().uneven_history(), folders, revision)?;
        }
        Ok(plan)
    }
}

impl CompactionPlan {
    fn add_plaintext(
        &mut self,
        view: &HistoryView,
        folders: Vec<(Revision, Bytes)>,
        compacted: Revision,
    ) -> Result<(), Error> {
        for (last, folder) in folders {
            // In a cluster without encryption, most compactions move the same gap. Only the first is news.
            let is_news = last <= compacted || view.oldest_retained_of(&folder) == view.oldest_retained();
            let range = KeyRange::prefix(Key::new(folder)?);
            if is_news {
                self.losses.push(loss(range.clone(), last.max(compacted), LossCause::Plaintext));
            }
            self.plaintext.push((range, last));
        }
        Ok(())
    }

    /// Logs the commands, for `caller` if there is one. Replies as `Keyspace::compact` or `Keyspace::forget` does.
    pub(crate) async fn run(self, keyspace: Keyspace, caller: Option<Caller>) -> Result<Judged<Revision>, Error> {
        let CompactionPlan { revision, plaintext, last_step, losses } = self;
        keyspace.inner.hub.wait_for(revision.min(keyspace.revision())).await;
        let send = |command| match &caller {
            Some(caller) => keyspace.server().on_behalf_of(caller.clone()).send(command, done),
            None => {
                let sent = keyspace.send(command, done);
                Pending::new(async move { sent.await.map(Ok) })
            }
        };

        // These are queued together, so that they share a frame. Each compacts up to its own revision.
        let forgets: Vec<_> = plaintext.into_iter().map(|(range, upto)| send(Command::Forget(range, upto.0))).collect();
        let mut is_compacted = false;
        for forget in forgets {
            match forget.await? {
                Ok((begins, has_compacted)) => is_compacted |= has_compacted && begins == revision,
                Err(refusal) => return Ok(Err(refusal)),
            }
        }

        let is_repeated = matches!(last_step, LastStep::EraseAgain);
        let reply = match last_step {
            LastStep::Nothing => Ok(keyspace.revision()),
            LastStep::Compact if is_compacted => Ok(keyspace.revision()),
            LastStep::Compact => send(Command::Compact(revision.0)).await?.map(|(current, _)| current),
            LastStep::Forget(range) => send(Command::Forget(range, revision.0)).await?.map(|(begins, _)| begins),
            LastStep::Erase | LastStep::EraseAgain => match send(Command::Forget(KeyRange::all(), revision.0)).await? {
                // Another compaction has come first.
                Ok((compacted, false)) if matches!(last_step, LastStep::Erase) => {
                    return Err(Error::Compacted { asked: revision.0, compacted: compacted.0 });
                }
                erased => erased.map(|_| keyspace.revision()),
            },
        };

        if reply.is_ok() {
            let mut head = keyspace.inner.shared.published();
            losses.into_iter().for_each(|loss| head.retention.losses.add(loss));
            if is_repeated {
                return Err(Error::Compacted { asked: revision.0, compacted: revision.0 });
            }
        }
        Ok(reply)
    }
}

fn loss(range: KeyRange, below: Revision, cause: LossCause) -> HistoryLoss {
    HistoryLoss { range, below, bytes: 0, has_deletions: true, cause }
}

/// True if an apiserver has announced a compaction at `revision`: it first writes that number to its compactor's key.
fn is_announced(view: &HistoryView, revision: Revision) -> Result<bool, Error> {
    let expected = revision.to_string();
    let mut at = view.current();
    for _ in 0..ANNOUNCEMENTS_MAX {
        let Some(written) = view.get(COMPACTOR_KEY, RevisionPair::last_of(at))? else { break };
        if written.is_deletion() || written.place().main < revision {
            break;
        }
        if view.fetch(&written)?.value == expected {
            return Ok(true);
        }
        at = Revision(written.place().main.0 - 1);
    }
    Ok(false)
}

/// True if a top-level folder is the prefix of a Kubernetes cluster. Hosted control planes leave the compaction to the
/// store, so their apiservers never use the compactor's key.
fn has_cluster(view: &HistoryView) -> Result<bool, Error> {
    let mut rest = KeyRange::prefix(Key::new("/")?);
    for _ in 0..FOLDERS_MAX {
        let (found, mut next) = view.scan(&rest, view.current(), 1)?;
        let folder = found.first().and_then(|first| {
            let slash = first.key().iter().skip(1).position(|byte| *byte == b'/')?;
            Some(first.key().slice(..slash + 2))
        });

        if let Some(folder) = folder {
            let namespace = view.get(&[&folder, SYSTEM_NAMESPACE].concat(), RevisionPair::MAX)?;
            if namespace.is_some_and(|found| !found.is_deletion()) {
                return Ok(true);
            }
            if let RangeEnd::Before(end) = KeyRange::prefix(Key::new(folder)?).end {
                next = Some(end);
            }
        }
        let Some(next) = next else { break };
        rest.start = Key::new(next)?;
    }
    Ok(false)
}
