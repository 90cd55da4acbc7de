//! A copy of the state on its way from one member to another.

use std::thread::JoinHandle;
use std::time::Duration;

use cluster::guards::last_copy::TermEnds;
use cluster::{LogPoint, RaftStore, StateTransfer};
use storage::{Keyspace, MemberId};

use crate::clock::{TICK, seconds};
use crate::process::Process;
use crate::threads::at_once;

/// A transfer fails when nothing has arrived for so long.
const STALLED: Duration = seconds(5);

pub(crate) struct StateCopy {
    pub(crate) point: LogPoint,
    pub(crate) terms: TermEnds,
    pub(crate) pieces: Vec<Vec<u8>>,
}

impl StateCopy {
    fn read(keyspace: &Keyspace, store: &RaftStore) -> Option<StateCopy> {
        let terms = TermEnds::of(store);
        let pieces = keyspace.state_pieces(store.committed()).ok()?;
        let point = store.point_at(pieces.position())?;
        Some(StateCopy { point, terms, pieces: pieces.collect::<Result<_, _>>().ok()? })
    }

    fn bytes(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }
}

pub(crate) enum TransferStep {
    Going,
    Arrived(StateCopy),
    Failed,
}

pub(crate) struct Transfer {
    /// The place of the sender.
    pub(crate) source: usize,
    /// Keeps the log. Dropping it tells the source that the transfer has failed.
    hold: Option<StateTransfer>,
    reader: Option<JoinHandle<Option<StateCopy>>>,
    copy: Option<StateCopy>,
    arrived_bytes: usize,
    silence: Duration,
}

impl Transfer {
    pub(crate) fn begin(source: usize, process: &Process, to: MemberId) -> Transfer {
        let hold = at_once(process.handle.begin_transfer(to));
        let keyspace = process.keyspace.clone();
        let store = process.handle.store().clone();
        let reader = Some(std::thread::spawn(move || StateCopy::read(&keyspace, &store)));
        Transfer { source, hold, reader, copy: None, arrived_bytes: 0, silence: Duration::ZERO }
    }

    /// One tick, in which the link has room for so many bytes.
    pub(crate) fn step(&mut self, bytes: usize) -> TransferStep {
        if let Some(reader) = self.reader.take_if(|reader| reader.is_finished()) {
            self.copy = reader.join().unwrap();
        }
        if self.copy.is_some() && bytes > 0 {
            self.arrived_bytes += bytes;
            self.silence = Duration::ZERO;
        } else {
            self.silence += TICK;
        }
        match self.copy.take_if(|copy| copy.bytes() <= self.arrived_bytes) {
            Some(copy) => {
                self.hold.take().into_iter().for_each(StateTransfer::finish);
                TransferStep::Arrived(copy)
            }
            None if self.silence > STALLED || (self.reader.is_none() && self.copy.is_none()) => TransferStep::Failed,
            None => TransferStep::Going,
        }
    }
}
