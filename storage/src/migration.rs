//! What the server needs to read etcd's files for an in-place migration. Internal to Sternpost: no stable API.

pub use crate::engine::space::{DataSize, WalKind};
pub use crate::offline::snapshot::{RecordFault, estimate_import, push_wal_frame, visit_wal};
