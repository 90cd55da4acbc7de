//! Logs changes of the keyspace's state: alarms and compactions.

use parking_lot::Mutex;
use storage::{AlarmKind, Keyspace, Status};
use tracing::{error, info, warn};

use super::keyspace::{alarm_name, data_limit, limit_source};

/// The state at the last call.
#[derive(Debug, Default)]
pub struct StateLog(Mutex<Option<Status>>);

impl StateLog {
    /// Logs the changes since the last call. The first call logs the alarms that survived a restart.
    pub fn log_changes(&self, keyspace: &Keyspace, quota_bytes: i64) {
        let mut last = self.0.lock();
        let now = keyspace.status();
        let limit = data_limit(keyspace, quota_bytes);
        let before = last.take().unwrap_or_else(|| Status { alarms: Vec::new(), ..now.clone() });
        let used_bytes = now.used_bytes;
        let limit_bytes = limit.bytes;
        let limit = limit_source(limit);
        if now.compacted > before.compacted {
            info!(revision = %now.compacted, current = %now.revision, used_bytes, "compacted");
        }
        for alarm in now.alarms.iter().filter(|alarm| !before.alarms.contains(alarm)) {
            match alarm.kind {
                AlarmKind::NoSpace => warn!(used_bytes, limit_bytes, %limit, "alarm NOSPACE raised: puts are refused"),
                AlarmKind::Corrupt => error!("alarm CORRUPT raised"),
            }
        }
        for alarm in before.alarms.iter().filter(|alarm| !now.alarms.contains(alarm)) {
            info!(used_bytes, limit_bytes, %limit, "alarm {} cleared", alarm_name(alarm.kind));
        }
        *last = Some(now);
    }
}
