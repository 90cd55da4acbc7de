//! Notices a store that had a continuous backup, and starts without one.

use rpc_state::backup::timeline_file;
use rpc_state::state::ServerState;
use tracing::warn;

use crate::flags::Settings;

/// Warns and raises the gauge, unless the operator has confirmed the end of the backup.
pub(super) fn report(settings: &Settings, state: &ServerState) {
    if settings.backup.is_some() || settings.wants_no_backup {
        return;
    }
    // A restored store that has written no backup may be a drill.
    let Some(line) = timeline_file::read(&settings.store_dir()).and_then(|record| record.written_timeline()) else {
        return;
    };

    warn!(%line, "this store had a continuous backup, and now has none; give --backup-to again, or confirm with --no-backup");
    state.backup.change(|handler| handler.is_stopped = true);
}
