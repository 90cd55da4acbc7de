//! Applies what a replica has read from its source, an etcd that assigns the revisions.
//!
//! A replica's directory has the feature `replica` from its first copy on. Its keys, leases and users change only by
//! these records. Its leases never expire here: the source's deletions arrive as changes.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::access::{Access, PasswordHash, Permission, Role, User};
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::types::{LeaseId, Revision, RevisionPair};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::write::RequestWriter;
use crate::mvcc::apply::{LeaseEvent, Outcome, Reply, State, lease};
use crate::mvcc::read::Sources;

/// The TTL of a lease for which the source has told none, in seconds.
const UNKNOWN_TTL: i64 = 60;

/// One step of a replica. The WAL records it: new variants go last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceRecord {
    /// The next revision, with all its changes. It is refused after a gap, or if a version triple differs.
    Revision(i64, Vec<SourceChange>),
    /// The store's revision, a later one, and the changes that a snapshot still has of that. Their version triples are
    /// taken as they are, and the revision is undated.
    Copied(i64, i64, Vec<SourceChange>),
    /// Leases that the source has, with their TTLs, and leases that it lacks. A lease stays while it has keys.
    Leases(Vec<(LeaseId, i64)>, Vec<LeaseId>),
    /// All users and roles.
    Access(SourceAccess),
    /// A `Revision` that the source may have made long before it arrived. It is undated.
    Late(i64, Vec<SourceChange>),
}

/// A put or a deletion in the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceChange {
    /// The key.
    pub key: Bytes,
    /// The index of the change within its revision.
    pub sub: i64,
    /// `None` for a deletion.
    pub put: Option<SourcePut>,
}

/// The state of a key after a put. The fields are those of `ChangeKind::Put`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "see `ChangeKind::Put`")]
pub struct SourcePut {
    pub create: i64,
    pub version: i64,
    pub lease: i64,
    pub value: Bytes,
}

/// The users and roles of the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAccess {
    is_enabled: bool,
    revision: u64,
    users: Vec<(String, Option<PasswordHash>, BTreeSet<String>)>,
    roles: Vec<(String, Vec<Permission>)>,
}

impl From<&Change> for SourceChange {
    fn from(change: &Change) -> SourceChange {
        let put = match &change.kind {
            ChangeKind::Put { create, version, lease, value } => {
                Some(SourcePut { create: create.0, version: *version, lease: *lease, value: value.clone() })
            }
            ChangeKind::Tombstone => None,
        };
        SourceChange { key: change.key.clone(), sub: change.at.sub, put }
    }
}

impl From<&Access> for SourceAccess {
    fn from(access: &Access) -> SourceAccess {
        let users = access.users().map(|(name, user)| (name.to_owned(), user.password.clone(), user.roles.clone()));
        let roles = access.roles().map(|(name, role)| (name.to_owned(), role.permissions().to_vec()));
        SourceAccess {
            is_enabled: access.is_enabled(),
            revision: access.revision(),
            users: users.collect(),
            roles: roles.collect(),
        }
    }
}

impl SourceAccess {
    /// The users and roles that replace `old`. A login stays valid unless its user's password has changed.
    fn after(&self, old: &Access) -> Access {
        let since = |unchanged_since: Option<u64>| unchanged_since.unwrap_or(u64::MAX).min(self.revision);
        let users = self.users.iter().map(|(name, password, roles)| {
            let unchanged = old.user(name).ok().filter(|user| user.password == *password);
            let password_at = since(unchanged.map(|user| user.password_at));
            (name.clone(), User { password: password.clone(), roles: roles.clone(), password_at })
        });
        let roles = self.roles.iter().map(|(name, permissions)| (name.clone(), Role::new(permissions.clone())));

        let enabled_at = self.is_enabled.then(|| since(old.enabled_at));
        Access { enabled_at, ..Access::new(self.is_enabled, self.revision, users, roles) }
    }
}

impl SourceRecord {
    /// The changes of keys, in order.
    pub fn changes(&self) -> &[SourceChange] {
        match self {
            SourceRecord::Revision(_, changes)
            | SourceRecord::Late(_, changes)
            | SourceRecord::Copied(_, _, changes) => changes,
            SourceRecord::Leases(..) | SourceRecord::Access(_) => &[],
        }
    }

    /// True if a full store refuses the record. A copy is taken in any case, because half of it cannot be served.
    pub(crate) fn needs_space(&self) -> bool {
        !matches!(self, SourceRecord::Copied(..)) && self.changes().iter().any(|change| change.put.is_some())
    }
}

impl Command {
    /// True if a replica with this compacted revision stays equal to its source after the command.
    pub(crate) fn suits_replica(&self, compacted: Revision) -> bool {
        match self {
            // A compaction without a caller is the server's own, and repeats one of the source.
            Command::Replicate(_) | Command::Compact(_) => true,
            _ => matches!(self.action(), Command::Forget(_, upto) if *upto <= compacted.0),
        }
    }
}

