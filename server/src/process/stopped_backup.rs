//! Notices a store that had a continuous backup, and starts without one.

use rpc_state::backup::timeline_file::{self, TimelineRecord};
use rpc_state::state::ServerState;
use tracing::warn;

use crate::flags::Settings;

/// Warns and raises the gauge, unless the operator has confirmed the end of the backup.
pub(super) fn report(settings: &Settings, state: &ServerState) {
    if settings.backup.is_some() || settings.wants_no_backup {
        return;
    }
    let line = match timeline_file::read(&settings.store_dir()) {
        Some(TimelineRecord::Writes { line, .. } | TimelineRecord::Copied(line)) => line.id,
        Some(TimelineRecord::Left(line)) => line,
        // A restored store that has written no backup may be a drill.
        Some(TimelineRecord::Restored(_)) | None => return,
    };

    warn!(%line, "this store had a continuous backup, and now has none; give --backup-to again, or confirm with --no-backup");
    state.backup.change(|handler| handler.is_stopped = true);
}
