//! The log on this machine's disk: write-ahead segment files in one directory.

mod directory;
mod frame_reader;
mod local_log;
mod recover;
mod scrub;
mod sectors;
mod segment;
mod skip_damage;
pub(super) mod spare_descriptors;
mod spares;
mod tail;
mod value_files;
mod window;

pub use frame_reader::FrameReader;
pub(crate) use local_log::LONG;
pub use local_log::LocalLog;
pub use recover::Recovery;
pub(crate) use scrub::{LogDamage, LogScrub};
pub use skip_damage::Held;
pub(crate) use value_files::{SegmentPin, ValueFiles, ValuePointer, ValueReader};
