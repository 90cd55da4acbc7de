//! Notices that this member cannot log or apply, and takes it out of service until it can.
//!
//! Raft alone does not notice: a member whose committer waits still answers heartbeats, and may go on leading.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use cluster::guards::quorum::applied_by_others;
use futures_util::future::join_all;
use storage::Position;
use storage::log::Standing;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::membership::Membership;
use crate::members::protocol::{PeerAnswer, PeerQuestion};

/// A member is stalled if it has not applied, within so many election timeouts, what a quorum had applied at their
/// beginning. A slow flush delays a healthy member too, so one timeout is too short where the cause is unknown.
const CATCH_UP_ELECTIONS: u32 = 5;

/// A member says this before its volume is full. It stays ready, because deletions must still reach it.
pub(super) const VOLUME_SHORT: &str =
    "the volume of this member is nearly full, so it refuses puts; free space on it or enlarge it";

/// Why a member is out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// Its volume has no room for the log, or for a flush.
    VolumeFull,
    /// It does not apply what the others have committed.
    NoProgress,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Stall::VolumeFull => "the volume of this member is full; free space on it or enlarge it",
            Stall::NoProgress => "this member does not keep up with the others; check its disk, CPU and link",
        })
    }
}

impl Membership {
    /// The reason why this member is out of service, if it is.
    pub fn stall(&self) -> Option<Stall> {
        *self.stall.borrow()
    }

    /// Term and leader, for clients and metrics. A stalled leader may not have noticed that it was replaced.
    pub(super) fn shown_standing(&self) -> Standing {
        let standing = self.standing();
        let is_doubtful = standing.leader == Some(self.id()) && self.stall().is_some();
        if is_doubtful { Standing { leader: None, ..standing } } else { standing }
    }

    /// Resolves when this member is out of service.
    pub(super) async fn stalled(&self) -> Stall {
        let found = self.stall.subscribe().wait_for(Option::is_some).await.ok().and_then(|stall| *stall);
        found.expect("`self` has the sender")
    }

    pub(in crate::members) async fn watch_for_stalls(self: Arc<Self>) {
        let mut was_short = false;
        loop {
            sleep(self.peers.settings.election / 2).await;
            let is_short = self.keyspace.is_volume_short();
            match (std::mem::replace(&mut was_short, is_short), is_short) {
                (false, true) => warn!("{VOLUME_SHORT}"),
                (true, false) => info!("the volume of this member has room for puts again"),
                _ => {}
            }
            let stall = self.find_stall().await;
            if self.stall() != stall {
                self.stall.send_replace(stall);
                self.peers.metrics.peers.set_stalled(stall.is_some());
                let leader = self.shown_standing().leader;
                self.peers.metrics.peers.set_role(self.role(leader));
                match stall {
                    Some(stall) => error!("{stall}; its watches end, and it is not ready"),
                    None => info!("this member serves again"),
                }
            }
            if stall.is_some() && self.keyspace.lacks_room_to_follow() {
                self.handle.shed_log();
            }
            if self.leads() {
                match stall {
                    // The raft thread may be the one that hangs.
                    Some(_) => drop(timeout(self.peers.settings.election, self.handle.hand_over(None)).await),
                    None => self.clear_alarms_of_absent_members().await,
                }
            }
        }
    }

    async fn find_stall(&self) -> Option<Stall> {
        let standing = self.standing();
        let caught_up = self.keyspace.caught_up();
        tokio::pin!(caught_up);
        let mut full_before = self.stall() == Some(Stall::VolumeFull);
        let patience = CATCH_UP_ELECTIONS * self.peers.settings.election;
        let begun = Instant::now();
        // A position that a quorum had applied at this time.
        let mut behind = None::<(Position, Instant)>;

        loop {
            let is_full = self.handle.is_out_of_room() || self.keyspace.lacks_room_to_follow();
            if is_full && full_before {
                return Some(Stall::VolumeFull);
            }
            full_before = is_full;

            let has_caught_up = timeout(self.peers.settings.election / 2, &mut caught_up).await.is_ok();
            if has_caught_up {
                return None;
            }
            // Without a majority no member catches up, and clients hear of that as "no leader".
            if !is_full && (standing.leader.is_none() || self.standing() != standing) {
                return self.stall().filter(|stall| *stall == Stall::NoProgress && self.standing().leader.is_some());
            }

            let is_ahead = |theirs: &Position| *theirs > self.keyspace.status().applied;
            behind = match behind.filter(|(theirs, _)| is_ahead(theirs)) {
                Some((_, since)) if since.elapsed() >= patience => return Some(Stall::NoProgress),
                // A large deletion, or equally slow disks, delay all members alike.
                None if begun.elapsed() >= patience => return None,
                None => self.applied_by_quorum().await.filter(is_ahead).map(|theirs| (theirs, Instant::now())),
                waiting => waiting,
            };
        }
    }

    async fn applied_by_quorum(&self) -> Option<Position> {
        let ask = |id| async move {
            let answer = timeout(self.peers.settings.election / 2, self.peers.ask(id, &PeerQuestion::Applied)).await;
            if let Ok(PeerAnswer::Applied(position)) = answer { Some((id, position)) } else { None }
        };
        let applied: BTreeMap<_, _> =
            join_all(self.others().into_iter().map(ask)).await.into_iter().flatten().collect();
        applied_by_others(self.id(), &self.view().table, |id| applied.get(&id).copied())
    }
}
