//! What all parts of a server know of its backup in a bucket. `rpc/upkeep` does the work.

mod desk;
pub mod note;
mod settings;
mod status;

pub use desk::{BackupDesk, BackupTask};
pub use settings::{BackupSettings, bucket_settings};
pub use status::{BackupExtent, BackupReport, BackupStatus};
