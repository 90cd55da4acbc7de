//! The data directory: its entries, its state, and every move of its files.
//!
//! [`Entry`] is the table of names, [`locate`] finds the folder with our files, and [`inspect`] says what it contains.
//! [`Migration`], [`Nesting`], [`HandBack`] and [`Replacement`] move entries. Each can be cut off at any step and run again.
//!
//! A directory has one of two [layouts](Layout): our files lie in the directory itself, or in its folder `member/`.
//!
//! Each stored format is defined in one module, and has a number and tests that pin its bytes. A release refuses a
//! newer number. Small marker files, such as `own-member` and `backup-line`, have no number. An older release may treat
//! a marker that it cannot read as missing, so a marker whose format changes needs a new name.

mod directory;
mod diverged;
mod entries;
mod files;
mod hand_back;
mod identity;
mod layout;
mod listing;
mod member_folder;
mod migration;
mod nesting;
mod replacement;
mod set_aside;
mod start_ban;
mod state;
#[cfg(test)]
mod tests;
mod value_files;
mod wal_folder;
mod write_lock;

pub(crate) use directory::Directory;
pub use diverged::DivergedFiles;
pub use entries::Entry;
pub(crate) use entries::SORT_FILE_PREFIX;
pub(crate) use files::{exists, is_plain_file, lock_for_moves, unless_missing};
pub use files::{free_name, move_entries, write_atomic};
pub use hand_back::HandBack;
pub(crate) use identity::Identity;
pub use layout::{Layout, locate};
pub(crate) use listing::LOST_AND_FOUND;
pub use listing::{former_member_folder, remains_of_store};
pub(crate) use member_folder::MemberFolder;
pub use migration::Migration;
pub(crate) use migration::contains_etcd;
pub use nesting::{Nesting, NestingOutcome};
pub use replacement::{ReplacedFiles, Replacement};
pub use set_aside::set_aside_folders;
pub use start_ban::StartBan;
pub(crate) use state::complete_naming;
pub use state::{Contents, DirState, EtcdFolder, blocks_restore, directory_id, inspect, inspect_for, is_ours};
