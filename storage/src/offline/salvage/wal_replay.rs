//! Replays the WAL over a salvaged database file, which may have *hollow* versions: some of their fields are lost.
//!
//! `apply` knows nothing of that, and would take the placeholder of a lost field for its content. So this loop hands it
//! one command at a time:
//!
//! - Before a transaction whose branches are not logged, it evaluates the conditions itself. If a lost field would
//!   decide the branch, the replay stops: every later revision might differ from the one that clients have seen.
//! - After a put, it marks the new version as hollow if that has inherited a lost field.

use crate::db::Hollow;
use crate::engine::commit::decode;
use crate::engine::shared::Shared;
use crate::keyspace::lifecycle::replay::{flush_between_deletions, freeze_active_memtable};
use crate::memtable::Bounds;
use crate::model::error::Error;
use crate::model::request::{Compare, Op, Put, Txn};
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::branches::{Branches, Taken};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::txn::{KEYS_PER_STEP, missing_key_meets, version_meets};
use crate::mvcc::apply::{Effects, Incoming, State, permissions};
use crate::mvcc::read::{FoundVersion, Sources};
use crate::wal::{READ_BYTES, Wal};

/// How far a replay, or a part of it, has got.
pub(super) enum Progress {
    Complete,
    /// A transaction depends on a lost field. The commands before it in its frame were applied, but the state's
    /// position is still that of the previous frame.
    Stopped {
        reason: String,
    },
}

/// Applies the frames that follow the state, until the WAL ends or a transaction depends on a lost field.
pub(super) fn run(
    shared: &Shared,
    state: &mut State,
    wal: &mut dyn Wal,
    bounds: Bounds,
    hollow: &Hollow,
) -> Result<Progress, Error> {
    loop {
        let frames = wal.read(state.applied.position.next(), READ_BYTES)?;
        if frames.is_empty() {
            return Ok(Progress::Complete);
        }

        for stored in frames {
            let (frame, commands) = decode(&stored)?;
            flush_between_deletions(shared, state, &commands, bounds)?;

            let sources = shared.published().sources.clone();
            let incoming = Incoming {
                header: &frame.header,
                position: stored.position,
                digest: state.applied.digest.chain(&stored.bytes),
                commands: &commands,
                len: wal.frame_bytes(stored.bytes.len()),
            };
            let mut replay = FrameReplay { state: &mut *state, sources: &sources, hollow };
            if let stopped @ Progress::Stopped { .. } = replay.apply(&incoming)? {
                return Ok(stopped);
            }

            if bounds.reached(&sources.active) {
                freeze_active_memtable(shared, state)?;
            }
        }
    }
}

/// What the replay of one frame works on.
struct FrameReplay<'a> {
    state: &'a mut State,
    sources: &'a Sources,
    hollow: &'a Hollow,
}

/// The result of a transaction's conditions.
enum Verdict {
    Hold,
    Fail,
    /// No condition fails for sure, and this version has lost a compared field.
    DependOn(FoundVersion),
}

