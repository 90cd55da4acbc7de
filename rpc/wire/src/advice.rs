//! The advice that an operator gets after corruption, in logs, statuses and on `/health`.

use storage::Error;
use storage::wal::LocalWal;

/// The next step for an operator who learns of corruption.
pub const AFTER_CORRUPTION: &str = "run `sternpost verify DIR` while the server is stopped; \
    then restore a snapshot, or save the intact data with `sternpost verify --salvage NEW DIR`";

/// The same while the server runs. Its memory and open files may hold what no start can read.
pub const AFTER_CORRUPTION_WHILE_RUNNING: &str = "first save the data with \
    `sternpost snapshot save FILE --consistency=s`, and keep the server running until you have tried that; \
    then stop it, run `sternpost verify DIR`, and restore a snapshot or save the intact data with \
    `sternpost verify --salvage NEW DIR`";

/// The header in which `/health` gives its advice. The body is the same as etcd's.
pub const ADVICE_HEADER: &str = "sternpost-advice";

/// The corrupt file and the next step. It leaves out the row, whose key the caller may have no right to learn.
pub fn on_corruption(corruption: &Error) -> String {
    format!(
        "the file {} is corrupt. A member of three or more heals itself; on a single node, {AFTER_CORRUPTION_WHILE_RUNNING}",
        file_of(corruption)
    )
}

/// The file that the error names. A location in the WAL is a path with an offset; any other is in the database file.
fn file_of(corruption: &Error) -> &str {
    let location = if let Error::Corrupt { place: location, .. } = corruption { location } else { "" };
    let file = location.rsplit_once(" at offset ").and_then(|(path, _)| path.rsplit('/').next());
    file.filter(|name| LocalWal::owns_file(name)).unwrap_or("base.redb")
}
