//! The status of a keyspace, and its alarms.

use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::pending::Pending;
use crate::model::reply::{Alarm, Status};
use crate::model::types::Revision;
use crate::mvcc::apply::Reply;
use crate::mvcc::apply::command::Command;

impl Keyspace {
    /// The current state.
    pub fn status(&self) -> Status {
        let head = self.inner.shared.published();
        Status {
            revision: head.revision,
            compacted: head.compacted,
            swept: head.retention.visited(),
            applied: head.position,
            digest: head.digest,
            size_bytes: head.disk.sizes().db_bytes + head.disk.sizes().log_bytes,
            used_bytes: head.used_bytes(),
            db_bytes: head.disk.sizes().db_bytes,
            db_bytes_if_rewritten: head.disk.sizes().db_bytes_if_rewritten,
            member: self.inner.identity.member,
            cluster: self.inner.identity.cluster,
            alarms: self.with_corruption(head.alarms.clone()),
            opened: self.inner.opened.clone(),
        }
    }
}

impl ServerHandle<'_> {
    /// Raises (`true`) or clears an alarm. Replies with the store's revision and whether the alarm was or is raised.
    pub fn set_alarm(self, alarm: Alarm, raised: bool) -> Pending<(Revision, bool)> {
        let done =
            |reply| if let Reply::Done(revision, concerned) = reply { Some((revision, concerned)) } else { None };
        self.0.send(Command::SetAlarm(alarm.member, alarm.kind, raised), done)
    }
}
