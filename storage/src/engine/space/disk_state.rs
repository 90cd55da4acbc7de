//! The conditions of the disk, and the events that begin and end them. A store can be in several at once.
//!
//! | condition | begins with | ends with | meanwhile |
//! |---|---|---|---|
//! | `CommitBlocked` | `CommitLackedSpace` | `Committed` | Puts are refused, and nobody waits for a flush. |
//! | `Alarm` | `AlarmRaised` | `AlarmCleared` | This member's NOSPACE stops the puts of all members. |
//! | `VolumeShort` | `VolumeFilled` | `VolumeFreed` | A member refuses its own clients' puts. |
//! | `Overrun` | `AppliedBeyondLimit` | `BelowLimit` | A member frees space for the puts of others, which cannot wait. |
//! | `BallastShort` | `BallastSpent` | `BallastRefilled` | `status` warns that a full volume could block deletions. |
//!
//! The WAL owns its own two faults, because a member writes it before the keyspace opens: a refused write and a lost
//! directory. See `wal/local/open_files.rs`.

/// A row of the table above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskCondition {
    CommitBlocked,
    Alarm,
    VolumeShort,
    Overrun,
    BallastShort,
}

/// The only way to change a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskEvent {
    CommitLackedSpace,
    Committed,
    AlarmRaised,
    AlarmCleared,
    VolumeFilled,
    VolumeFreed,
    AppliedBeyondLimit,
    BelowLimit,
    BallastSpent,
    BallastRefilled,
}

/// A set of conditions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DiskState(u8);

impl DiskState {
    pub(super) fn has(self, condition: DiskCondition) -> bool {
        self.with(condition) == self
    }

    pub(super) fn after(self, event: DiskEvent) -> DiskState {
        match event {
            DiskEvent::CommitLackedSpace => self.with(DiskCondition::CommitBlocked),
            DiskEvent::Committed => self.without(DiskCondition::CommitBlocked),
            DiskEvent::AlarmRaised => self.with(DiskCondition::Alarm),
            DiskEvent::AlarmCleared => self.without(DiskCondition::Alarm),
            DiskEvent::VolumeFilled => self.with(DiskCondition::VolumeShort),
            DiskEvent::VolumeFreed => self.without(DiskCondition::VolumeShort),
            DiskEvent::AppliedBeyondLimit => self.with(DiskCondition::Overrun),
            DiskEvent::BelowLimit => self.without(DiskCondition::Overrun),
            DiskEvent::BallastSpent => self.with(DiskCondition::BallastShort),
            DiskEvent::BallastRefilled => self.without(DiskCondition::BallastShort),
        }
    }

    fn with(self, condition: DiskCondition) -> DiskState {
        DiskState(self.0 | 1 << condition as u8)
    }

    fn without(self, condition: DiskCondition) -> DiskState {
        DiskState(self.0 & !(1 << condition as u8))
    }
}

#[cfg(test)]
mod tests {
    use super::DiskCondition::*;
    use super::DiskEvent::*;
    use super::*;

    const TABLE: &[(DiskCondition, DiskEvent, DiskEvent)] = &[
        (CommitBlocked, CommitLackedSpace, Committed),
        (Alarm, AlarmRaised, AlarmCleared),
        (VolumeShort, VolumeFilled, VolumeFreed),
        (Overrun, AppliedBeyondLimit, BelowLimit),
        (BallastShort, BallastSpent, BallastRefilled),
    ];

    #[test]
    fn every_event_changes_every_state_as_the_table_says() {
        let rows: Vec<_> = include_str!("disk_state.rs").lines().filter(|line| line.starts_with("//! | `")).collect();
        assert_eq!(rows.len(), TABLE.len());

        for (row, &(condition, begin, end)) in rows.iter().zip(TABLE) {
            assert!(row.starts_with(&format!("//! | `{condition:?}` | `{begin:?}` | `{end:?}` |")), "{row}");
            for state in (0..1 << TABLE.len()).map(DiskState) {
                for event in TABLE.iter().flat_map(|row| [row.1, row.2]) {
                    let expected = event == begin || (state.has(condition) && event != end);
                    assert_eq!(
                        state.after(event).has(condition),
                        expected,
                        "{condition:?} in {state:?} after {event:?}"
                    );
                }
            }
        }
    }
}
