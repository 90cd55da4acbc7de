//! The *notes* of a message: facts that travel in fields which raft does not read for that kind of message.
//!
//! A release that does not know a note sends zero in its field, and ignores the field. So zero means "unknown". The
//! table shows which field carries which note; `MessageNotes` explains the notes.
//!
//! | message | `reject_hint` | `log_term` | `index` | `commit_term` | `reject` |
//! |---|---|---|---|---|---|
//! | append | leader's tick + 1 | | | | |
//! | heartbeat | leader's tick + 1 | `committed_term` | `pin.index` | `pin.fetcher` | `is_commit_everywhere` |
//! | heartbeat response | `is_reluctant` | `report` | `pin.index` | `pin.fetcher` | |
//! | proposal | | `echo.term` | `echo.tick` | | |
//! | ReadIndex request | | `asked_in` | | | |
//! | pre-vote response | `has_just_had_leader` | | | | |

use raft::prelude::{Message, MessageType};
use storage::MemberId;

/// A leader's term and tick count, which serve as a timestamp that needs no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaderTick {
    pub(super) term: u64,
    pub(super) tick: u64,
}

/// Asks the receiver to keep the log entries after `index`, which `fetcher` needs once it has fetched a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PinNote {
    pub(super) fetcher: MemberId,
    pub(super) index: u64,
}

/// What a follower tells its leader about writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FollowerReport {
    /// The follower has fsynced every entry that it has received.
    pub(super) is_synced: bool,
    /// The follower's proposals do not come back from the leader as log entries.
    pub(super) has_lost_proposals: bool,
    /// The follower cannot reach a quorum that excludes the leader.
    pub(super) needs_leader: bool,
}

impl FollowerReport {
    fn from_bits(bits: u64) -> FollowerReport {
        FollowerReport { is_synced: bits & 1 != 0, has_lost_proposals: bits & 2 != 0, needs_leader: bits & 4 != 0 }
    }

    fn bits(self) -> u64 {
        u64::from(self.is_synced) | (u64::from(self.has_lost_proposals) << 1) | (u64::from(self.needs_leader) << 2)
    }
}

/// The notes of one message, by its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageNotes {
    Append {
        sent_at: Option<LeaderTick>,
    },
    Heartbeat {
        sent_at: Option<LeaderTick>,
        /// The term of the leader's entry at the heartbeat's commit index. The receiver compares it with its own log.
        committed_term: Option<u64>,
        /// Every member has the entry at the heartbeat's commit index.
        is_commit_everywhere: bool,
        pin: Option<PinNote>,
    },
    HeartbeatAnswer {
        /// The sender prefers not to lead: it has `--avoid-leadership`, is stopping, or has resigned recently.
        is_reluctant: bool,
        report: FollowerReport,
        pin: Option<PinNote>,
    },
    Proposal {
        /// The latest tick of the leader that the proposer has received.
        echo: Option<LeaderTick>,
    },
    ReadQuestion {
        /// The follower's term when it sent the ReadIndex request. It proves that the follower knew no later term when
        /// the client's read began.
        asked_in: Option<u64>,
    },
    PreVoteAnswer {
        /// The sender has known a leader within the last election timeout.
        has_just_had_leader: bool,
    },
    /// The other kinds have no notes.
    Other,
}

impl MessageNotes {
    pub(super) fn read(message: &Message) -> MessageNotes {
        let &Message { term, index, log_term, commit_term, reject, reject_hint, .. } = message;
        let sent_at = reject_hint.checked_sub(1).map(|tick| LeaderTick { term, tick });
        let told_term = (log_term > 0).then_some(log_term);
        let pin = (commit_term > 0).then_some(PinNote { fetcher: MemberId(commit_term), index });

        match message.msg_type {
            MessageType::MsgAppend => Self::Append { sent_at },
            MessageType::MsgHeartbeat => {
                Self::Heartbeat { sent_at, committed_term: told_term, is_commit_everywhere: reject, pin }
            }
            MessageType::MsgHeartbeatResponse => Self::HeartbeatAnswer {
                is_reluctant: reject_hint > 0,
                report: FollowerReport::from_bits(log_term),
                pin,
            },
            MessageType::MsgPropose => Self::Proposal { echo: told_term.map(|term| LeaderTick { term, tick: index }) },
            MessageType::MsgReadIndex => Self::ReadQuestion { asked_in: told_term },
            MessageType::MsgRequestPreVoteResponse => Self::PreVoteAnswer { has_just_had_leader: reject_hint > 0 },
            _ => Self::Other,
        }
    }

