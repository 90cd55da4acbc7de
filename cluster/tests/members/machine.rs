//! The machine of one member: its disk, its clock, and the phase of its process.

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use kit::Rng;
use storage::fs::SimFs;
use storage::fs::sim::CrashStyle;
use storage::{Environment, MemberId, Revision};

use crate::clock::{MachineClock, SeededEntropy, WorldTime};
use crate::entry_search::EntrySearch;
use crate::flags::ServerFlags;
use crate::launch::{Inquiry, NoStart, StartOrders};
use crate::process::Process;
use crate::transfers::Transfer;

pub(crate) enum Phase {
    Off,
    Starting(JoinHandle<Result<Process, NoStart>>),
    Running(Box<Process>),
    Searching(EntrySearch),
    /// It asks for a snapshot at this time.
    Behind(Duration, Box<Inquiry>),
    Fetching(Transfer),
    /// It has said what it needs, and waits for an operator.
    Ended(String),
}

/// What was done to a member's directory, as far as it excuses the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Sound,
    /// The member may lag or end.
    Full,
    /// The directory is an old copy, another member's, or empty. The member may end.
    Mistaken,
    /// It has applied writes that the quorum has lost. The member may end, and none of its answers is checked.
    Odd,
    /// A sound member of another cluster. It must have only that cluster's keys.
    Foreign,
    /// The directory is of an earlier installation, and must have only its keys. The member may end, and has no clients.
    Leftover,
}

impl Condition {
    pub(crate) fn may_end(self) -> bool {
        !matches!(self, Condition::Sound | Condition::Foreign)
    }
}

pub(crate) struct Machine {
    /// The member that it has last run as.
    pub(crate) id: MemberId,
    pub(crate) flags: ServerFlags,
    pub(crate) orders: StartOrders,
    pub(crate) disk: SimFs,
    pub(crate) clock: Arc<MachineClock>,
    entropy: Arc<SeededEntropy>,
    pub(crate) phase: Phase,
    pub(crate) condition: Condition,
    /// A row of its database file was corrupted, so a read may fail.
    pub(crate) has_corrupt_row: bool,
    /// The changes of its process are in the ledger up to here.
    pub(crate) observed: Revision,
    /// The snapshots that it has received.
    pub(crate) snapshots: usize,
}

impl Machine {
    pub(crate) fn new(flags: ServerFlags, time: &WorldTime, seed: u64) -> Machine {
        Machine {
            id: flags.entry.id,
            flags,
            orders: StartOrders::default(),
            disk: SimFs::new(),
            clock: Arc::new(MachineClock::new(time.clone())),
            entropy: Arc::new(SeededEntropy(Mutex::new(Rng::new(seed)))),
            phase: Phase::Off,
            condition: Condition::Sound,
            has_corrupt_row: false,
            observed: Revision::FIRST,
            snapshots: 0,
        }
    }

    pub(crate) fn environment(&self) -> Environment {
        Environment { fs: Arc::new(self.disk.clone()), clock: self.clock.clone(), entropy: self.entropy.clone() }
    }

    pub(crate) fn process(&self) -> Option<&Process> {
        if let Phase::Running(process) = &self.phase { Some(process) } else { None }
    }

    pub(crate) fn process_mut(&mut self) -> Option<&mut Process> {
        if let Phase::Running(process) = &mut self.phase { Some(process) } else { None }
    }

    /// Its process, unless that runs on a leftover.
    pub(crate) fn member(&self) -> Option<&Process> {
        self.process().filter(|_| self.condition != Condition::Leftover)
    }

    /// A copy of its disk, as a snapshot of the volume would have it.
    pub(crate) fn copy_of_disk(&self) -> SimFs {
        self.disk.crash(CrashStyle::KeepAll, 0)
    }

    /// The number of former segments of its log that contain values.
    pub(crate) fn value_files(&self) -> usize {
        self.disk.files().iter().filter(|file| file.extension().is_some_and(|kind| kind == "val")).count()
    }

    /// Ends the process, and loses what was not fsynced.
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
            Phase::Running(process) => {
                let Process { keyspace, handle, .. } = &**process;
                let status = keyspace.status();
                let standing = handle.view().borrow().standing;
                let committed = handle.store().committed();
                format!(
                    "{standing:?}, committed {committed}, applied {}, revision {}, alarms {:?}",
                    status.applied, status.revision, status.alarms
                )
            }
            Phase::Searching(_) => "looking for a seat".to_owned(),
            Phase::Behind(..) => "behind".to_owned(),
            Phase::Fetching(transfer) => format!("fetching from place {}", transfer.source),
            Phase::Ended(reason) => format!("ended: {reason}"),
        };
        format!("member {} at {:?} ({:?}): {phase}", self.id.0, self.flags.address, self.condition)
    }
}
