//! What all parts of a server know of its backup in a bucket. `rpc/upkeep` does the work.

pub mod note;
mod settings;
mod shared;
mod status;

pub use settings::{BackupSettings, bucket_settings};
pub use shared::{BackupDesk, BackupTask};
pub use status::{BackupExtent, BackupReport, BackupStatus};
