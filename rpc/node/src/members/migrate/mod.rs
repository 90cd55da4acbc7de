//! In-place migration from etcd, and the files for the downgrade.

pub(super) mod adoption;
pub(super) mod etcd_files;
