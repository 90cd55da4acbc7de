//! The settings and the state of a server's continuous backup. `rpc/upkeep` writes the backup.
//!
//! The writer publishes its progress in the shared state. Metrics and the web UI read it there, and calls use it to ask
//! for an upload. Members exchange a [`BackupReport`], so that each knows the timeline and the leader's progress. The
//! timeline is also stored in the data directory, in the file `backup-line`.

mod settings;
mod shared;
mod status;
pub mod timeline_file;

pub use settings::{BackupSettings, bucket_settings};
pub use shared::{BackupTask, SharedBackupState};
pub use status::{BackupExtent, BackupReport, BackupStatus};
