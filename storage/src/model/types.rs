//! A type for each kind of number, so that revisions, WAL positions and ids cannot be mixed up.

use std::fmt;

use serde::{Deserialize, Serialize};
pub use storage_types::Revision;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $format:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, $format, self.0)
            }
        }
    };
}

number!(
    /// A lease's id, chosen by the client or by the store; never 0.
    LeaseId(i64),
    "{:016x}"
);
number!(
    /// The position of a frame in the WAL: 1 for the first frame, one more per frame. It is no revision: a frame
    /// contains any number of commands, and each may make a revision.
    Position(u64),
    "{}"
);
number!(
    /// The id of a WAL. It shows whether a frame belongs to that WAL.
    WalId(u64),
    "{:016x}"
);
number!(
    /// The id of a member of a cluster, as the writer of a frame or the source of an alarm.
    MemberId(u64),
    "{:016x}"
);
number!(
    /// A random id of the process that writes for a member. It changes with each start.
    WriterId(u64),
    "{:016x}"
);
number!(
    /// The id of a watch on its stream. It may be negative, but not -1.
    WatchId(i64),
    "{}"
);

impl Position {
    /// The position after this one.
    pub fn next(self) -> Position {
        Position(self.0 + 1)
    }
}

/// Identifies one change, as etcd's main and sub revision do. All changes of a request share the main revision. The
/// order of these pairs is the order of all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RevisionPair {
    /// The main revision.
    pub main: Revision,
    /// The index of the change within its revision, from 0.
    pub sub: i64,
}

impl RevisionPair {
    /// Above every change.
    pub const MAX: RevisionPair = RevisionPair { main: Revision(i64::MAX), sub: i64::MAX };

    /// The highest pair of the revision `main`. A read at this pair sees all changes of that revision.
    pub fn last_of(main: Revision) -> RevisionPair {
        RevisionPair { main, sub: i64::MAX }
    }

    /// The highest pair below this one.
    pub(crate) fn before(self) -> RevisionPair {
        match self.sub {
            0 => RevisionPair::last_of(Revision(self.main.0 - 1)),
            sub => RevisionPair { sub: sub - 1, ..self },
        }
    }
}

/// A hash chain over all frames up to a position. Two WALs with the same digest have the same frames up to there.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Digest(pub [u8; 16]);

impl Digest {
    /// The digest after one more frame. `frame` is all of its bytes, as they are stored in the WAL.
    pub fn chain(self, frame: &[u8]) -> Digest {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.0);
        hasher.update(frame);
        let mut short = [0; 16];
        hasher.finalize_xof().fill(&mut short);
        Digest(short)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
