//! What the backup's thread and its jobs share.

use backup::{TimelineId, TimelineKey};
use parking_lot::Mutex;
use rpc_members::Node;
use rpc_net::memory::MemoryBudget;
use rpc_state::backup::timeline_file::TimelineRecord;
use rpc_state::backup::{BackupSettings, SharedBackupState};
use rpc_state::replica::Replica;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::runtime::Handle;

use super::admission::Denial;

/// The longest time between two polls of the keyspace and of the requests for uploads.
pub(super) const TICK: Duration = Duration::from_millis(100);

/// What the thread and its jobs share.
pub(super) struct BackupWork {
    pub(super) node: Node,
    /// `None` unless the server follows an etcd.
    pub(super) replica: Option<Arc<dyn Replica>>,
    pub(super) settings: BackupSettings,
    pub(super) shared: SharedBackupState,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) runtime: Handle,
    pub(super) dir: PathBuf,
    /// What the file `backup-line` said at the start.
    pub(super) timeline_record: Option<TimelineRecord>,
    /// The timeline that the file names now.
    pub(super) saved: Mutex<Option<TimelineId>>,
    /// The timeline with which this leader has asked for the prefix, until the store uses it.
    pub(super) candidate: Mutex<Option<TimelineKey>>,
    /// When this process was first denied the prefix, and when it last asked for it since.
    pub(super) denial: Mutex<Option<Denial>>,
    /// The server is stopping, so a writer continues even if it no longer leads.
    pub(super) is_stopping: AtomicBool,
    pub(super) has_ended: AtomicBool,
}