    /// Stores the notes in fields of `message` that raft does not read. The message type must match this variant.
    pub(super) fn write(self, message: &mut Message) {
        let tick_field = |sent_at: Option<LeaderTick>| sent_at.map_or(0, |moment| moment.tick + 1);
        let pin_fields = |pin: Option<PinNote>| pin.map_or((0, 0), |pin| (pin.fetcher.0, pin.index));

        match self {
            Self::Append { sent_at } => message.reject_hint = tick_field(sent_at),
            Self::Heartbeat { sent_at, committed_term, is_commit_everywhere, pin } => {
                message.reject_hint = tick_field(sent_at);
                message.log_term = committed_term.unwrap_or(0);
                message.reject = is_commit_everywhere;
                (message.commit_term, message.index) = pin_fields(pin);
            }
            Self::HeartbeatAnswer { is_reluctant, report, pin } => {
                message.log_term = report.bits();
                message.reject_hint = is_reluctant.into();
                (message.commit_term, message.index) = pin_fields(pin);
            }
            Self::Proposal { echo } => {
                LeaderTick { term: message.log_term, tick: message.index } = echo.unwrap_or_default()
            }
            Self::ReadQuestion { asked_in } => message.log_term = asked_in.unwrap_or(0),
            Self::PreVoteAnswer { has_just_had_leader } => message.reject_hint = has_just_had_leader.into(),
            Self::Other => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_note_keeps_its_field_and_zeros_tell_nothing() {
        use MessageNotes::*;
        use MessageType::*;
        let moment = Some(LeaderTick { term: 7, tick: 20 });
        let pin = Some(PinNote { fetcher: MemberId(3), index: 90 });
        let heartbeat = Heartbeat { sent_at: moment, committed_term: Some(6), is_commit_everywhere: true, pin };
        let bare = Heartbeat { sent_at: None, committed_term: None, is_commit_everywhere: false, pin: None };
        let untold = FollowerReport::default();
        let synced = FollowerReport { is_synced: true, ..untold };
        let lost = FollowerReport { has_lost_proposals: true, ..untold };
        let alone = FollowerReport { needs_leader: true, ..untold };

        // The fields are in the order of the table.
        for (msg_type, notes, fields) in [
            (MsgAppend, Append { sent_at: moment }, [21, 0, 0, 0, 0]),
            (MsgAppend, Append { sent_at: None }, [0; 5]),
            (MsgHeartbeat, heartbeat, [21, 6, 90, 3, 1]),
            (MsgHeartbeat, bare, [0; 5]),
            (MsgHeartbeatResponse, HeartbeatAnswer { is_reluctant: true, report: synced, pin }, [1, 1, 90, 3, 0]),
            (MsgHeartbeatResponse, HeartbeatAnswer { is_reluctant: false, report: lost, pin }, [0, 2, 90, 3, 0]),
            (MsgHeartbeatResponse, HeartbeatAnswer { is_reluctant: false, report: alone, pin }, [0, 4, 90, 3, 0]),
            (MsgHeartbeatResponse, HeartbeatAnswer { is_reluctant: false, report: untold, pin: None }, [0; 5]),
            (MsgPropose, Proposal { echo: moment }, [0, 7, 20, 0, 0]),
            (MsgPropose, Proposal { echo: None }, [0; 5]),
            (MsgReadIndex, ReadQuestion { asked_in: Some(7) }, [0, 7, 0, 0, 0]),
            (MsgReadIndex, ReadQuestion { asked_in: None }, [0; 5]),
            (MsgRequestPreVoteResponse, PreVoteAnswer { has_just_had_leader: true }, [1, 0, 0, 0, 0]),
            (MsgRequestPreVoteResponse, PreVoteAnswer { has_just_had_leader: false }, [0; 5]),
        ] {
            let mut message = Message { msg_type, term: 7, ..Message::default() };
            notes.write(&mut message);

            let Message { reject_hint, log_term, index, commit_term, reject, .. } = message;
            assert_eq!([reject_hint, log_term, index, commit_term, reject.into()], fields, "{notes:?}");
            assert_eq!(MessageNotes::read(&message), notes);
        }
    }
}
