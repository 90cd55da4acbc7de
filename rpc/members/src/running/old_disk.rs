//! Detects that this member runs on an old copy of its data directory, from before a change of the cluster's members.

use std::sync::Arc;

use cluster::Departure;
use cluster::guards::identity::PeerGreeting;
use futures_util::future::join_all;
use rpc_net::meters::RareLine;
use storage::dir::Entry;
use tokio::time::sleep;
use tracing::{error, warn};

use super::membership::Membership;
use crate::marker_file::MarkerFile;
use crate::protocol::ClusterReport;
use crate::transport::outsider::{Occupant, Outsider};

const OUTGROWN: &str = "this directory is a copy from before the cluster grew, which lacks any write since this start";

static CALLED_REMOVED: RareLine = RareLine::new();

impl Membership {
    /// Stops this member if it is the only voter in its own table of members, and `caller` has a later version of that
    /// table. This member's directory must then be an old copy. Returns true if the member stops.
    pub(super) async fn give_way_to_successor(&self, caller: &PeerGreeting) -> bool {
        // Check the newest table in the log too, because `view` may still lack a member that this one has just added.
        let is_outgrown = |table: &_| self.peers.own.is_outgrown_by(caller, &self.peers.settings.identity(), table);
        if !is_outgrown(&self.view().table) || !is_outgrown(&self.handle.store().newest_table()) {
            return false;
        }
        // If members were removed, check the caller's table before stopping. In release 0.4.0, `--force-new-cluster`
        // did not raise the table's version above the old cluster's, so a higher version may come from that cluster.
        if !self.view().table.removed.is_empty() && self.cluster_report_at(&caller.peer_urls).await.is_none() {
            return false;
        }

        error!(member = ?caller.peer_urls, "{OUTGROWN}");
        self.handle.depart(Departure::Forgetful);
        true
    }

    /// While this member has no leader, asks the servers in `--initial-cluster` whether it was removed, and stops it if
    /// a majority says so. It asks those servers because the members in its own table may all be gone.
    pub(super) async fn ask_listed_members(self: Arc<Self>) {
        let settings = &self.peers.settings;
        let listed: Vec<_> = settings.initial_cluster.iter().filter(|(name, _)| **name != settings.name).collect();
        loop {
            self.leaderless().await;
            self.explain_missing_voter();

            let overruled = MarkerFile(Entry::Overruled).read_ids(&self.dir).unwrap_or_default();
            let reports = join_all(listed.iter().map(|(_, urls)| self.cluster_report_at(urls))).await;
            let says_removed = |report: &&ClusterReport| {
                report.leader.is_some_and(|id| !overruled.contains(&id)) && report.table.removed.contains(&self.id())
            };
            let witnesses = reports.iter().flatten().filter(says_removed).count();

            if 2 * witnesses > settings.initial_cluster.len() && self.standing().leader.is_none() {
                return self.handle.depart(Departure::Removed);
            }
            if witnesses > 0 && CALLED_REMOVED.is_due().is_some() {
                warn!(
                    "a minority of --initial-cluster says that this member was removed; \
                     if they are the cluster, list only its members, or start with an empty directory"
                );
            }
            sleep(self.peers.silence_timeout()).await;
        }
    }

    /// Asks the member at `urls` for its view of the cluster. Returns `None` unless it belongs to this cluster, and its
    /// table of members may be this member's table or a later version of it.
    async fn cluster_report_at(&self, urls: &[String]) -> Option<ClusterReport> {
        let outsider = Outsider { token: None, ..Outsider::new(&self.peers.settings) };
        let Ok(Occupant::Member(report)) = outsider.ask_who_is_at(urls).await else { return None };

        (report.id == self.peers.own.cluster && report.table.may_follow(&self.view().table)).then_some(report)
    }
}
