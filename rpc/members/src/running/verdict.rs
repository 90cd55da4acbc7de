//! Decides by majority which member is wrong when their states differ, and acts on it.

use std::collections::BTreeMap;

use cluster::MemberTable;
use storage::{Alarm, AlarmKind, MemberId};
use tracing::error;

use super::membership::Membership;

/// The result of a comparison, for the member that asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority has the same state.
    Sound,
    /// No answer differs, but too few came.
    Unknown,
    /// A majority has another state.
    Outvoted,
    /// Answers differ, and the voters that could decide are silent.
    Undecided,
    /// All voters have answered, and no state has a majority.
    Split,
}

impl Verdict {
    /// `answers` includes the member's own.
    pub(crate) fn of<T>(
        own: &T,
        answers: &BTreeMap<MemberId, T>,
        table: &MemberTable,
        agree: impl Fn(&T, &T) -> bool,
    ) -> Verdict {
        let has_majority = |one: &T| table.majority(|id| answers.get(&id).is_some_and(|other| agree(one, other)));
        let differing: Vec<&T> = answers.values().filter(|other| !agree(own, other)).collect();
        if has_majority(own) {
            Verdict::Sound
        } else if differing.is_empty() {
            Verdict::Unknown
        } else if differing.into_iter().any(has_majority) {
            Verdict::Outvoted
        } else if table.voters().all(|id| answers.contains_key(&id)) {
            Verdict::Split
        } else {
            Verdict::Undecided
        }
    }
}

impl Membership {
    /// Acts on the verdict about `subject`. A member that is outvoted fetches the state of another.
    pub(super) async fn obey(&self, verdict: Verdict, subject: &str) {
        if verdict != Verdict::Unknown {
            self.peers.metrics.peers.set_differs(verdict != Verdict::Sound);
        }
        match verdict {
            Verdict::Sound | Verdict::Unknown => {}
            Verdict::Outvoted => self.handle.start_over(format!("this member differs from the majority in {subject}")),
            Verdict::Undecided => {
                error!(subject, "members differ; start the missing ones, so that a majority can decide")
            }
            Verdict::Split => {
                error!(subject, "members differ, and no majority agrees; keep one with --force-new-cluster");
                let alarm = Alarm { member: self.id(), kind: AlarmKind::Corrupt };
                // The next comparison tries again.
                drop(self.in_time(self.keyspace.set_alarm(alarm, true)).await);
            }
        }
    }
}
