//! Clusters of real processes.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

mod alarms;
mod backups;
mod bad_disks;
mod beside_etcd;
mod bumping;
mod changes;
mod compactions;
mod faults;
mod fleet;
mod forgetting;
mod harmless;
mod healing;
mod insisting;
mod last_copy;
mod leases;
mod lost_files;
mod migrating;
mod names;
mod nested_samples;
mod not_ready;
mod old_disks;
mod peer_hosts;
mod rejoining;
mod relay;
mod release_samples;
mod restores;
mod rights;
mod serving;
mod sizes;
mod starts;
mod status;
mod stopped;
mod top;
mod undo_marks;
mod upgrade;
mod value_files;
