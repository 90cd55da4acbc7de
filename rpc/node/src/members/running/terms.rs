//! Writes down how each term began and where it ended, before the log is trimmed beyond that.

use std::sync::Arc;

use cluster::guards::last_copy::TermsFile;
use rpc_net::meters::RareLine;
use storage::fs::RealFs;
use tokio::time::timeout;
use tracing::warn;

use super::membership::Membership;

static NOT_UPDATED: RareLine = RareLine::new();

impl Membership {
    pub(in crate::members) async fn keep_terms(self: Arc<Self>, mut file: TermsFile) {
        let mut view = self.view.clone();
        let mut written_in = None;
        // The first round stores the terms that came with a snapshot.
        loop {
            let store = self.handle.store().clone();
            let update = move || {
                if let Err(error) = file.update(&store, &RealFs)
                    && NOT_UPDATED.is_due().is_some()
                {
                    warn!(%error, "the file terms is not updated");
                }
                file
            };
            let Ok(updated) = tokio::task::spawn_blocking(update).await else { return };
            file = updated;

            // The first frame of a term may come at any time.
            let next_term = view.wait_for(|now| Some(now.standing.term) != written_in);
            if timeout(self.peers.settings.election, next_term).await.is_err() {
                continue;
            }

            written_in = Some(view.borrow().standing.term);
            // A leader answers reads once the start of its term is committed.
            if let Ok(Err(_)) = timeout(self.peers.settings.election, self.keyspace.caught_up()).await {
                return;
            }
        }
    }
}
