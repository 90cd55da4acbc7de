//! Lets the compactor of a Kubernetes apiserver write its key in a full store.
//!
//! An apiserver compacts only after it has written `compact_rev_key`. A store that refuses this put stays full for ever.
//!
//! `apply` refuses every put under NOSPACE, and must go on doing so: members of other releases apply the same log, and
//! so does the replay of an older directory. So the frame lifts the store's own alarms for this one command. An alarm
//! that an operator raised stays in force.

use std::collections::BTreeSet;

use crate::engine::queue::Queued;
use crate::memtable::rows::AlarmRow;
use crate::model::error::Error;
use crate::model::history::COMPACTOR_KEY;
use crate::model::request::{AlarmKind, Op, Put, PutValue};
use crate::model::types::{MemberId, Revision};
use crate::mvcc::apply::State;
use crate::mvcc::apply::command::Command;

/// Its value is a revision in decimal.
const VALUE_BYTES_MAX: usize = 32;
/// The puts that may pass a full store between two compactions. A client that never compacts gains no space by them.
const PASSES_MAX: u32 = 1000;

/// Counts the puts that have passed a full store since the compaction to a revision.
#[derive(Debug, Default)]
pub(crate) struct CompactorPasses {
    compacted: Revision,
    taken: u32,
}

impl CompactorPasses {
    /// False if no pass is left.
    pub(crate) fn take(&mut self, compacted: Revision) -> bool {
        let taken = if self.compacted == compacted { self.taken } else { 0 };
        *self = CompactorPasses { compacted, taken: taken.saturating_add(1) };
        taken < PASSES_MAX
    }
}

/// True if the command puts a revision to the compactor's key, and adds no other data.
pub(crate) fn is_compactor_put(command: &Command) -> bool {
    let is_its_put = |put: &Put| {
        put.key.bytes() == COMPACTOR_KEY && matches!(&put.value, PutValue::Set(value) if value.len() <= VALUE_BYTES_MAX)
    };
    match command.action() {
        Command::Put(put) => is_its_put(put),
        Command::Txn(txn, _) => {
            matches!(txn.success.as_slice(), [Op::Put(put)] if is_its_put(put))
                && txn.failure.iter().all(|op| matches!(op, Op::Range(_)))
        }
        _ => false,
    }
}

/// Surrounds each put of the compactor in a frame with commands that clear the store's own alarms and raise them again.
pub(crate) fn lift_alarms(state: &State, commands: Vec<Queued>) -> Result<Vec<Queued>, Error> {
    if !commands.iter().any(|queued| is_compactor_put(&queued.command)) {
        return Ok(commands);
    }
    let own = state.alarms.iter().filter(|(_, alarm)| *alarm == AlarmRow::NoSpace);
    let mut raised: BTreeSet<MemberId> = own.map(|(member, _)| *member).collect();

    let mut frame = Vec::new();
    for queued in commands {
        match queued.command.action() {
            Command::OutOfSpace(member, true) => drop(raised.insert(*member)),
            Command::OutOfSpace(member, false) | Command::SetAlarm(member, AlarmKind::NoSpace, false) => {
                raised.remove(member);
            }
            _ => {}
        }
        if is_compactor_put(&queued.command) {
            frame.extend(alarm_commands(&raised, Alarms::Clear)?);
            frame.push(queued);
            frame.extend(alarm_commands(&raised, Alarms::Raise)?);
        } else {
            frame.push(queued);
        }
    }
    Ok(frame)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Alarms {
    Clear,
    Raise,
}

fn alarm_commands(members: &BTreeSet<MemberId>, alarms: Alarms) -> Result<Vec<Queued>, Error> {
    members.iter().map(|member| Queued::unanswered(Command::OutOfSpace(*member, alarms == Alarms::Raise))).collect()
}
