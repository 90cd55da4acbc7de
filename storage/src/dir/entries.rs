//! The table of the files and folders in a data directory, and of what each operation does with them.
//!
//! Three kinds of names have no row, and no operation moves them:
//! - `NAME.new`, while [`write_atomic`](super::write_atomic) replaces a file, unless that draft needs a rule;
//! - `NAME.2`, `NAME.3` and so on, for the older folders of [`Entry::EtcdKept`] and [`Entry::HandedBack`];
//! - temporary files: `sort-*` of a salvage.

use std::fmt;
use std::path::{Path, PathBuf};

/// The beginning of the names of a salvage's temporary files.
pub(crate) const SORT_FILE_PREFIX: &str = "sort-";

/// A file or folder in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The WAL of a member, and former segments that hold large values.
    Raft,
    /// The same for a single node.
    Wal,
    /// Its name up to 0.5.0, which a link or a mount point keeps.
    FormerLog,
    /// How far the WAL of a member has reached.
    RaftEnd,
    /// The same for a single node.
    WalEnd,
    /// The database file.
    Db,
    /// Its successor while that is written. A start removes it.
    DbDraft,
    /// The database file was found corrupt, so a start checks all of it.
    Corrupt,
    /// The last entry of etcd's log that the members have taken over.
    Adopted,
    /// Marks `--force-new-cluster` as used.
    Forced,
    /// The members that were removed from this single node's former cluster.
    RemovedMembers,
    /// The name and the peer URLs of a single node.
    OwnMember,
    /// Stops the start; see [`StartBan`](super::StartBan).
    LostLog,
    /// Its name up to 0.5.0.
    FormerLostLog,
    /// Where each term of Raft ended, up to 0.4.0. The upgrade deletes it.
    Terms,
    /// Members that call this one removed, although a quorum has gone on with it.
    Overruled,
    /// The member has run with the check of its callers' addresses, or with the flag that turns it off.
    PeersChecked,
    /// Format, cluster id, member id and WAL id.
    Identity,
    /// Its successor while that is written.
    IdentityDraft,
    /// Disk space that is reserved for a full disk.
    Ballast,
    /// The path of the migrated etcd's `--wal-dir`.
    EtcdWalDir,
    /// The name that a diverged directory's `LostLog` has up to 0.5.0.
    Displaced,
    /// The name and the secret of the backup's timeline.
    BackupLine,
    /// Its successor while that is written.
    BackupLineDraft,
    /// A hash of the `ETCD_ROOT_PASSWORD` of the last start that had one.
    RootPassword,
    /// The source of a replica, its holes, and why it has stopped.
    Replica,
    /// A snapshot of that source, until a start has applied it.
    SourceSnapshot,
    /// Such a snapshot while it is fetched or read.
    SourceSnapshotDraft,
    /// The changes that the source has made since that snapshot, until a start takes them over.
    SourceSpool,
    /// Held while a keyspace is open or read. Names the process that opened it last, or filled it.
    Lock,
    /// etcd's folder, ours, or the guard: an empty file that keeps etcd from starting here.
    EtcdMember,
    /// In our folder `member`: an empty file where etcd needs a folder, so that it does not start.
    SnapGuard,
    /// In our folder `member`: an empty folder, by which installers know a member that has data.
    WalFolder,
    /// The folder that is about to replace the guard.
    MemberDraft,
    /// The old `member`, between the two renames that stand in for an exchange.
    Outgoing,
    /// The identity while the files move into `member/`.
    MovingIdentity,
    /// Self-signed certificates and their keys. etcd has the same folder.
    Fixtures,
    /// Our directory while a migration builds it.
    Adopting,
    /// etcd's folder after the latest migration.
    EtcdKept,
    /// etcd's folder while a hand-back builds it.
    HandingBack,
    /// Our files after the latest hand-back.
    HandedBack,
    /// The files of replaced members.
    Replaced,
    /// Files that may have writes which the cluster lacks. Only an operator removes them.
    Diverged,
}

/// What a move does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Moves,
    Stays,
}

/// What an existing entry means for an operation that is about to fill the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Blocks,
    Allows,
}

pub(super) struct Row {
    entry: Entry,
    name: &'static str,
    /// Of a flat directory.
    pub(super) hand_back: Fate,
    pub(super) replacement: Fate,
    /// Into `member/`. The identity has steps of its own.
    pub(super) nesting: Fate,
    /// For a restore into a directory without an identity.
    pub(super) restore: Effect,
}

