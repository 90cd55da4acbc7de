//! Applies the requests that only etcd's write-ahead log has, as etcd would at its next start.
//!
//! Uncommitted entries count too. Their clients were told no outcome, and no later write was committed without them.
//! To cut them off would be less safe: a member that has lost its log makes a committed entry look the same.
//!
//! Three kinds of entries stop the migration if a quorum has them in the WAL, and the supplier's database file does not.
//! Without a quorum, they are left out if their leader stopped in order. If it was killed, it has not stored its last
//! commit, and the entry may be an acknowledged one:
//!
//! - A change of members takes effect. A removal or an update of the supplier itself stops the migration.
//! - A CORRUPT alarm is raised.
//! - A request that etcd's patch releases authorize differently stops the migration.

mod request;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster::MemberTable;
use storage::access::{AccessChange, AccessError, Caller};
use storage::{
    Alarm, AlarmKind, Clock, Environment, Error, Keyspace, LARGE_COMMAND_BYTES_MAX, MemberId, Options, Revision,
    StoppedEtcd,
};
use tracing::warn;

use crate::etcd_files::{EntryId, EtcdMemberChange, RaftEntry};
use request::{Action, LoggedRequest};
use rpc_members::start_error::StartError;
use verdict::{EtcdRights, Verdict};

const REMEDY: &str = "start etcd on all members again, and stop it with SIGTERM once it is healthy";

/// An entry that is not applied like any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error("a change of members")]
    Members,
    #[error("a change of users or roles")]
    Access,
    #[error("a CORRUPT alarm")]
    Corruption,
    #[error("a request that some releases of etcd allow and others refuse")]
    Disputed,
    #[error("an unknown request")]
    Unknown,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ReplayError {
    #[error("etcd's database file is older than its write-ahead log begins; {REMEDY}")]
    Gap,
    #[error("only etcd's write-ahead log has {doubt}, at index {index}; {REMEDY}")]
    InDoubt { doubt: Doubt, index: u64 },
    #[error(transparent)]
    Storage(#[from] Error),
}

impl From<ReplayError> for StartError {
    fn from(error: ReplayError) -> StartError {
        match error {
            ReplayError::Storage(error) => error.into(),
            other => StartError::Refused(other.to_string()),
        }
    }
}

/// What the members know of an entry in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Nobody can miss it, so it is left out.
    Unwanted,
    /// No quorum has it, but a member may have lost it. It takes effect if it can, as a request that timed out may.
    LacksQuorum,
    /// It may be committed, and stops the migration.
    MayBeCommitted,
}

/// Gives the evidence about an entry.
pub(super) type Witness<'a> = &'a dyn Fn(EntryId, Doubt) -> Evidence;

/// The requests behind the database file.
pub(super) struct Replay<'a> {
    requests: Vec<LoggedRequest>,
    /// Each with its index.
    member_changes: Vec<(u64, EtcdMemberChange)>,
    release: Option<(u64, u64)>,
    /// etcd's alarms before the next request.
    alarms: BTreeSet<Alarm>,
    witness: Witness<'a>,
}

impl<'a> Replay<'a> {
    /// Decodes the entries, so that most doubts show before the import.
    pub(super) fn plan(
        entries: &[RaftEntry],
        etcd: &StoppedEtcd,
        witness: Witness<'a>,
    ) -> Result<Replay<'a>, ReplayError> {
        let mut replay = Replay {
            requests: Vec::new(),
            member_changes: Vec::new(),
            release: etcd.release,
            alarms: etcd.alarms.clone(),
            witness,
        };
        // etcd 3.4 stores its index only with a change of a key, so the file does not tell whether it has the others.
        let index_lags = etcd.applied_term.is_none();

        let mut presumed = None;
        for entry in entries {
            match LoggedRequest::of(entry) {
                Ok(Some(LoggedRequest { action: Action::Access(_), .. })) if index_lags => {
                    presumed = Some((Doubt::Access, entry.index));
                }
                Ok(Some(
                    request @ LoggedRequest { action: Action::Raise(Alarm { kind: AlarmKind::Corrupt, .. }), .. },
                )) => {
                    if index_lags {
                        presumed = Some((Doubt::Corruption, entry.index));
                    } else if replay.takes_effect(entry.id(), Doubt::Corruption)? {
                        replay.requests.push(request);
                    }
                }
                Ok(request) => replay.requests.extend(request),
                Err(doubt) if index_lags && doubt != Doubt::Unknown => presumed = Some((doubt, entry.index)),
                Err(Doubt::Members) => match EtcdMemberChange::of(entry) {
                    Some(change) if replay.takes_effect(entry.id(), Doubt::Members)? => {
                        replay.member_changes.push((entry.index, change));
                    }
                    Some(_) => {}
                    None => replay.skip(entry.id(), Doubt::Members)?,
                },
                Err(doubt) => replay.skip(entry.id(), doubt)?,
            }
        }

