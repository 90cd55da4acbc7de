//! Estimates what the keys in etcd's database file will take here.

use std::path::Path;

use super::protobuf::StoredMessage;
use crate::engine::space::DataSize;
use crate::fs::FileSystem;
use crate::model::error::Error;
use crate::offline::snapshot::stopped_etcd::open_bolt;

/// The rows of one version in the tables, beside its key and value.
const ROW_BYTES: u64 = 96;

/// The size after an import if no value compresses. Takes no lock, so etcd may run.
/// Errors: `Io`; `Corrupt`, also by chance while etcd writes.
pub fn estimate_import(fs: &dyn FileSystem, path: &Path) -> Result<DataSize, Error> {
    let corruption = |reason: String| Error::corrupt(path.display().to_string(), reason);
    let bolt = open_bolt(fs, path)?;
    let mut size = DataSize::default();
    let Some(keys) = bolt.find(&bolt.root(), b"key").map_err(corruption)? else { return Ok(size) };

    let add = |record: &[u8]| {
        // The index has the key once more. Pages are not quite full.
        let key_len = StoredMessage::read(record).map_or(0, |stored| stored.bytes(1).len());
        size.used_bytes += (record.len() + record.len() / 8 + 2 * key_len) as u64 + ROW_BYTES;
        size.versions += 1;
    };
    bolt.skim(&keys, add).map_err(corruption)?;
    Ok(size)
}
