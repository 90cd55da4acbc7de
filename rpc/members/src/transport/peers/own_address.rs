//! Keeps a copy of a member's directory from taking that member's place.
//!
//! A copy has the member's ids, and often its flags. But the peer URLs still lead to the original. So a process neither
//! fetches Raft messages over its own connections nor sends log entries until a call has reached it at those URLs.
//! Usually another member calls first. If none can, as during a switch to TLS, the process calls the URLs itself.

use std::sync::atomic::Ordering;

use cluster::Departure;
use rpc_net::meters::RareLine;
use storage::MemberId;
use storage::shell::quoted;
use tokio::time::timeout;
use tracing::error;

use super::Peers;
use crate::protocol::{Lane, PeerAnswer, PeerQuestion};
use crate::transport::dial;

static NOT_REACHED: RareLine = RareLine::new();

impl Peers {
    /// Records that a call has reached this process at its peer URLs. The caller may be another member or this process.
    pub(crate) fn note_reached(&self) {
        self.was_reached.store(true, Ordering::Relaxed);
    }

    pub(super) fn was_reached(&self) -> bool {
        self.was_reached.load(Ordering::Relaxed)
    }

    /// Returns true if a call has reached this process at its member's peer URLs. `other` is a member that cannot call
    /// this one, so this process calls those URLs itself if necessary. If that call does not arrive, the process stops,
    /// provided that the peer URLs in its flags differ from those in the table of members, and `other` has a leader.
    /// Otherwise it keeps running, because DNS may not point to it yet.
    pub(super) async fn confirm_own_address(&self, other: MemberId) -> bool {
        if self.was_reached() {
            return true;
        }

        // Ask `other` for its table of members, because this member may have missed an update of its own peer URLs.
        let answer = timeout(self.settings.election, self.ask(other, &PeerQuestion::Members)).await;
        let Ok(PeerAnswer::Members(report)) = answer else { return false };
        let own_table = self.store.table();
        let table = if report.table.edition > own_table.edition { &report.table } else { &own_table };
        let Some(row) = table.members.get(&self.own.from) else { return false };
        for url in &row.peer_urls {
            drop(timeout(self.settings.election, self.call_own_url(url)).await);
        }
        if self.was_reached() {
            return true;
        }

        let has_other_urls = self.settings.are_peer_urls_given && self.settings.peer_urls != row.peer_urls;
        let urls = if has_other_urls { quoted(self.settings.peer_urls.join(",")) } else { "URL".to_owned() };
        let why = format!(
            "this directory belongs to member {}, and those peer URLs do not lead to this server; \
             if the member has moved here, run `sternpost member update {:x} --peer-urls {urls}` on the others; \
             a copy must stay away from them, and needs --force-new-cluster",
            self.settings.label(table, self.own.from),
            self.own.from.0
        );
        // Stop only if the other member has a leader. Otherwise its table may be outdated too.
        if has_other_urls && report.leader.is_some() {
            self.handle.get().inspect(|handle| handle.depart(Departure::Failed(why)));
        } else if NOT_REACHED.is_due().is_some() {
            error!(%why, "this server stays out of the cluster until a call reaches it");
        }
        false
    }

    /// Calls one of this member's own URLs. The answer is ignored: this process notices the call if it arrives.
    async fn call_own_url(&self, url: &str) {
        let greeting = self.own.addressed(self.own.from, &self.store.table(), &self.settings.token);
        if let Ok(channel) = dial::channel(url, &self.settings.trust, self.settings.election, Lane::Signals) {
            drop(dial::ask(channel, greeting, &PeerQuestion::Members, None).await);
        }
    }
}
