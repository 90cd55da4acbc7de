//! What all parts of a server know of its backup in a bucket. `upkeep/backup/` does the work.

mod desk;
pub(crate) mod note;
mod settings;
mod status;

pub(crate) use desk::{BackupDesk, BackupTask};
pub(crate) use settings::{BackupSettings, bucket_settings};
pub(crate) use status::{BackupExtent, BackupReport, BackupStatus};
