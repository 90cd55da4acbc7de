//! The settings of a member, and the ids that follow from them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use cluster::MemberTable;
use cluster::guards::identity::ServerIdentity;
use cluster::start::MemberFlags;
pub use rpc_net::edge::PeerTrust;
use rpc_net::edge::{Endpoint, Limits, LoadedCertificates, Tls, TlsSettings};
use storage::MemberId;

/// The flags that decide between a single node and a member.
#[derive(Clone, Debug)]
pub struct NodeFlags {
    /// True to run as a Raft member, false to run as a single node. With `None`, the data directory's contents decide.
    pub replicated: Option<bool>,
    /// `--initial-cluster-state=existing`: never create an empty store, because an empty directory may be a volume that
    /// is not mounted.
    pub must_exist: bool,
    /// `--force-new-cluster`. A single node obeys it even if the field `member` holds an error.
    pub forces: bool,
    /// True if a flag gives this server's peer URLs.
    pub has_peer_urls: bool,
    /// The error message with which a new directory refuses to start. Set if `--initial-cluster` names only other
    /// servers.
    pub unlisted: Option<String>,
    /// A message that says that `--initial-cluster` names several peers, but that the flags do not make this server a
    /// member of their cluster. A directory without data refuses to start with it; an existing single node logs it.
    pub stray_peers: Option<String>,
    /// The settings for a member, or why the flags are invalid for one. A single node ignores the error.
    pub member: Result<MemberSettings, String>,
}

impl NodeFlags {
    /// True if a single node is to listen at its peer URLs. Only then can `MemberAdd` turn it into a cluster.
    pub fn listens_alone(&self) -> bool {
        self.has_peer_urls && self.replicated != Some(false)
    }

    /// True if `--initial-cluster` names several members.
    pub fn lists_peers(&self) -> bool {
        self.member.as_ref().is_ok_and(|member| member.initial_cluster.len() > 1)
    }
}

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct MemberSettings {
    pub name: String,
    /// `--initial-cluster`: each member's name with its sorted peer URLs, this member's included. Once the directory
    /// has data, the stored table of members applies instead.
    pub initial_cluster: BTreeMap<String, Vec<String>>,
    /// This member's advertised peer URLs, sorted.
    pub peer_urls: Vec<String>,
    /// False if the peer URLs are etcd's default. The default is not compared with a member's stored URLs.
    pub are_peer_urls_given: bool,
    pub token: String,
    /// True if a directory without data joins a running cluster instead of bootstrapping a new one.
    pub joins: bool,
    /// `--rejoin`: a server with an empty or unusable directory asks the other members for an id in their cluster.
    pub rejoins: bool,
    /// The cluster id, member id and table of members for a new directory, once the start has found them.
    pub member_entry: Option<MemberEntry>,
    pub force_new_cluster: bool,
    /// Why this server must not bootstrap an empty cluster: its backup or its directory shows an earlier store. `None`
    /// until the start has found such a sign.
    pub bootstrap_refusal: Option<String>,
    pub listen: Vec<Endpoint>,
    pub tls: Option<TlsSettings>,
    pub trust: PeerTrust,
    pub limits: Limits,
    pub heartbeat: Duration,
    pub election: Duration,
    /// `--avoid-leadership`.
    pub avoids_leadership: bool,
    /// True if the volume's free space, not `--recent-bytes`, limits the Raft log that is kept for an absent member.
    pub sizes_log_by_volume: bool,
    /// `--enable-lease-checkpoint`.
    pub checkpoints_leases: bool,
    /// How often the hash of all keys is compared with the other members' (`--corrupt-check-time`).
    pub compare_interval: Option<Duration>,
}

impl MemberSettings {
    pub(super) fn start_flags(&self) -> MemberFlags {
        MemberFlags {
            lists_several: self.initial_cluster.len() > 1,
            lists_itself: self.initial_cluster.contains_key(&self.name),
            rejoins: self.rejoins,
            forces: self.force_new_cluster,
        }
    }

