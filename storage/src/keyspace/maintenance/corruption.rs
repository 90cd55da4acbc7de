//! Tells what is known about corruption of the database file.

use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::reply::Alarm;
use crate::model::request::AlarmKind;

impl Keyspace {
    /// The worst corruption that a read or a scrub has found in the database file. Meanwhile [`Keyspace::status`] lists
    /// the alarm CORRUPT, which no client can clear.
    ///
    /// An altered value fails only the reads and writes that need its row. After any other corruption the keyspace is
    /// read-only: writes fail with `CorruptAlarm`, and reads are right or fail with `Corrupt`.
    ///
    /// The directory stores the verdict, and the next open then scrubs the whole file. The verdict ends when such a
    /// scrub finds nothing, or a defragmentation succeeds.
    pub fn corruption(&self) -> Option<Error> {
        self.inner.shared.db().verdict().worst().map(|(_, error)| error)
    }

    /// Adds this member's own alarm. It is in no log, so the other members go on.
    pub(crate) fn with_corruption(&self, mut alarms: Vec<Alarm>) -> Vec<Alarm> {
        let alarm = Alarm { member: self.inner.identity.member, kind: AlarmKind::Corrupt };
        if self.corruption().is_some() && !alarms.contains(&alarm) {
            alarms.push(alarm);
        }
        alarms
    }
}
