//! A snapshot on its way from one member to another.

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

pub(crate) struct Snapshot {
    pub(crate) point: LogPoint,
    pub(crate) terms: TermEnds,
    pub(crate) chunks: Vec<Vec<u8>>,
}

impl Snapshot {
    fn read(keyspace: &Keyspace, store: &RaftStore) -> Option<Snapshot> {
        let terms = TermEnds::of(store);
        let chunks = keyspace.replica().state_pieces(store.committed()).ok()?;
        let point = store.point_at(chunks.position())?;
        Some(Snapshot { point, terms, chunks: chunks.collect::<Result<_, _>>().ok()? })
    }

    fn bytes(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }
}

pub(crate) enum TransferProgress {
    Going,
    Arrived(Snapshot),
    Failed,
}

pub(crate) struct Transfer {
    /// The index of the sender's machine.
    pub(crate) source: usize,
    /// Pins the log. Dropping it tells the source that the transfer has failed.
    pin: Option<StateTransfer>,
    reader: Option<JoinHandle<Option<Snapshot>>>,
    snapshot: Option<Snapshot>,
    arrived_bytes: usize,
    silence: Duration,
}

impl Transfer {
    pub(crate) fn begin(source: usize, process: &Process, to: MemberId) -> Transfer {
        let pin = at_once(process.handle.begin_transfer(to));
        let keyspace = process.keyspace.clone();
        let store = process.handle.store().clone();
        let reader = Some(std::thread::spawn(move || Snapshot::read(&keyspace, &store)));
        Transfer { source, pin, reader, snapshot: None, arrived_bytes: 0, silence: Duration::ZERO }
    }

    /// One tick, in which the link can transmit so many bytes.
    pub(crate) fn step(&mut self, bytes: usize) -> TransferProgress {
        if let Some(reader) = self.reader.take_if(|reader| reader.is_finished()) {
            self.snapshot = reader.join().unwrap();
        }
        if self.snapshot.is_some() && bytes > 0 {
            self.arrived_bytes += bytes;
            self.silence = Duration::ZERO;
        } else {
            self.silence += TICK;
        }
        match self.snapshot.take_if(|snapshot| snapshot.bytes() <= self.arrived_bytes) {
            Some(snapshot) => {
                self.pin.take().into_iter().for_each(StateTransfer::finish);
                TransferProgress::Arrived(snapshot)
            }
            None if self.silence > STALLED || (self.reader.is_none() && self.snapshot.is_none()) => {
                TransferProgress::Failed
            }
            None => TransferProgress::Going,
        }
    }
}
