//! Opens a stream of watches.
//!
//! A watch delivers every change of its keys from a start revision on, once and in revision order. `engine/watch/stream.rs`
//! has the calls of a stream, and `engine/watch/hub.rs` shows why that order holds. The library's `Keyspace::watch`, in
//! `library/single_watch.rs`, is a stream with one watch.

use crate::engine::watch::WatchStream;
use crate::keyspace::handles::ServerHandle;

impl ServerHandle<'_> {
    /// Opens a stream without watches. [`WatchStream::create`] adds them.
    pub fn watch_stream(self) -> WatchStream {
        WatchStream::open(&self.0.inner.hub, &self.0.inner.shared)
    }
}
