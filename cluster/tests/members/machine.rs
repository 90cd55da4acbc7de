//! The machine of one member: its disk, its clock, and the phase of its process.

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use cluster::Departure;
use kit::Rng;
use storage::fs::SimFs;
use storage::fs::sim::CrashStyle;
use storage::{Environment, MemberId, Revision};

use crate::clock::{MachineClock, SeededEntropy, WorldTime};
use crate::copies::Transfer;
use crate::process::Process;

pub(crate) enum Phase {
    Off,
    Starting(JoinHandle<Result<Process, Departure>>),
    Running(Process),
    /// It is behind, and asks for a copy at this time.
    Behind(Duration),
    Fetching(Transfer),
    /// It has said what it needs, and waits for an operator.
    Ended(Departure),
}

/// What was done to a member's directory, as far as it excuses the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Sound,
    /// The member may lag or end.
    Full,
    /// The directory is an old copy. The member may end.
    WentBack,
    /// It has applied writes that the majority has lost. The member may end, and nothing that it says is judged.
    Odd,
}

pub(crate) struct Machine {
    pub(crate) id: MemberId,
    pub(crate) disk: SimFs,
    pub(crate) clock: Arc<MachineClock>,
    entropy: Arc<SeededEntropy>,
    pub(crate) phase: Phase,
    pub(crate) condition: Condition,
    /// The changes of its process are in the ledger up to here.
    pub(crate) observed: Revision,
    /// The copies of the state that it has received.
    pub(crate) copies: usize,
}

impl Machine {
    pub(crate) fn new(id: MemberId, time: &WorldTime, seed: u64) -> Machine {
        Machine {
            id,
            disk: SimFs::new(),
            clock: Arc::new(MachineClock::new(time.clone())),
            entropy: Arc::new(SeededEntropy(Mutex::new(Rng::new(seed)))),
            phase: Phase::Off,
            condition: Condition::Sound,
            observed: Revision::FIRST,
            copies: 0,
        }
    }

    pub(crate) fn environment(&self) -> Environment {
        Environment { fs: Arc::new(self.disk.clone()), clock: self.clock.clone(), entropy: self.entropy.clone() }
    }

    pub(crate) fn process(&self) -> Option<&Process> {
        if let Phase::Running(process) = &self.phase { Some(process) } else { None }
    }

    /// The number of former segments of its log that hold values.
    pub(crate) fn value_files(&self) -> usize {
        self.disk.files().iter().filter(|file| file.extension().is_some_and(|kind| kind == "val")).count()
    }

    /// Ends the process, and loses what was not synced.
    pub(crate) fn cut_power(&mut self, seed: u64) {
        self.disk.freeze();
        self.disk = self.disk.crash(CrashStyle::Sectors, seed);
        self.phase = Phase::Off;
        self.observed = Revision::FIRST;
    }

    pub(crate) fn describe(&self) -> String {
        let phase = match &self.phase {
            Phase::Off => "off".to_owned(),
            Phase::Starting(_) => "starting".to_owned(),
            Phase::Running(Process { keyspace, handle }) => {
                let status = keyspace.status();
                let standing = handle.view().borrow().standing;
                let committed = handle.store().committed();
                format!(
                    "{standing:?}, committed {committed}, applied {}, revision {}, alarms {:?}",
                    status.applied, status.revision, status.alarms
                )
            }
            Phase::Behind(_) => "behind".to_owned(),
            Phase::Fetching(transfer) => format!("fetching from member {}", transfer.source.0),
            Phase::Ended(departure) => format!("ended: {departure}"),
        };
        format!("member {} ({:?}): {phase}", self.id.0, self.condition)
    }
}
