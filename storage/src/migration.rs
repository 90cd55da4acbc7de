//! What the server needs to read etcd's files for an in-place migration. Internal to Sternpost: no stable API.

pub use crate::snapshot::{RecordFault, push_wal_frame, visit_wal};
