//! The WAL on this machine's disk: write-ahead segment files in one directory.

mod append;
mod directory;
mod end_file;
mod frame_reader;
mod growth;
mod lengths;
mod local_wal;
mod open_files;
mod read_buffer;
mod recover;
mod refusal;
mod repair;
mod scrub;
mod sectors;
mod segment;
mod skip_corruption;
pub(super) mod spare_descriptors;
mod spares;
mod tail;
mod twins;
mod value_files;

pub(crate) use end_file::{EndFile, WalEnd};
pub use frame_reader::FrameReader;
pub(crate) use lengths::LONG;
pub use local_wal::LocalWal;
pub use open_files::DirectoryLoss;
pub(crate) use open_files::{FrameMark, OpenFiles, SETTLE_INTERVAL};
pub use recover::Recovery;
pub use refusal::WalRefusal;
pub(crate) use scrub::{WalCorruption, WalScrub};
pub(crate) use segment::Naming;
pub use skip_corruption::Held;
pub(crate) use twins::MIXED_COPIES;
pub(crate) use value_files::{SegmentPin, ValueFiles, ValuePointer, ValueReader};
