//! Applies the requests that only etcd's write-ahead log has, as etcd would at its next start.
//!
//! Uncommitted entries count too. Their clients were told no outcome, and no later write was committed without them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use rpc_wire::convert;
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use storage::access::Caller;
use storage::{Clock, Environment, Error, Keyspace, LARGE_COMMAND_BYTES_MAX, LeaseId, Options, Revision, StoppedEtcd};
use tracing::warn;

use crate::members::migrate::etcd_files::{RaftEntry, RaftRequest, RequestKind, WalEnding};

const REMEDY: &str = "start etcd on all members again, and stop it with SIGTERM once it is healthy";

/// The writes behind the database file. The error says in one line why only etcd can apply them.
pub(super) fn requests(log: &WalEnding, etcd: &StoppedEtcd) -> Result<Vec<RaftRequest>, String> {
    if !log.is_whole() {
        return Err(format!("etcd's database file is older than its write-ahead log begins; {REMEDY}"));
    }
    let mut requests = Vec::new();
    let mut doubtful = None;
    for entry in &log.entries {
        match write_of(entry) {
            Ok(request) => requests.extend(request),
            // etcd 3.4 stores its index only with a change of a key, so the file does not tell whether it has these.
            Err(what) if etcd.applied_term.is_none() => doubtful = Some((what, entry.index)),
            Err(what) => {
                return Err(format!("only etcd's write-ahead log has {what}, at index {}; {REMEDY}", entry.index));
            }
        }
    }
    if let Some((what, index)) = doubtful {
        warn!(index, "etcd 3.4 has logged {what} near its end; if it was killed right after that, repeat the change");
    }
    if etcd.has_alarm && !requests.is_empty() {
        return Err(format!("only etcd's write-ahead log has writes that its alarm may refuse; disarm it: {REMEDY}"));
    }
    Ok(requests)
}

/// `None` if the entry changes nothing that is adopted. The error names a change that cannot be applied here.
fn write_of(entry: &RaftEntry) -> Result<Option<RaftRequest>, &'static str> {
    if entry.kind != 0 {
        return Err("a change of members");
    }
    if is_of_version_2(&entry.data) {
        return Ok(None);
    }
    let request = RaftRequest::decode(entry.data.clone()).map_err(|_| "an unknown request")?;
    match &request.kind {
        None => Ok(None),
        Some(RequestKind::Alarm(alarm)) if alarm.action() == AlarmAction::Get => Ok(None),
        Some(RequestKind::Alarm(_)) => Err("a change of an alarm"),
        Some(
            RequestKind::Put(_)
            | RequestKind::DeleteRange(_)
            | RequestKind::Txn(_)
            | RequestKind::Compaction(_)
            | RequestKind::LeaseGrant(_)
            | RequestKind::LeaseRevoke(_),
        ) => Ok(Some(request)),
        Some(_) => Err("a change of users or roles"),
    }
}

/// etcd up to 3.6 publishes names and versions with requests of its API version 2. Only those have a method.
fn is_of_version_2(data: &[u8]) -> bool {
    #[derive(Clone, PartialEq, Message)]
    struct OldRequest {
        #[prost(string, tag = "2")]
        method: String,
    }
    OldRequest::decode(data).is_ok_and(|request| !request.method.is_empty())
}

/// Applies the requests to the single node in `dir`, and answers its revision.
pub(super) fn apply(
    requests: &[RaftRequest],
    dir: &Path,
    options: Options,
    environment: &Environment,
) -> Result<Revision, Error> {
    let clock = Arc::new(StoppedClock { wall_ms: environment.clock.wall_ms() });
    let keyspace = Keyspace::open(dir, options, Environment { clock, ..environment.clone() })?;
    keyspace.allow_commands_up_to(LARGE_COMMAND_BYTES_MAX);
    for request in requests {
        match apply_one(&keyspace, request.clone()) {
            Err(error) if !is_refusal_of_etcd(&error) => return Err(error),
            _ => {}
        }
    }
    let revision = keyspace.revision();
    keyspace.close().map(|()| revision)
}

