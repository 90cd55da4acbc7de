//! Names the cause of a write that lacks space.

use std::time::Duration;

use rpc_state::metrics::{FullCause, FullStore};
use rpc_wire::status::{self, CAUSE_BYTES_MAX};
use storage::{AlarmKind, Error};
use tokio::time::timeout;
use tonic::Status;

use crate::context::Context;

/// How long a refusal waits for the count that finds its cause. Only the first refusals of a full store wait.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

const UNKNOWN: &str = "the quota or the volume is full; `sternpost status` shows what takes the space";
const ONLY_THE_ALARM: &str = "the alarm NOSPACE is raised, although this server has space; `sternpost status` \
    shows which member raised it, and `sternpost alarm disarm` clears an alarm that outlasts its cause";

impl Context {
    /// etcd's error for a full store, with the cause and the next step beside it.
    pub(crate) async fn no_space(&self) -> Status {
        status::with_cause(self.errors().report(&Error::NoSpace), &self.cause_of_no_space().await)
    }

    async fn cause_of_no_space(&self) -> String {
        if let Some(refusal) = self.keyspace.wal_refusal() {
            return refusal.to_string();
        }
        if let Some(shortage) = self.config.node.volume_shortage() {
            return shortage.to_owned();
        }

        let space = &self.config.state.metrics.space;
        let status = self.keyspace.status();
        // Compacted revisions may be gone by now, and "try again shortly" would then be wrong.
        let is_current = space
            .full_store()
            .is_some_and(|known| known.compacted == status.compacted && known.cause != FullCause::Compacted);
        if !is_current && timeout(COUNT_TIMEOUT, space.ask_for_cause()).await.is_err() {
            return UNKNOWN.to_owned();
        }

        let has_alarm = || self.keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace);
        match space.full_store() {
            Some(full_store) => self.advice(&full_store),
            None if has_alarm() => ONLY_THE_ALARM.to_owned(),
            None => UNKNOWN.to_owned(),
        }
    }

    /// With RBAC, a writer may have no right to learn other keys. `top` shows the prefix to those who have it.
    fn advice(&self, full_store: &FullStore) -> String {
        let advice = full_store.advice(!self.keyspace.server().access().is_enabled());
        if advice.len() <= CAUSE_BYTES_MAX { advice } else { full_store.advice(false) }
    }
}