impl FrameReplay<'_> {
    /// Does what `State::apply` does, with the two additions of a salvage.
    fn apply(&mut self, frame: &Incoming<'_>) -> Result<Progress, Error> {
        let mut effects = Effects::default();
        if self.state.begin_frame(self.sources, frame, &mut effects)? {
            let branches_are_valid = self.state.is_state_of_writer(frame.header);
            for command in frame.commands {
                let mut command = command.clone();
                if let Some(needed) = self.decide(&mut command, branches_are_valid)? {
                    let reason = Hollow::reason_to_stop(needed.key(), needed.revision_pair());
                    return Ok(Progress::Stopped { reason });
                }

                let changes_before = self.sources.active.read().changes.len();
                self.state.apply_command(self.sources, &command, true, &mut effects)?;
                self.mark_inherited_losses(&command, changes_before)?;
            }
        }

        self.state.end_frame(frame);
        Ok(Progress::Complete)
    }

    /// Gives a transaction valid branches, so that `apply` evaluates no condition. Returns the hollow version that
    /// prevents this, if any.
    fn decide(&self, command: &mut Command, branches_are_valid: bool) -> Result<Option<FoundVersion>, Error> {
        let Command::Txn(txn, logged) = command.action() else { return Ok(None) };
        if (logged.is_some() && branches_are_valid) || self.is_refused(command)? {
            return Ok(None);
        }

        let mut branches = Branches::default();
        let needed = self.choose(txn, &mut branches)?;
        if let Command::Txn(_, decided) = command.action_mut() {
            *decided = Some(branches);
        }
        Ok(needed)
    }

    /// True if an alarm or RBAC refuses the command, whatever its conditions say.
    fn is_refused(&self, command: &Command) -> Result<bool, Error> {
        if self.state.check_alarms(command).is_err() {
            return Ok(true);
        }
        let Some(caller) = command.caller() else { return Ok(false) };
        Ok(permissions::verdict(&self.state.access, self.sources, caller, command.action())?.is_err())
    }

    /// Adds the branches of a transaction and of those nested in it. Returns the hollow version that prevents this.
    fn choose(&self, txn: &Txn, branches: &mut Branches) -> Result<Option<FoundVersion>, Error> {
        let succeeded = match self.evaluate(&txn.compares)? {
            Verdict::Hold => true,
            Verdict::Fail => false,
            Verdict::DependOn(needed) => return Ok(Some(needed)),
        };

        for op in branches.take(txn, succeeded) {
            if let Op::Txn(nested) = op
                && let Some(needed) = self.choose(nested, branches)?
            {
                return Ok(Some(needed));
            }
        }
        Ok(None)
    }

    /// One intact key that fails a condition decides the branch, whatever the lost fields of other keys were.
    fn evaluate(&self, compares: &[Compare]) -> Result<Verdict, Error> {
        let reader = self.state.newest_reader(self.sources);

        let mut first_hollow = None;
        for compare in compares {
            let mut may_hold = missing_key_meets(compare);
            reader.visit_in_chunks(&compare.range, KEYS_PER_STEP, &mut |found| {
                if self.hollow.leaves_open(found.revision_pair(), &compare.target) {
                    first_hollow.get_or_insert(found);
                    may_hold = true;
                } else {
                    may_hold = version_meets(self.sources, &found, compare)?;
                }
                Ok(may_hold)
            })?;
            if !may_hold {
                return Ok(Verdict::Fail);
            }
        }
        Ok(first_hollow.map_or(Verdict::Hold, Verdict::DependOn))
    }

    /// Marks the versions that the command has just put, if they inherit a lost field from the key's previous version.
    fn mark_inherited_losses(&self, command: &Command, changes_before: usize) -> Result<(), Error> {
        let active = self.sources.active.read();
        let changes = active.changes.iter().skip(changes_before);
        let versions: Vec<_> = changes.filter(|change| !change.is_tombstone()).cloned().collect();
        drop(active);
        if versions.is_empty() {
            return Ok(());
        }

        let mut puts = Vec::new();
        match command.action() {
            Command::Put(put) => puts.push(put),
            Command::Txn(txn, Some(branches)) => executed_puts(txn, &mut branches.taken(), &mut puts)?,
            // The source has sent each version whole.
            Command::Replicate(_) => return Ok(()),
            _ => {}
        }
        assert_eq!(puts.len(), versions.len(), "each executed put adds one version");

        for (put, version) in puts.into_iter().zip(versions) {
            if let Some(previous) = self.sources.get_live(&version.key, just_before(version.at))? {
                self.hollow.put_over(previous.revision_pair(), put, &version.key, version.at);
            }
        }
        Ok(())
    }
}

/// Collects the puts of the taken branches, in the order of their execution.
fn executed_puts<'t>(txn: &'t Txn, taken: &mut Taken<'_>, puts: &mut Vec<&'t Put>) -> Result<(), Error> {
    let (_, ops) = taken.branch(txn)?;
    for op in ops {
        match op {
            Op::Put(put) => puts.push(put),
            Op::Txn(nested) => executed_puts(nested, taken, puts)?,
            Op::Range(_) | Op::DeleteRange(_) => {}
        }
    }
    Ok(())
}