/// A missing permission is no error here: etcd has logged the request before it judged it.
fn apply_one(keyspace: &Keyspace, RaftRequest { sender, kind }: RaftRequest) -> Result<(), Error> {
    let sender = sender.filter(|sender| !sender.user.is_empty());
    let caller = sender.map_or(Caller::Nobody, |sender| Caller::Signed(sender.user.into(), sender.access_revision));
    let judged = keyspace.on_behalf_of(caller);
    match kind {
        Some(RequestKind::Put(put)) => judged.commit_put(convert::put(put)?).wait().map(drop),
        Some(RequestKind::DeleteRange(range)) => {
            judged.commit_delete_range(convert::delete_range(range)?).wait().map(drop)
        }
        Some(RequestKind::Txn(txn)) => judged.commit_txn(convert::txn(txn, usize::MAX)?, usize::MAX).wait().map(drop),
        Some(RequestKind::LeaseRevoke(lease)) => judged.lease_revoke(LeaseId(lease.id)).wait().map(drop),
        Some(RequestKind::LeaseGrant(lease)) => {
            keyspace.lease_grant(Some(LeaseId(lease.id)), lease.ttl.max(1)).wait().map(drop)
        }
        Some(RequestKind::Compaction(compaction)) => keyspace.compact(compaction.revision).wait().map(drop),
        _ => Ok(()),
    }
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use storage::{KeyRange, RangeRequest};

    use super::*;
    use rpc_wire::pb::etcdserverpb as pb;

    fn request(kind: RequestKind) -> RaftRequest {
        RaftRequest { sender: None, kind: Some(kind) }
    }

    fn put(key: &'static str, lease: i64) -> RequestKind {
        RequestKind::Put(pb::PutRequest { key: key.into(), lease, ..Default::default() })
    }

    #[test]
    fn an_entry_is_applied_skipped_or_left_to_etcd() {
        let alarm =
            |action: AlarmAction| RequestKind::Alarm(pb::AlarmRequest { action: action as i32, ..Default::default() });
        let encoded = |kind| request(kind).encode_to_vec();
        for (kind, data, expected) in [
            (0, encoded(put("a", 0)), Ok(true)),
            (0, Vec::new(), Ok(false)),
            (0, encoded(alarm(AlarmAction::Get)), Ok(false)),
            // A request of version 2: its method, and a value where a put would be.
            (0, b"\x12\x03PUT\x22\x053.5.0".to_vec(), Ok(false)),
            (0, encoded(alarm(AlarmAction::Activate)), Err("a change of an alarm")),
            (0, encoded(RequestKind::UserAdd(Vec::new())), Err("a change of users or roles")),
            (0, b"\x22\x05".to_vec(), Err("an unknown request")),
            (1, Vec::new(), Err("a change of members")),
        ] {
            let entry = RaftEntry { kind, data: data.into(), ..RaftEntry::default() };
            assert_eq!(write_of(&entry).map(|write| write.is_some()), expected, "{entry:?}");
        }
    }

    #[test]
    fn refused_requests_take_no_revision() {
        let grant = || RequestKind::LeaseGrant(pb::LeaseGrantRequest { id: 7, ttl: 1 });
        let revoke = || RequestKind::LeaseRevoke(pb::LeaseRevokeRequest { id: 7 });
        let compact = |revision| RequestKind::Compaction(pb::CompactionRequest { revision, physical: true });
        let kinds =
            [grant(), grant(), put("a", 7), put("b", 8), compact(9), revoke(), revoke(), put("c", 0), compact(4)];
        let dir = tempfile::tempdir().unwrap();
        let environment = storage::Environment::system();
        let options = Options { ballast_bytes: 0, ..Options::standard() };
        assert_eq!(apply(&kinds.map(request), dir.path(), options.clone(), &environment), Ok(Revision(4)));
        let keyspace = Keyspace::open(dir.path(), options, environment).unwrap();
        let left = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().kvs;
        assert_eq!((left.len(), keyspace.status().compacted, keyspace.leases()), (1, Revision(4), Vec::new()));
    }
}
