//! The start of a single node or a member: it bootstraps, joins, converts, forces or fetches.

pub mod bootstrap;
mod default_dir;
mod listed_etcd;
mod member;
mod new_entries;
pub mod opening;
pub mod progress;
pub(super) mod rejoin;
pub(super) mod remains;
pub(super) mod restart_order;
pub mod restored;
pub mod steps;
