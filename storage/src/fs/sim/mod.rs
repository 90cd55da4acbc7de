//! A simulated disk for tests: it loses unsynced data, tears writes, fills up and fails on command.
//!
//! ```
//! use std::path::Path;
//! use storage::fs::sim::{CrashStyle, SimFs};
//! use storage::fs::{FileSystem, OpenMode};
//!
//! let disk = SimFs::new();
//! let path = Path::new("/data/file");
//! disk.create_dir(Path::new("/data"))?;
//! let file = disk.open(path, OpenMode::CreateNew)?;
//! file.write_at(0, b"kept")?;
//! file.sync()?;
//! disk.sync_dir(Path::new("/data"))?;
//! file.write_at(0, b"lost")?;
//! let after = disk.crash(CrashStyle::KeepNone, 1);
//! assert_eq!(after.contents(path).as_deref(), Some(&b"kept"[..]));
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! A file's bytes and length are durable after `sync`; a file's name after `sync_dir`. Until then each 512-byte sector,
//! each length and each name may or may not reach the disk, in any combination, as far as [`CrashStyle`] allows.
//! Everything random follows from the seed. A relative path lies in a working directory, which is apart from `/`.
//! [`CrashTest`] cuts the power at every step of a workload.
//!
//! A new directory is durable at once. A rename, exchange or removal of a directory is durable after `sync_dir` of its
//! parent. It reaches the disk after the earlier changes of names within that directory, and before the later ones.

mod crash_test;
mod disk;
mod fault;
mod file;
mod folders;
mod image;
mod losses;
mod node;
mod paths;
mod prng;
mod saved_cut;
mod state;
mod tape;

pub use crash_test::{CrashFailure, CrashReport, CrashTest, FailedCut};
pub use disk::SimFs;
pub use fault::{Counts, Fault, FaultKind, Op};
pub use node::CrashStyle;
pub use prng::Prng;
pub use tape::{Deed, Player, Step, Tape};
