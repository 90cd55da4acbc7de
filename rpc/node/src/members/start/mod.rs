//! The start of a single node or a member: it bootstraps, joins, converts, forces or fetches.

pub(super) mod bootstrap;
mod default_dir;
mod listed_etcd;
mod member;
pub(super) mod opening;
pub(super) mod progress;
pub(super) mod rejoin;
pub(super) mod remains;
pub(super) mod restart_order;
pub(super) mod restored;
pub(super) mod steps;
