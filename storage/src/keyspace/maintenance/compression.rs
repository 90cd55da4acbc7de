//! Turns the compression of stored values on and off, and tells what it saves.

use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::model::error::Error;

impl Keyspace {
    /// Compresses values from now on, or stops that. With it, kept history stores an old version as a delta
    /// from the next one. No answer changes, and the limits for data and kept history count the stored bytes.
    ///
    /// A new directory does not compress, an imported or restored one does. The directory stores the setting, and the
    /// next [`Keyspace::defragment`] applies it to the older values too.
    ///
    /// Blocks until the setting is durable. Errors: `NoSpace`, and the setting takes effect once there is space; the
    /// error that ended the keyspace.
    pub fn compress_values(&self, is_on: bool) -> Result<(), Error> {
        let shared = &self.inner.shared;
        shared.publish_db(|head| {
            if head.compression_asked.is_some() || head.sources.db.compression().is_on != is_on {
                head.compression_asked = Some(is_on);
            }
        });
        shared.wait_for_db(|head| {
            if head.compression_asked.is_none() || shared.test_turns.is_by_turns() {
                return Some(Ok(()));
            }
            shared.over().or_else(|| head.disk.is_commit_blocked().then_some(Error::NoSpace)).map(Err)
        })
    }
}

impl MaintenanceHandle<'_> {
    /// The bytes by which the values in the database file are smaller than they were written.
    pub fn bytes_saved_by_compression(self) -> u64 {
        self.0.inner.shared.published().sources.db.compression().bytes.saved()
    }
}
