//! Periodically passes the members' health to `HealthRules`, and executes the actions that it returns.

use std::sync::Arc;

use cluster::guards::health::{FreeSpace, HealthAction, HealthRules, HealthTable, MemberHealth, PeerHealth, Stall};
use rpc_net::threads::until_aligned_tick;
use rpc_wire::status;
use storage::wal::Standing;
use storage::{Alarm, AlarmKind, Keyspace};
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{error, info, warn};

use super::membership::Membership;

/// The warning for a nearly full volume. The member passes readiness probes, so that clients can still delete keys.
pub(super) const VOLUME_SHORT: &str =
    "the volume of this member is nearly full, so it refuses puts; free space on it or enlarge it";

/// Returns why the disk accepts no writes: the data directory is gone, the operating system refuses writes to the WAL,
/// or the disk is stalled. Returns `None` for a healthy disk.
pub(super) fn disk_trouble(keyspace: &Keyspace) -> Option<String> {
    let loss = keyspace.server().directory_loss().map(|loss| loss.to_string());
    let refusal = || keyspace.wal_refusal().map(|refusal| refusal.to_string());
    loss.or_else(refusal).or_else(|| keyspace.disk_stall().map(|wait| wait.to_string()))
}

impl Membership {
    /// Returns why this member is stalled (cannot log or apply writes); `None` if it is not.
    pub fn stall(&self) -> Option<Stall> {
        *self.stall.borrow()
    }

    /// Returns the fault that health probes, `status` and the stall metric report; `None` if there is none. It also
    /// covers faults that do not take the member out of service: a troubled disk, and writes that do not commit.
    pub(super) fn stall_reason(&self) -> Option<String> {
        let stall = || self.stall().map(|stall| stall.to_string());
        let blockage = || self.handle.write_blockage().map(|blockage| blockage.to_string());
        disk_trouble(&self.keyspace).or_else(stall).or_else(blockage)
    }

    /// Returns an error if this member is stalled and another voter serves, so that the client goes there. If no other
    /// voter serves, the call is let through and waits, as on a single node.
    pub(super) fn check_not_stalled(&self) -> Result<(), Status> {
        match self.stall() {
            Some(stall) if self.with_health_table(|table| table.does_another_serve()) => Err(self.stall_refusal(stall)),
            _ => Ok(()),
        }
    }

    /// Builds the gRPC error of a stalled member. It names a lost data directory or a refused WAL write if there is
    /// one, or else `stall`.
    pub(super) fn stall_refusal(&self, stall: Stall) -> Status {
        match (self.keyspace.server().directory_loss(), self.keyspace.wal_refusal()) {
            (Some(loss), _) => status::stalled(&loss),
            (None, Some(refusal)) => status::stalled(&refusal),
            (None, None) => status::stalled(&stall),
        }
    }

    /// Returns the term and leader that clients and metrics see. A stalled leader reports no leader, because it may
    /// have been replaced.
    pub(super) fn shown_standing(&self) -> Standing {
        let standing = self.standing();
        let is_doubtful = standing.leader == Some(self.id()) && self.stall().is_some();
        if is_doubtful { Standing { leader: None, ..standing } } else { standing }
    }

    pub(super) fn health(&self) -> MemberHealth {
        MemberHealth::of(&self.keyspace, &self.handle, self.stall(), self.peers.is_callable())
    }

    pub(crate) fn with_health_table<T>(&self, read: impl FnOnce(&HealthTable<'_>) -> T) -> T {
        let view = self.view();
        read(&HealthTable {
            id: self.id(),
            standing: view.standing,
            members: &view.table,
            own: self.health(),
            peers: self.others().into_iter().map(|id| (id, self.peers.health_of(id))).collect(),
            alarms: HealthTable::alarms_of(&self.keyspace, self.has_sticky_alarms),
            reluctant: self.handle.reluctant(),
        })
    }

    pub(super) async fn follow_health_rules(self: Arc<Self>) {
        let mut rules = HealthRules::default();
        let mut was_short = false;
        let mut last_applied = None;
        let mut is_at_rest = false;
        loop {
            let settings = &self.peers.settings;
            sleep(until_aligned_tick(if is_at_rest { settings.election / 4 } else { settings.heartbeat })).await;
            // A member whose data directory is gone has left Raft for good, so mark it as stalled and end this task.
            if self.keyspace.server().directory_loss().is_some() {
                return self.set_stall(Some(Stall::NoProgress));
            }

            self.peers.metrics.peers.set_stalled(self.stall_reason().is_some());
            let is_short = self.keyspace.maintenance().is_volume_short();
            match (std::mem::replace(&mut was_short, is_short), is_short) {
                (false, true) => warn!("{VOLUME_SHORT}"),
                (true, false) => info!("the volume of this member has space for puts again"),
                _ => {}
            }

            let election = self.peers.settings.election;
            let actions = self.with_health_table(|table| {
                is_at_rest =
                    last_applied.replace(table.own.applied) == Some(table.own.applied) && table.is_healthy(table.id);
                // If this volume is nearly full, probe the peers now. Their clients' puts are replicated here too, and
                // `HealthRules` needs the peers' free space to tell whether a quorum can do without this volume.
                if table.own.free_space != FreeSpace::Enough {
                    self.peers.hasten_probes();
                }
                let absent = table.peers.iter().filter(|(_, health)| matches!(health, PeerHealth::Absent));
                self.handle.set_absent(absent.map(|(id, _)| *id).collect());
                rules.tick(self.started.elapsed(), election, table)
            });
            for action in actions {
                // Limit the wait, because the Raft thread may hang. The rules repeat an action that has had no effect.
                drop(timeout(election, self.execute(action)).await);
            }
        }
    }

    async fn execute(&self, action: HealthAction) {
        match action {
            HealthAction::SetStall(stall) => self.set_stall(stall),
            HealthAction::SetVolumeNeeded(is_needed) => {
                self.keyspace.replica().set_volume_needed(is_needed);
                if is_needed {
                    warn!(
                        "no quorum of members has free space, so this member raises NOSPACE; delete keys, or enlarge the volumes"
                    );
                }
            }
            HealthAction::ShedLog => self.handle.shed_log(),
            HealthAction::StepDown => self.handle.hand_over(None).await,
            HealthAction::StepDownTo(successor) => self.handle.hand_over(Some(successor)).await,
            HealthAction::TransferTo(successor) => {
                let to = self.peers.label(successor);
                info!(%to, "this member hands the leadership on, because a quorum cannot call it");
                self.handle.hand_over(Some(successor)).await;
            }
            HealthAction::GiveWayTo(successor) => {
                let to = self.peers.label(successor);
                info!(%to, "this member hands the leadership on, because it has --avoid-leadership, or is stopping");
                self.handle.hand_over(Some(successor)).await;
            }
            HealthAction::ClearAlarm(member) => {
                drop(self.keyspace.server().set_alarm(Alarm { member, kind: AlarmKind::NoSpace }, false).await);
            }
            HealthAction::ClearShortage(member) => {
                if self.keyspace.replica().clear_shortage_of(member).await == Ok(true) {
                    info!(member = self.peers.label(member), "cleared the NOSPACE alarm of an absent member");
                }
            }
        }
    }

    fn set_stall(&self, stall: Option<Stall>) {
        self.stall.send_replace(stall);
        self.peers.metrics.peers.set_stalled(self.stall_reason().is_some());
        self.peers.metrics.peers.set_role(self.role(self.shown_standing().leader));
        match stall.and(self.stall_reason()) {
            Some(reason) => error!("{reason}; its watches end, and it is not ready"),
            None => info!("this member serves again"),
        }
    }
}
