//! Turns a restored directory into a member's data directory. Each member restores the same snapshot by itself.
//!
//! The cluster id is derived from the initial members and from the restored data. So a member that has restored another
//! snapshot, or none, belongs to another cluster, and the others refuse it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use cluster::{MemberTable, RaftStore};
use storage::{Digest, Environment, Error, MemberDirectory, MemberId, Options, Position, RecoveredState};

use super::own_certificate;
use crate::settings::{MemberEntry, cluster_id, initial_member_id, short_hash};
use rpc_net::edge::peer_urls;

impl MemberEntry {
    /// Builds the member entry (cluster id, member id and table of members) of the initial member `name`. The peer URLs
    /// in `initial_members` must be sorted. `advertised`, if given, must match the URLs listed for `name`. The cluster
    /// id is the one that these members would get if they bootstrapped an empty cluster. The error is a one-line
    /// message.
    pub fn among(
        initial_members: &BTreeMap<String, Vec<String>>,
        name: &str,
        advertised: Option<&[String]>,
        token: &str,
    ) -> Result<MemberEntry, String> {
        let Some(listed) = initial_members.get(name) else {
            return Err(format!("--initial-cluster lacks this member, which --name calls {name:?}"));
        };
        if let Some(advertised) = advertised
            && !peer_urls::are_same(listed, advertised, Duration::ZERO)?
        {
            return Err(format!(
                "--initial-cluster gives {name} the peer URLs {}, and --initial-advertise-peer-urls gives it {}",
                listed.join(","),
                advertised.join(",")
            ));
        }
        let table =
            MemberTable::founding(initial_members.values().map(|urls| (initial_member_id(urls, token), urls.clone())));
        Ok(MemberEntry { cluster: cluster_id(table.voters()), id: initial_member_id(listed, token), table })
    }

    /// Turns `dir` into this member's data directory, and returns the cluster id and the member id. An import or a
    /// restore must have filled the directory, and nothing may have opened it since. Errors: `Io`, `Corrupt`,
    /// `NoSpace`.
    pub fn take(&self, dir: &Path, options: Options, environment: &Environment) -> Result<(u64, MemberId), Error> {
        self.take_recovered(dir, None, options, environment)
    }

    /// Like `take`. If `recovered`, the revision and time of the restored data, is given, the cluster jumps to a higher
    /// revision before it serves, so that it does not reuse the revision numbers that the restore has lost.
    pub fn take_recovered(
        &self,
        dir: &Path,
        recovered: Option<RecoveredState>,
        options: Options,
        environment: &Environment,
    ) -> Result<(u64, MemberId), Error> {
        let (mut directory, state) = MemberDirectory::lock_filled(dir, options, environment)?;
        if recovered.is_some() {
            directory.mark_for_raise(recovered, Position(0))?;
        }

        let cluster = successor_id(self.cluster, state);
        let store = RaftStore::open(directory.open_records()?)?;
        store.found(directory.flushed()?.unwrap_or_default(), self.table.clone())?;
        directory.become_member(cluster, self.id)?;
        own_certificate::write_marker(environment.fs.as_ref(), dir)?;
        Ok((cluster, self.id))
    }
}

/// Derives the id of a new cluster that starts from existing data, and whose Raft terms begin anew. The id is a hash of
/// the id `cluster` and of `state`, the digest of that data.
pub fn successor_id(cluster: u64, state: Digest) -> u64 {
    short_hash(&[&cluster.to_be_bytes()[..], &state.0].concat())
}
