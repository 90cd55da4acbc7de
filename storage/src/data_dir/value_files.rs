//! Which folder of a data directory has the value files.

use std::path::Path;
use std::sync::Arc;

use super::entries::Entry;
use crate::fs::FileSystem;
use crate::log::{LocalLog, ValueFiles};

impl ValueFiles {
    /// Those of a database file. They are a member's if only `raft/` has a log. Both directories have one only during a
    /// conversion, which carries all values first.
    pub(crate) fn beside(fs: &Arc<dyn FileSystem>, base: &Path) -> Arc<ValueFiles> {
        let has_log = |folder: Entry| {
            let names = fs.list(&base.with_file_name(folder.name()));
            names.is_ok_and(|names| names.iter().any(|name| LocalLog::owns_file(name)))
        };
        let is_member = has_log(Entry::Raft) && !has_log(Entry::Log);
        ValueFiles::within(fs, base.with_file_name(if is_member { Entry::Raft } else { Entry::Log }.name()))
    }

    pub(crate) fn are_of_member(&self) -> bool {
        self.dir().ends_with(Entry::Raft.name())
    }
}
