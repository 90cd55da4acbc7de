//! Writes down where each term ended, before the log is trimmed beyond that.

use std::sync::Arc;

use cluster::guards::last_copy::TermsFile;
use storage::fs::RealFs;
use tracing::warn;

use super::membership::Membership;

impl Membership {
    pub(in crate::members) async fn keep_terms(self: Arc<Self>, mut file: TermsFile) {
        let mut view = self.view.clone();
        let mut written_in = None;
        // The first round stores the terms that came with a snapshot.
        loop {
            let store = self.handle.store().clone();
            let update = move || {
                if let Err(error) = file.update(&store, &RealFs) {
                    warn!(%error, "the file terms is not updated before the next election");
                }
                file
            };
            let Ok(updated) = tokio::task::spawn_blocking(update).await else { return };
            file = updated;

            drop(view.wait_for(|now| Some(now.standing.term) != written_in).await);
            written_in = Some(view.borrow().standing.term);
            // A leader answers reads once the start of its term is committed.
            if self.keyspace.caught_up().await.is_err() {
                return;
            }
        }
    }
}
