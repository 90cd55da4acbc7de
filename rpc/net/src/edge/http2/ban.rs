//! Turns gRPC clients away while HTTP probes are answered.
//!
//! Most gRPC clients stay with an address that has sent its SETTINGS frame, however many calls it refuses. So a banned
//! connection is closed before that frame. TLS offers only HTTP/1.1, which probes accept and gRPC clients do not.
//!
//! A connection that is older than the ban gets GOAWAY with its next answer. Closing it at once would leave its client
//! in doubt whether a write was applied.

use std::fmt;
use std::sync::Arc;

/// Says when HTTP/2 is banned; by default never.
#[derive(Clone, Default)]
pub struct Http2Ban(Option<Arc<dyn Fn() -> bool + Send + Sync>>);

impl Http2Ban {
    pub fn during(condition: impl Fn() -> bool + Send + Sync + 'static) -> Http2Ban {
        Http2Ban(Some(Arc::new(condition)))
    }

    pub(in crate::edge) fn applies(&self) -> bool {
        self.0.as_ref().is_some_and(|condition| condition())
    }
}

impl fmt::Debug for Http2Ban {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Http2Ban").field(&self.applies()).finish()
    }
}
