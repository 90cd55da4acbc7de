//! etcdutl's flags that make a restored directory a member's, for every command that restores.
//!
//! A command has `MemberFlags`, calls `member_entry` before it writes anything, and calls `finish` after its import.

use std::path::Path;

use clap::Args;
use rpc_members::MemberEntry;
use rpc_net::edge::member_url::parse_initial_cluster;
use storage::fs::RealFs;
use storage::{Environment, Options};

use crate::backup::bump::Raise;
use crate::error::CommandError;

const HEADING: &str = "A member of a cluster";

#[derive(Args)]
pub(super) struct MemberFlags {
    /// This member's name
    #[arg(long, default_value = "default", help_heading = HEADING)]
    pub(super) name: String,
    /// All members as NAME=PEER_URL, comma-separated; one alone is a single node
    #[arg(long, value_name = "MEMBERS", help_heading = HEADING)]
    initial_cluster: Option<String>,
    /// Token from which the members derive their ids
    #[arg(long, value_name = "TOKEN", default_value = "etcd-cluster", help_heading = HEADING)]
    initial_cluster_token: String,
    /// This member's peer URLs [default: as in --initial-cluster]
    #[arg(long, value_name = "URLS", help_heading = HEADING)]
    initial_advertise_peer_urls: Option<String>,
}

impl MemberFlags {
    /// The member that the flags describe; `None` for a single node.
    pub(super) fn member_entry(&self) -> Result<Option<MemberEntry>, CommandError> {
        let initial_members = parse_initial_cluster(self.initial_cluster.as_deref().unwrap_or_default())
            .map_err(|why| format!("--initial-cluster: {why}"))?;
        if initial_members.is_empty() {
            return Ok(None);
        }

        let listed = self.initial_advertise_peer_urls.as_deref().unwrap_or_default();
        let mut advertised: Vec<String> = text::flag::items(listed).map(str::to_owned).collect();
        advertised.sort();
        let advertised = (!advertised.is_empty()).then_some(advertised.as_slice());
        let member = MemberEntry::among(&initial_members, &self.name, advertised, &self.initial_cluster_token)?;
        if initial_members.len() > 1 {
            return Ok(Some(member));
        }

        // Only the advertised URLs tell one server with several addresses from several servers with one name.
        if advertised.is_none() && initial_members.values().any(|urls| urls.len() > 1) {
            return Err(format!(
                "--initial-cluster has several peer URLs, and only the name {:?}; give each member its own name, or \
                 give all URLs of a single node as --initial-advertise-peer-urls",
                self.name
            )
            .into());
        }
        Ok(None)
    }
}

/// Turns a directory that was just filled into the member's. Returns its ids for the summary line, with a space in
/// front.
pub(super) fn finish(member: &MemberEntry, dir: &Path, raise: &Raise) -> Result<String, CommandError> {
    match member.take_recovered(dir, raise.later, Options::for_directory(&RealFs, dir), &Environment::system()) {
        Ok((cluster, id)) => Ok(format!(" cluster={cluster:x} member={:x}", id.0)),
        Err(error) => Err(format!("{error}; remove {}, and run the command again", dir.display()).into()),
    }
}
