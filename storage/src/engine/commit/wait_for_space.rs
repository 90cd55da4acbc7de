//! History yields to puts: while there is history to drop, the committer waits for room instead of refusing.

use std::time::Duration;

use crate::api::error::Error;
use crate::apply::command::Command;
use crate::engine::commit::{Committer, answer};
use crate::engine::queue::Queued;
use crate::engine::shared::Published;
use crate::engine::space;
use crate::recent::cost::command_bytes;

const LOOK_AGAIN: Duration = Duration::from_millis(10);

impl Published {
    /// True if room may still come from history: some is left, or its pages were not counted since it was dropped.
    pub(crate) fn may_yield(&self) -> bool {
        !self.out_of_room && self.alarms.is_empty() && (self.has_history() || self.kept().is_some() && self.uncounted)
    }
}

fn needed_bytes(queued: &Queued) -> u64 {
    if queued.command.needs_room() { command_bytes(queued.bytes as u64) } else { 0 }
}

impl Committer {
    /// Waits until the commands fit or no history is left, and refuses those that still do not fit.
    pub(super) fn await_room(&mut self, commands: &mut Vec<Queued>) -> Result<(), Error> {
        let shared = self.shared.clone();
        let Some(remaining) =
            Some(shared.published()).filter(|head| head.kept().is_some()).map(|head| head.remaining(0))
        else {
            return Ok(());
        };
        let needed: u64 = commands.iter().map(needed_bytes).sum();
        if needed <= remaining {
            return Ok(());
        }
        // No history goes for a command that would not fit an empty store.
        let limit = shared.published().data_limit().bytes;
        let needed: u64 = commands.iter().map(needed_bytes).filter(|bytes| *bytes <= limit).sum();
        shared.publish_base(|head| head.floor_demands.waiting_bytes = needed);
        loop {
            let may_yield = shared.published().may_yield() && !shared.queue.is_ending();
            if space::measure(&shared).is_err() || !may_yield || needed <= shared.published().remaining(0) {
                break;
            }
            // The sweep visits only flushed changes.
            let flushed = shared.published().sources.base.applied().revision;
            self.freeze_if((flushed < self.state.applied.compacted).then_some(self.state.applied.position));
            self.trim()?;
            shared.queue.await_poke(LOOK_AGAIN);
        }
        shared.published().floor_demands.waiting_bytes = 0;
        self.refuse_surplus(commands)
    }

    /// As at the queue's entrance, a refusal raises the alarm only if no useful room is left.
    fn refuse_surplus(&self, commands: &mut Vec<Queued>) -> Result<(), Error> {
        let mut left = self.shared.published().remaining(0);
        let mut fits = |queued: &Queued| left.checked_sub(needed_bytes(queued)).map(|rest| left = rest).is_some();
        let refused: Vec<Queued> = commands.extract_if(.., |queued| !fits(queued)).collect();
        if !refused.is_empty() && left < self.shared.published().budget.useful {
            let command = Command::OutOfRoom(self.writer.member, true);
            commands.push(Queued { bytes: command.bytes()?, command, effort_max: 0, reply: None });
        }
        self.shared.meters.failed.add(refused.len() as u64);
        refused.into_iter().for_each(|queued| answer(queued, Err(Error::NoSpace)));
        Ok(())
    }
}
