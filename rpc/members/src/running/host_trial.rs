//! Brings the check of callers' hosts into force without splitting a cluster that has run without it.
//!
//! Up to 0.6.0, a member's certificate could be for any host. So a member's directory without the marker file begins
//! with a trial, which ends once every other member has called and passed. A new directory needs no trial.

use std::path::Path;
use std::sync::Arc;

use rpc_net::edge::ClientAddress;
use storage::dir::Entry;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use super::membership::Membership;
use crate::marker_file::MarkerFile;
use crate::settings::MemberSettings;

const MARKER: MarkerFile = MarkerFile(Entry::PeersChecked);

/// For a start that finds the files of a member in `dir`, before it opens the peer URLs. Blocks.
pub(crate) fn begin_if_due(settings: &MemberSettings, dir: &Path) {
    if let Some(check) = settings.host_check()
        && !MARKER.path(dir).exists()
    {
        check.begin_trial();
        info!("the peer URLs admit certificates for other hosts until every member has called with one for its own");
    }
}

impl Membership {
    pub(super) fn is_on_host_trial(&self) -> bool {
        self.peers.settings.host_check().is_some_and(|check| !check.is_enforced())
    }

    pub(super) fn try_host_of_member(&self, request: &http::Extensions) {
        if let Some((check, ClientAddress(from))) = self.peers.settings.host_check().zip(request.get()) {
            check.record_member(*from);
        }
    }

    pub(super) async fn end_host_trial(self: Arc<Self>) {
        let Some(check) = self.peers.settings.host_check() else { return };
        while !check.is_enforced() {
            sleep(self.peers.settings.heartbeat).await;
            if self.have_all_called() {
                check.end_trial();
            }
        }

        drop(spawn_blocking(move || self.rule_out_host_trials()).await);
        info!("the peer URLs refuse certificates for other hosts from now on");
    }

    /// A learner that has never started does not count.
    fn have_all_called(&self) -> bool {
        let table = self.peers.store.table();
        let mut expected = table.members.iter().filter(|(_, row)| !row.is_learner || row.published.is_some());
        expected.all(|(id, _)| *id == self.id() || self.peers.has_called(*id))
    }

    /// Blocks. A full disk must not stop the member.
    pub(super) fn rule_out_host_trials(&self) {
        if !MARKER.path(&self.dir).exists()
            && let Err(error) = MARKER.write(&self.dir, "")
        {
            warn!(%error, "the next start will admit certificates for other hosts until every member has called");
        }
    }
}
