//! The rules that hold whenever the planner has chosen an action.

use crate::engine::commit::own_frame::OwnFrame;
use crate::engine::commit::planner::in_flight::{COMMANDS_MAX, FRAMES_MAX};
use crate::engine::commit::planner::{Action, Awaited, Memory, Planner, StoreState, TopUp, Wait};
use crate::engine::queue::{QueueEnd, Queued};

impl Planner {
    /// Panics if a rule is broken. `action` was chosen for `state`, and is not executed yet.
    pub(super) fn check_invariants(&self, action: &Action, state: &StoreState) {
        if state.peers.is_none() {
            assert!(self.in_flight.is_empty(), "a single node has no frame in flight between two actions");
        }

        match action {
            Action::Commit(frame) => {
                self.check_frame(frame, state);
                self.check_overlap(frame, state);
            }
            Action::Propose(_) => assert!(self.in_flight.is_all_proposed(), "a proposal leaves no new frame behind"),
            Action::Follow => {
                assert!(
                    state.peers.is_some_and(|peers| peers.has_committed_frame),
                    "only a committed frame is applied"
                );
                assert!(!matches!(state.memory, Memory::Full | Memory::Stuck), "a committed frame waits for memory");
            }
            Action::Flush | Action::Rest => assert!(state.frozen.is_none(), "a running flush comes first"),
            Action::Trim => assert!(self.round.arrived.is_some(), "the log is trimmed before the admission"),
            Action::Wait(wait) => self.check_wait(*wait),
            Action::Stop(QueueEnd::Orderly) => {
                self.check_round_is_over();
                let is_drained = !state.has_queued && self.parking.is_empty() && self.in_flight.is_empty();
                assert!(is_drained, "every command has its reply before an orderly stop");
            }
            Action::Stop(QueueEnd::Abrupt) => assert!(state.end.is_some(), "the committer stops only on request"),
        }
    }

    fn check_frame(&self, frame: &OwnFrame, state: &StoreState) {
        assert!(self.round.arrived.is_none(), "the admission comes before the frames");
        assert!(state.memory != Memory::Full, "a frame waits for memory");

        if state.memory == Memory::Stuck {
            let needs_no_memory = frame.commands.iter().all(|queued| queued.command.needs_no_memory());
            assert!(needs_no_memory && frame.expiries.is_empty(), "nothing is added while memory and disk are full");
        }
        if self.own_deletions.is_some() {
            let only_renews = frame.commands.iter().all(Queued::is_renewal);
            assert!(only_renews && frame.expiries.is_empty(), "only renewals pass the deletions that wait");
        }
    }

    fn check_overlap(&self, frame: &OwnFrame, state: &StoreState) {
        if self.in_flight.is_empty() {
            return;
        }

        assert!(state.peers.is_some(), "only the frames of a member overlap");
        assert!(self.in_flight.is_all_proposed(), "a frame is proposed before the next is planned");
        assert!(frame.expiries.is_empty(), "expiries are planned on the effects of all earlier frames");
        assert!(self.in_flight.frames().count() < FRAMES_MAX, "the frame has a slot in flight");
        assert!(self.in_flight.commands().count() + frame.commands.len() <= COMMANDS_MAX, "only small frames overlap");
    }

    fn check_wait(&self, wait: Wait) {
        match wait.awaited {
            Awaited::Commands if self.round.top_up == TopUp::Taking => {
                assert!(self.round.arrived.is_none(), "a top-up overwrites no commands");
            }
            Awaited::Commands => self.check_round_is_over(),
            Awaited::InFlight => assert!(!self.in_flight.is_empty(), "only a frame in flight can free a slot"),
            Awaited::Slowdown | Awaited::Flush { .. } | Awaited::DeletionSpace(_) => {}
        }

        if wait.timeout.is_none() {
            let is_idle = wait.awaited == Awaited::Commands && self.in_flight.is_empty() && !self.lacks_space;
            assert!(is_idle, "only an idle committer sleeps without a timeout");
        }
    }

    fn check_round_is_over(&self) {
        assert!(self.round.arrived.is_none() && self.ready.is_empty(), "a round leaves no admitted command behind");
        assert!(
            self.round.pending_stage.is_none() && self.own_deletions.is_none(),
            "a round leaves no deletion behind"
        );
    }
}
