//! Opens a stream of watches.

use crate::keyspace::Keyspace;
use crate::watch::WatchStream;

impl Keyspace {
    /// A new stream of watches.
    #[doc(hidden)]
    pub fn watch_stream(&self) -> WatchStream {
        WatchStream::open(&self.inner.hub, &self.inner.shared)
    }
}
