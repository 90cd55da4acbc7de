//! Which folder of a data directory has the value files.

use std::path::Path;
use std::sync::Arc;

use super::entries::Entry;
use super::files::parent;
use super::listing::file_in;
use super::wal_folder::wal_folder;
use crate::fs::FileSystem;
use crate::wal::{LocalWal, ValueFiles};

impl ValueFiles {
    /// Those of a database file. They are a member's if only `raft/` has a log. Both directories have one only during a
    /// conversion, which first relocates all values into the database file.
    pub(crate) fn beside(fs: &Arc<dyn FileSystem>, db: &Path) -> Arc<ValueFiles> {
        let has_wal = |folder: &Path| file_in(fs.as_ref(), folder, LocalWal::owns_file).is_some();
        let raft = Entry::Raft.path(parent(db));
        let own = wal_folder(fs.as_ref(), parent(db));
        ValueFiles::within(fs, if has_wal(&raft) && !has_wal(&own) { raft } else { own })
    }

    pub(crate) fn are_of_member(&self) -> bool {
        self.dir().ends_with(Entry::Raft.name())
    }
}
