//! Turns a keyspace read-only when its database file takes no more commits.
//!
//! Every read is still right or refused, and the process may hold the last copy. So a single node ends its writes and
//! serves on. A member fails, because it can fetch a snapshot.

use crate::db::file::verdict::Severity;
use crate::engine::shared::Shared;
use crate::model::error::Error;

/// Handles the error that has ended the committer.
pub(crate) fn end_after(shared: &Shared, error: Error) {
    let db = shared.db();
    if let Err(loss) = db.value_files().open_files().check_directory() {
        return shared.fail(loss);
    }

    // redb answers with `Io` once a commit has met a corrupt page.
    let cause = match (db.verdict().worst(), &error) {
        (Some((Severity::Unwritable, cause)), Error::Corrupt { .. } | Error::Io { .. }) => cause,
        (Some((Severity::Rows, _)), Error::Corrupt { .. }) => db.named(error),
        _ => return shared.fail(error),
    };

    db.verdict().record(Severity::Unwritable, &cause);
    if shared.sequencer.is_shared() { shared.fail(cause) } else { shared.end_writes(cause) }
}

/// Handles the error that has ended the maintenance thread, on that thread.
pub(crate) fn end_maintenance_after(shared: &Shared, error: Error) {
    let db = shared.db();
    let error = db.named(error);
    if matches!(error, Error::Corrupt { .. }) {
        db.verdict().record(Severity::Unwritable, &error);
    }

    if let Some(reader) = db.reader_after_corruption() {
        shared.publish_db(|head| {
            // A reader may have met the corruption after the last I/O of a flush, which has then succeeded.
            let is_flushed =
                head.sources.frozen.take_if(|memtable| memtable.read().applied == reader.applied()).is_some();
            if is_flushed || head.sources.db.applied() == reader.applied() {
                head.set_db_reader(reader, &db);
            }
        });
    }
    end_after(shared, error);
}