/// Entries move in this order. A replacement must move the WAL first and the identity last.
#[rustfmt::skip]
static TABLE: [Row; 43] = {
    use Effect::{Allows, Blocks};
    use Fate::{Moves, Stays};

    const fn row(entry: Entry, name: &'static str, hand_back: Fate, replacement: Fate, nesting: Fate, restore: Effect) -> Row {
        Row { entry, name, hand_back, replacement, nesting, restore }
    }

    [
        //                                             hand-back, replacement, nesting, restore
        row(Entry::Raft,            "raft",            Moves, Moves, Moves, Blocks),
        row(Entry::Wal,             "segments",        Moves, Moves, Moves, Blocks),
        row(Entry::FormerLog,       "log",             Moves, Moves, Moves, Blocks),
        row(Entry::RaftEnd,         "raft.end",        Moves, Moves, Moves, Blocks),
        row(Entry::WalEnd,          "segments.end",    Moves, Moves, Moves, Blocks),
        row(Entry::Db,            "base.redb",       Moves, Moves, Moves, Blocks),
        row(Entry::DbDraft,       "base.new",        Moves, Moves, Moves, Blocks),
        row(Entry::Corrupt,         "corrupt",         Moves, Moves, Moves, Blocks),
        row(Entry::Adopted,         "adopted",         Moves, Moves, Moves, Blocks),
        row(Entry::Forced,          "forced",          Moves, Moves, Moves, Blocks),
        row(Entry::RemovedMembers,  "removed-members", Moves, Moves, Moves, Blocks),
        row(Entry::OwnMember,       "own-member",      Moves, Moves, Moves, Blocks),
        row(Entry::LostLog,         "never-vote",      Moves, Moves, Moves, Blocks),
        row(Entry::FormerLostLog,   "lost-log",        Moves, Moves, Moves, Blocks),
        row(Entry::Displaced,       "displaced",       Moves, Moves, Moves, Blocks),
        row(Entry::Terms,           "terms",           Moves, Moves, Moves, Blocks),
        row(Entry::Overruled,       "overruled",       Moves, Moves, Moves, Blocks),
        row(Entry::PeersChecked,    "peers-checked",   Moves, Moves, Moves, Blocks),
        row(Entry::Identity,        "identity",        Moves, Moves, Stays, Blocks),
        row(Entry::IdentityDraft,   "identity.new",    Stays, Stays, Stays, Allows),
        // A replacement deletes it.
        row(Entry::Ballast,         "ballast",         Moves, Stays, Moves, Blocks),
        row(Entry::EtcdWalDir,      "etcd-wal-dir",    Moves, Stays, Moves, Blocks),
        // The members of a cluster share it. A hand-back of 0.3.0 has left it beside etcd's folder.
        row(Entry::BackupLine,      "backup-line",     Moves, Stays, Moves, Blocks),
        row(Entry::BackupLineDraft, "backup-line.new", Moves, Stays, Moves, Blocks),
        row(Entry::RootPassword,    "root-password",   Moves, Stays, Moves, Blocks),
        row(Entry::Replica,         "replica",         Moves, Stays, Moves, Blocks),
        row(Entry::SourceSnapshot,  "source.db",       Moves, Stays, Moves, Blocks),
        // A first copy that was cut off may have left them.
        row(Entry::SourceSnapshotDraft, "source.new",  Moves, Stays, Moves, Allows),
        row(Entry::SourceSpool,     "source.spool",    Moves, Stays, Moves, Allows),
        row(Entry::Lock,            "lock",            Moves, Stays, Moves, Allows),
        row(Entry::EtcdMember,      "member",          Stays, Stays, Stays, Allows),
        row(Entry::SnapGuard,       "snap",            Stays, Stays, Stays, Allows),
        row(Entry::WalFolder,       "wal",             Stays, Stays, Stays, Allows),
        row(Entry::MemberDraft,     "member.incoming", Stays, Stays, Stays, Blocks),
        row(Entry::Outgoing,        "member.outgoing", Stays, Stays, Stays, Blocks),
        row(Entry::MovingIdentity,  "identity.moving", Stays, Stays, Stays, Blocks),
        row(Entry::Fixtures,        "fixtures",        Stays, Stays, Stays, Blocks),
        row(Entry::Adopting,        "adopting",        Stays, Stays, Stays, Blocks),
        // A replacement puts it beside the member's files, where it does not expire.
        row(Entry::EtcdKept,        "etcd-member",     Stays, Stays, Stays, Blocks),
        row(Entry::HandingBack,     "handing-back",    Stays, Stays, Stays, Blocks),
        row(Entry::HandedBack,      "sternpost-data",  Stays, Stays, Stays, Blocks),
        row(Entry::Replaced,        "replaced",        Stays, Stays, Moves, Blocks),
        row(Entry::Diverged,        "diverged",        Stays, Stays, Moves, Blocks),
    ]
};

impl Entry {
    /// The name of the file or folder.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Its path in the data directory `dir`.
    pub fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.name())
    }

    pub(super) fn named(name: &str) -> Option<Entry> {
        Entry::all_with(|row| row.name == name).next()
    }

    /// In the order of the table.
    pub(super) fn all_with(is_wanted: impl Fn(&Row) -> bool) -> impl Iterator<Item = Entry> {
        TABLE.iter().filter(move |row| is_wanted(row)).map(|row| row.entry)
    }

    pub(super) fn row(self) -> &'static Row {
        TABLE.iter().find(|row| row.entry == self).expect("each entry has a row")
    }
}

impl AsRef<Path> for Entry {
    fn as_ref(&self) -> &Path {
        Path::new(self.name())
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
