//! Which folder of a data directory has the value files.

use std::path::Path;
use std::sync::Arc;

use super::entries::Entry;
use super::files::parent;
use super::listing::file_in;
use super::names::log_folder;
use crate::fs::FileSystem;
use crate::wal::{LocalLog, ValueFiles};

impl ValueFiles {
    /// Those of a database file. They are a member's if only `raft/` has a log. Both directories have one only during a
    /// conversion, which first relocates all values into the database file.
    pub(crate) fn beside(fs: &Arc<dyn FileSystem>, base: &Path) -> Arc<ValueFiles> {
        let has_log = |folder: &Path| file_in(fs.as_ref(), folder, LocalLog::owns_file).is_some();
        let raft = Entry::Raft.path(parent(base));
        let own = log_folder(fs.as_ref(), parent(base));
        ValueFiles::within(fs, if has_log(&raft) && !has_log(&own) { raft } else { own })
    }

    pub(crate) fn are_of_member(&self) -> bool {
        self.dir().ends_with(Entry::Raft.name())
    }
}
