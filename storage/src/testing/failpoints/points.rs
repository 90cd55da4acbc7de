//! All failpoints, in the order of a command's path through the store.

macro_rules! points {
    ($($(#[$doc:meta])* $name:ident $fails:literal,)*) => {
        /// A point in the code; `can_fail` says whether a call can fail there.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Point {
            $($(#[$doc])* $name,)*
        }

        impl Point {
            /// All of them.
            pub const ALL: [Point; [$(Point::$name),*].len()] = [$(Point::$name),*];

            /// True if a call can be made to fail there.
            pub fn can_fail(self) -> bool {
                match self {
                    $(Point::$name => $fails,)*
                }
            }
        }
    };
}

points! {
    /// The first start: the WAL and the database file exist, the identity does not say so yet.
    Creating true,
    /// The WAL is about to be read.
    OpenWal true,
    /// A WAL was read and checked; a torn end is about to be cut.
    CutTail true,
    /// The database file is about to be opened.
    OpenDb true,
    /// Frames were read for replay.
    Replay true,
    /// A frame is about to be replayed.
    ReplayFrame true,
    /// Everything is replayed; the threads are about to be started.
    Start true,
    /// A command is about to be queued.
    Queue true,
    /// Commands are about to be taken from the queue.
    Take false,
    /// Leases that have run out are about to be looked for.
    Due false,
    /// A frame is encoded; nothing of it is in the WAL.
    Append true,
    /// A segment is about to be made.
    Segment true,
    /// A segment has its blocks, but its name is not durable yet.
    SegmentName true,
    /// A frame is about to be written.
    Write true,
    /// A frame is written, not synced.
    Sync true,
    /// A frame is durable; nothing of it was applied.
    Durable false,
    /// A frame is about to be applied.
    Apply true,
    /// A command of a frame is about to be applied.
    ApplyCommand true,
    /// A request is between two of its changes.
    Change false,
    /// A frame was applied, nothing of it is visible.
    Publish false,
    /// The published state is half updated; the lock is held.
    PublishHalf false,
    /// A frame is visible; nobody was answered.
    Answer false,
    /// A memtable is about to be frozen.
    Freeze false,
    /// The WAL is about to be trimmed.
    Trim true,
    /// A segment is removed, the directory not synced.
    TrimSync true,
    /// The space for a flush is about to be measured.
    Reserve true,
    /// A memtable is about to be written.
    Flush true,
    /// The versions of a memtable are in `index`, not in `changes`.
    FlushHistory true,
    /// The versions of a memtable are written, its small tables are not.
    FlushSmall true,
    /// Everything of a memtable is written but the position.
    FlushMeta true,
    /// A transaction is about to be committed.
    Commit true,
    /// A transaction is committed, but not published yet.
    Committed true,
    /// A memtable is in the database file; readers have the old one.
    FlushPublish true,
    /// A step of the sweep is about to begin.
    Sweep true,
    /// A step of the sweep has removed something, its cursor is where it was.
    SweepCursor true,
    /// A defragmentation is about to begin.
    DefragBegin true,
    /// A step of a defragmentation is about to copy rows.
    DefragRows true,
    /// A step of a defragmentation is about to copy changes.
    DefragChanges true,
    /// A defragmentation is about to copy the small tables.
    DefragFinish true,
    /// A copy is complete and about to get the database file's name.
    Rename true,
    /// A copy has the database file's name, the directory is not synced.
    Renamed true,
    /// A copy has the database file's name for good; readers have the old one.
    Replace true,
    /// A range is about to be read.
    Read true,
    /// The hub is about to take a step.
    HubStep true,
    /// The hub is between two revisions of a step; its lock is held.
    HubRevision true,
    /// A watch is about to be registered; locks are held.
    WatchCreate false,
    /// A step of catching up is about to begin.
    CatchUp true,
    /// A step of catching up was read, not queued.
    CaughtUp true,
    /// A chunk of a snapshot is about to be made.
    SnapshotChunk true,
    /// A version is about to be added to a new data directory.
    Import true,
    /// A new data directory is complete but for its identity.
    ImportFinish true,
    /// The committer has no more commands and is about to bring the rest to the database file.
    Finish true,
}