impl State {
    pub(super) fn replicate(
        &mut self,
        sources: &Sources,
        record: &SourceRecord,
        events: &mut Vec<LeaseEvent>,
    ) -> Outcome {
        let current = self.applied.revision;
        match record {
            SourceRecord::Revision(revision, changes) | SourceRecord::Late(revision, changes) => {
                if *revision != current.next().0 || !self.has_same_triples(sources, changes)? {
                    return Ok(Reply::Done(current, false));
                }
                self.copy_changes(sources, Revision(*revision), changes, events)?;
            }
            SourceRecord::Copied(after, revision, changes) => {
                if *after != current.0 || revision <= after {
                    return Ok(Reply::Done(current, false));
                }
                self.copy_changes(sources, Revision(*revision), changes, events)?;
            }
            SourceRecord::Leases(living, ended) => {
                for (id, ttl) in living {
                    // The source has granted this id again. Its keys stay attached.
                    if let Some(old) = self.leases.get(id).copied()
                        && old.ttl != *ttl
                    {
                        self.leases.remove(id);
                        self.leases_sum -= lease::checksum(*id, old.ttl);
                        events.push(LeaseEvent::Gone(*id));
                    }
                    self.ensure_lease(sources, *id, *ttl, events);
                }
                for id in ended {
                    if self.leases.contains_key(id) && !has_keys(sources, *id)? {
                        self.lease_revoke(sources, *id, events)?;
                    }
                }
            }
            SourceRecord::Access(access) => {
                self.access = Arc::new(access.after(&self.access));
                sources.active.write().access = Some(Arc::clone(&self.access));
            }
        }

        if matches!(record, SourceRecord::Late(..) | SourceRecord::Copied(..)) {
            self.undate_newest(sources)?;
        }
        Ok(Reply::Done(self.applied.revision, true))
    }

    /// True if this store would give each change of the next revision the version triple that the source has given it.
    fn has_same_triples(&self, sources: &Sources, changes: &[SourceChange]) -> Result<bool, Error> {
        let revision = self.applied.revision.next().0;
        // etcd may change a key several times in one revision.
        let mut changed = HashMap::new();
        for change in changes {
            let after = change.put.as_ref().map(|put| (put.create, put.version));
            let before = match changed.insert(&change.key, after) {
                Some(before) => before,
                None => sources.get_live(&change.key, RevisionPair::MAX)?.map(|found| {
                    let old = found.without_value();
                    (old.create_revision, old.version)
                }),
            };

            let follows = match (before, after) {
                (before, None) => before.is_some(),
                (None, Some(after)) => after == (revision, 1),
                (Some((create, version)), Some(after)) => after == (create, version + 1),
            };
            if !follows {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn copy_changes(
        &mut self,
        sources: &Sources,
        main: Revision,
        changes: &[SourceChange],
        events: &mut Vec<LeaseEvent>,
    ) -> Result<(), Error> {
        let mut no_reads = Vec::new();
        let writer = RequestWriter::new(sources, self.applied.revision, &mut no_reads);
        for SourceChange { key, sub, put } in changes {
            let previous = writer.current(key)?;
            let kind = match put {
                // A snapshot may have the deletion of a key whose puts are compacted. A watch still delivers it.
                None => ChangeKind::Tombstone,
                Some(SourcePut { create, version, lease, value }) => {
                    self.ensure_lease(sources, LeaseId(*lease), UNKNOWN_TTL, events);
                    // A slice would keep the source's whole message in memory.
                    let value = Bytes::copy_from_slice(value);
                    ChangeKind::Put { create: Revision(*create), version: *version, lease: *lease, value }
                }
            };

            let key = Bytes::copy_from_slice(key);
            let old_lease = previous.as_ref().map_or(0, |found| found.numbers().lease);
            writer.reattach(&key, old_lease, put.as_ref().map_or(0, |put| put.lease));
            writer.push(Change { key, at: RevisionPair { main, sub: *sub }, kind }, previous.as_ref());
        }
        self.applied.revision = main;
        Ok(())
    }

    fn ensure_lease(&mut self, sources: &Sources, id: LeaseId, ttl: i64, events: &mut Vec<LeaseEvent>) {
        if id.0 != 0 && !self.leases.contains_key(&id) {
            // Only a TTL above etcd's own limit is refused.
            drop(self.lease_grant(sources, id, ttl, events));
        }
    }
}

/// True if a key is attached to the lease.
pub(crate) fn has_keys(sources: &Sources, id: LeaseId) -> Result<bool, Error> {
    let mut has_keys = false;
    sources.visit_lease_keys(id, &[], &mut |_| {
        has_keys = true;
        Ok(false)
    })?;
    Ok(has_keys)
}