        if let Some((what, index)) = presumed {
            warn!(
                index,
                "etcd 3.4 has logged {what} near its end; if it was killed right after that, repeat the change"
            );
        }
        Ok(replay)
    }

    pub(super) fn count(&self) -> usize {
        self.requests.len()
    }

    /// The members after the changes in the log. The supplier must stay one, and keep its peer URLs, because the others
    /// copy from it.
    pub(super) fn change_members(
        &mut self,
        mut table: MemberTable,
        supplier: MemberId,
    ) -> Result<MemberTable, ReplayError> {
        let urls_of_supplier = |table: &MemberTable| table.members.get(&supplier).map(|row| row.peer_urls.clone());
        let known_urls = urls_of_supplier(&table);

        for (index, change) in self.member_changes.drain(..) {
            change.apply_to(&mut table);
            if urls_of_supplier(&table) != known_urls || table.voters().next().is_none() {
                return Err(ReplayError::InDoubt { doubt: Doubt::Members, index });
            }
        }
        Ok(table)
    }

    /// Applies the requests to the single node in `dir`, and returns its revision.
    pub(super) fn apply(
        mut self,
        dir: &Path,
        options: Options,
        environment: &Environment,
    ) -> Result<Revision, ReplayError> {
        let clock = Arc::new(StoppedClock { wall_ms: environment.clock.wall_ms() });
        // A replay reads few values twice, so the pages get the whole cache.
        let options = Options { caches_values: false, ..options };
        // etcd has applied these deletions, so none may be refused.
        let builder = Keyspace::builder(dir).options(options).deletion_bytes(usize::MAX);
        let keyspace = builder.environment(Environment { clock, ..environment.clone() }).open().map_err(Error::from)?;
        keyspace.server().allow_commands_up_to(LARGE_COMMAND_BYTES_MAX);

        let requests = std::mem::take(&mut self.requests);
        let applied = requests.into_iter().try_for_each(|request| {
            let entry = request.entry;
            match self.apply_one(&keyspace, request) {
                Ok(Verdict::Disputed) => self.skip(entry, Doubt::Disputed),
                Err(error) if !is_refusal_of_etcd(&error) => Err(error.into()),
                _ => Ok(()),
            }
        });

        let applied = applied.and_then(|()| Ok(self.raise_corrupt_alarms(&keyspace)?));

        let revision = keyspace.revision();
        let closed = keyspace.close();
        applied?;
        Ok(closed.map(|()| revision)?)
    }

    fn apply_one(&mut self, keyspace: &Keyspace, request: LoggedRequest) -> Result<Verdict, Error> {
        let LoggedRequest { caller, action, .. } = request;
        let by_rights =
            EtcdRights::new(keyspace, &keyspace.server().access(), &caller, self.release).authorize(&action)?;
        let by_alarms = self.alarms.iter().map(|alarm| verdict::under_alarm(alarm.kind, &action));
        let verdict = by_alarms.fold(by_rights, Verdict::max);
        if verdict != Verdict::Allowed {
            return Ok(verdict);
        }

        match action {
            Action::Put(put) => _ = keyspace.server().commit_put(put).wait()?,
            Action::Delete(range) => _ = keyspace.server().commit_delete_range(range).wait()?,
            Action::Txn(txn) => _ = keyspace.server().commit_txn(txn).wait()?,
            Action::Compact(revision) => _ = keyspace.compact(revision).wait()?,
            Action::Grant { lease, ttl } => _ = keyspace.lease_grant(Some(lease), ttl).wait()?,
            Action::Revoke(lease) => _ = keyspace.lease_revoke(lease).wait()?,
            Action::Raise(alarm) => _ = self.alarms.insert(alarm),
            Action::Disarm(alarm) => _ = self.alarms.remove(&alarm),
            Action::Access(change) => return change_access(keyspace, &caller, change),
        }
        Ok(Verdict::Allowed)
    }

    fn raise_corrupt_alarms(&self, keyspace: &Keyspace) -> Result<(), Error> {
        let mut corrupt = self.alarms.iter().filter(|alarm| alarm.kind == AlarmKind::Corrupt);
        corrupt.try_for_each(|alarm| keyspace.server().set_alarm(*alarm, true).wait().map(drop))
    }

    /// For an entry that can be applied here. False if it is left out.
    fn takes_effect(&self, entry: EntryId, doubt: Doubt) -> Result<bool, ReplayError> {
        if (self.witness)(entry, doubt) != Evidence::LacksQuorum {
            return self.skip(entry, doubt).map(|()| false);
        }
        warn!(index = entry.index, "the migration applies {doubt} that etcd has logged, and may have acknowledged");
        Ok(true)
    }

    fn skip(&self, entry: EntryId, doubt: Doubt) -> Result<(), ReplayError> {
        if (self.witness)(entry, doubt) != Evidence::Unwanted {
            return Err(ReplayError::InDoubt { doubt, index: entry.index });
        }
        warn!(index = entry.index, "the migration leaves out {doubt} that etcd has logged and not completed");
        Ok(())
    }
}

/// For these changes etcd asks for the role `root`, however old the token is.
fn change_access(keyspace: &Keyspace, caller: &Caller, change: AccessChange) -> Result<Verdict, Error> {
    let is_grant = matches!(change, AccessChange::GrantPermission(..));
    Ok(match keyspace.server().on_behalf_of(Caller::Named(caller.name().into())).change_access(change).wait()? {
        Ok(_) => Verdict::Allowed,
        // Early releases grant a permission that covers no key.
        Err(AccessError::InvalidChange) if is_grant => Verdict::Disputed,
        Err(_) => Verdict::Refused,
    })
}

/// True if etcd refuses the request in the same state. Any other error would lose a write.
fn is_refusal_of_etcd(error: &Error) -> bool {
    matches!(
        error,
        Error::KeyNotFound
            | Error::Compacted { .. }
            | Error::Future { .. }
            | Error::LeaseNotFound(_)
            | Error::LeaseExists(_)
            | Error::LeaseTtlTooLarge { .. }
    )
}

/// No lease may expire between two requests: that would take a revision which etcd has given to another write.
#[derive(Debug)]
struct StoppedClock {
    wall_ms: u64,
}

impl Clock for StoppedClock {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms
    }
}