    pub(super) fn identity(&self) -> ServerIdentity {
        ServerIdentity { token: self.token.clone(), name: self.name.clone() }
    }

    /// Returns these settings with the TLS files loaded, using blocking file I/O. The error is a one-line message.
    pub fn with_loaded_tls(&self) -> Result<MemberSettings, String> {
        let rules = self.tls.clone().map(Tls::load).transpose()?.map(Arc::new);
        Ok(MemberSettings { trust: PeerTrust { rules, ..self.trust.clone() }, ..self.clone() })
    }

    /// Like `with_loaded_tls`, and also registers the files with `certificates`, which monitors their expiry.
    pub(super) fn with_followed_tls(&self, certificates: &LoadedCertificates) -> Result<MemberSettings, String> {
        let settings = self.with_loaded_tls()?;
        if let Some(tls) = &settings.trust.rules {
            certificates.follow(tls);
        }
        Ok(settings)
    }

    /// Returns how long to listen for a running cluster that has a member at this server's peer URLs. Such a cluster
    /// calls within that time: a leader sends heartbeats, and every member probes its peers twice per election timeout,
    /// even without a leader.
    pub(super) fn call_wait(&self) -> Duration {
        self.election * 3 / 2 + 2 * self.heartbeat
    }

    /// True if all peer listeners use TLS with a CA file, so that every caller has shown a certificate of that CA.
    pub(super) fn has_mutual_tls(&self) -> bool {
        self.listen.iter().all(|endpoint| endpoint.tls) && self.trust.ca_file.is_some()
    }

    /// Returns this member's `name=URL` pairs in the syntax of `--initial-cluster`.
    pub(super) fn own_entries(&self) -> String {
        self.peer_urls.iter().map(|url| format!("{}={url}", self.name)).collect::<Vec<_>>().join(",")
    }

    /// Each name and URL of `--initial-cluster`, except for this member's URLs.
    pub(super) fn listed_others(&self) -> impl Iterator<Item = (&String, &String)> {
        let listed = self.initial_cluster.iter().flat_map(|(name, urls)| urls.iter().map(move |url| (name, url)));
        listed.filter(|(_, url)| !self.peer_urls.contains(url))
    }

    /// The id of an initial member, as etcd computes it.
    pub(super) fn initial_member_id(&self, peer_urls: &[String]) -> MemberId {
        initial_member_id(peer_urls, &self.token)
    }
}

/// The id of an initial member with these sorted peer URLs and this token, as etcd computes it.
pub(super) fn initial_member_id(peer_urls: &[String], token: &str) -> MemberId {
    MemberId(short_hash((peer_urls.concat() + token).as_bytes()))
}

/// The id of a cluster from the ids of its initial members in ascending order, as etcd computes it.
pub(super) fn cluster_id(initial_members: impl Iterator<Item = MemberId>) -> u64 {
    short_hash(&initial_members.flat_map(|id| id.0.to_be_bytes()).collect::<Vec<_>>())
}

pub fn short_hash(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref().first_chunk().expect("SHA-1 has 20 bytes"))
}

/// The identity that a new data directory takes: the cluster id, its member id, and the cluster's table of members.
#[derive(Clone, Debug)]
pub struct MemberEntry {
    pub cluster: u64,
    pub id: MemberId,
    pub table: MemberTable,
}

impl MemberEntry {
    /// True if the table of members has never changed. It then lists the initial members, which start with empty logs.
    pub(crate) fn is_in_new_cluster(&self) -> bool {
        self.table.edition == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_flags_give_the_ids_of_a_default_etcd() {
        let member = short_hash(b"http://localhost:2380etcd-cluster");
        assert_eq!(
            (member, cluster_id([MemberId(member)].into_iter())),
            (0x8e9e_05c5_2164_694d, 0xcdf8_1819_4e3a_8c32)
        );
    }
}
