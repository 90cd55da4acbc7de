//! Fault injection and operation counts.

use std::io::{self, ErrorKind};

/// A kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// Making a directory.
    CreateDir,
    /// Listing a directory.
    List,
    /// Querying the type or size of a file.
    Metadata,
    /// Opening an existing file.
    Open,
    /// Making a file.
    Create,
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Cutting or extending.
    SetLen,
    /// Allocating blocks.
    Allocate,
    /// Syncing a file.
    Sync,
    /// Syncing a directory.
    SyncDir,
    /// Renaming.
    Rename,
    /// Removing a file.
    Remove,
    /// Taking a lock.
    Lock,
    /// Asking for free bytes.
    FreeBytes,
}

/// How an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// An input/output error; nothing was done.
    Io,
    /// No space; nothing was done.
    NoSpace,
    /// An input/output error after partial work. A write stores only its first sectors. A sync stores some sectors and
    /// marks the rest clean without storing them, as kernels do. Other operations fail as with `Io`.
    Partial,
    /// The process dies before the operation: this one and all later ones fail.
    Freeze,
}

/// A scheduled failure.
#[derive(Clone, Debug)]
pub struct Fault {
    kind: FaultKind,
    left: u64,
    lasting: bool,
    op: Option<Op>,
    file: Option<String>,
}

impl Fault {
    /// The `nth` matching operation from now on fails, 1 being the next.
    pub fn new(kind: FaultKind, nth: u64) -> Fault {
        Fault { kind, left: nth, lasting: false, op: None, file: None }
    }

    /// Makes all later matching operations fail too.
    pub fn lasting(self) -> Fault {
        Fault { lasting: true, ..self }
    }

    /// True once it struck.
    pub(super) fn has_struck(&self) -> bool {
        self.left == 0
    }

    /// Only operations of this kind count.
    pub fn on(self, op: Op) -> Fault {
        Fault { op: Some(op), ..self }
    }

    /// Only operations on paths that end with `name` count. A segment of the WAL also has its former suffix, `.log`.
    pub fn in_file(self, name: &str) -> Fault {
        Fault { file: Some(name.trim_start_matches("./").to_owned()), ..self }
    }

    /// Counts an operation. Returns the kind of fault if the operation must fail.
    pub(super) fn meets(&mut self, op: Op, path: &str) -> Option<FaultKind> {
        let has_name = |name: &str| {
            path.ends_with(name) || path.strip_suffix(".seg").is_some_and(|stem| format!("{stem}.log").ends_with(name))
        };
        let matches = self.op.is_none_or(|wanted| wanted == op) && self.file.as_deref().is_none_or(has_name);
        if !matches || self.left == 0 {
            return (matches && self.lasting).then_some(self.kind);
        }
        self.left -= 1;
        (self.left == 0).then_some(self.kind)
    }
}

/// Operation counts for one file or for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Operations of every kind.
    pub operations: u64,
    /// Reads.
    pub reads: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Writes.
    pub writes: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// Syncs of a file or a directory.
    pub syncs: u64,
    /// Operations that change something: all but reads, opens, locks, syncs and queries.
    pub changes: u64,
}

impl Counts {
    pub(super) fn add(&mut self, op: Op, bytes: u64) {
        self.operations += 1;
        match op {
            Op::Read => {
                self.reads += 1;
                self.bytes_read += bytes;
            }
            Op::Write => {
                self.writes += 1;
                self.bytes_written += bytes;
            }
            Op::Sync | Op::SyncDir => self.syncs += 1,
            _ => {}
        }
        let question = matches!(op, Op::List | Op::Metadata | Op::Open | Op::Read | Op::Lock | Op::FreeBytes);
        self.changes += u64::from(!question && !matches!(op, Op::Sync | Op::SyncDir));
    }
}

/// The error of a fault.
pub(super) fn error_of(kind: FaultKind) -> io::Error {
    match kind {
        FaultKind::Io | FaultKind::Partial => io::Error::other("simulated input/output error"),
        FaultKind::NoSpace => no_space(),
        FaultKind::Freeze => frozen(),
    }
}

pub(super) fn no_space() -> io::Error {
    io::Error::new(ErrorKind::StorageFull, "simulated disk is full")
}

pub(super) fn frozen() -> io::Error {
    io::Error::other("the simulated process is dead")
}