/// The point at which a read sees every change before `at`, but not `at` itself.
fn just_before(at: RevisionPair) -> RevisionPair {
    match at.sub {
        0 => RevisionPair::last_of(Revision(at.main.0 - 1)),
        sub => RevisionPair { main: at.main, sub: sub - 1 },
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::db::{Db, Unknown};
    use crate::fs::{FileSystem, SimFs};
    use crate::model::request::{AlarmKind, CompareResult, CompareTarget, Key, KeyRange, PutValue};
    use crate::model::types::{Digest, MemberId, Position, WriterId};
    use crate::wal::frame::FrameHeader;

    fn put(key: &'static str) -> Put {
        Put::new(key, "x").unwrap()
    }

    /// Puts `then` if all these keys have the value that `put` gives. Its branches are not logged.
    fn if_values(keys: &[&'static str]) -> Txn {
        let compare = |key: &&'static str| Compare {
            range: KeyRange::single(Key::new(*key).unwrap()),
            result: CompareResult::Equal,
            target: CompareTarget::Value("x".into()),
        };
        Txn { compares: keys.iter().map(compare).collect(), success: vec![Op::Put(put("then"))], failure: Vec::new() }
    }

    /// Replays one frame over the key `lost`, whose version at revision 2 has lost its value. Checks whether the replay
    /// stops, the revision that it reaches, and the revisions of the hollow versions.
    #[track_caller]
    fn check(commands: &[Command], stops: bool, revision: i64, hollow_revisions: &[i64]) {
        let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let db = Db::create(&fs, Path::new("/base.redb"), 1 << 20).unwrap();
        let sources = Sources::of_db(db.reader().unwrap());
        let mut state = State::new(db.small_tables().unwrap());
        state.apply_command(&sources, &Command::Put(put("lost")), true, &mut Effects::default()).unwrap();
        let hollow = Hollow::default();
        let unknown = Unknown { value: true, ..Unknown::default() };
        hollow.insert(&"lost".into(), RevisionPair { main: Revision(2), sub: 0 }, unknown, String::new());

        let digest = Digest::default();
        let header = FrameHeader {
            member: MemberId(1),
            generation: 1,
            writer: WriterId(1),
            number: 1,
            applied: Position(0),
            applied_digest: digest,
            time_ms: 0,
        };
        let frame = Incoming { header: &header, position: Position(1), digest, commands, len: 0 };
        let progress = FrameReplay { state: &mut state, sources: &sources, hollow: &hollow }.apply(&frame).unwrap();

        let found: Vec<i64> =
            hollow.by_key().values().flat_map(|versions| versions.keys()).map(|at| at.main.0).collect();
        assert_eq!(matches!(progress, Progress::Stopped { .. }), stops);
        assert_eq!((state.applied.revision.0, found.as_slice()), (revision, hollow_revisions));
    }

    #[test]
    fn a_replay_stops_within_its_frame_at_a_condition_on_a_lost_field() {
        let nested = Txn { success: vec![Op::Txn(if_values(&["lost"]))], ..Txn::default() };
        for txn in [if_values(&["lost"]), nested] {
            check(&[Command::Put(put("a")), Command::Txn(txn, None), Command::Put(put("b"))], true, 3, &[2]);
        }
    }

    #[test]
    fn a_replay_goes_on_if_the_lost_field_decides_nothing() {
        let needing = || Command::Txn(if_values(&["lost"]), None);
        check(&[Command::Txn(if_values(&["lost", "missing"]), None), Command::Put(put("b"))], false, 3, &[2]);
        check(&[Command::Put(put("lost")), needing()], false, 4, &[2]);
        check(&[Command::SetAlarm(MemberId(1), AlarmKind::NoSpace, true), needing()], false, 2, &[2]);
    }

    #[test]
    fn a_loss_that_a_put_inherits_stops_a_later_command_of_the_same_frame() {
        let keep = Put { value: PutValue::Keep, ..put("lost") };
        let both = Txn { success: vec![Op::Put(put("a")), Op::Put(keep.clone())], ..Txn::default() };
        let commands = [Command::Put(keep), Command::Txn(both, None), Command::Txn(if_values(&["lost"]), None)];
        check(&commands, true, 4, &[2, 3, 4]);
    }
}
