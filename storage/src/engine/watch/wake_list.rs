//! Wakes each stream once for all messages that a step of the hub has queued for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::watch::mailbox::Mailbox;

/// Streams are woken in the middle of a step once this many messages are queued. For fewer messages, it is cheaper to
/// wake each stream once, at the end of the step.
const WAKE_AFTER: usize = 4096;

/// Streams that have new messages and are still to be woken.
#[derive(Debug, Default)]
pub(super) struct WakeList {
    streams: BTreeMap<u64, Arc<Mailbox>>,
    messages: usize,
}

impl WakeList {
    pub(super) fn add(&mut self, stream: &Arc<Mailbox>, messages: usize) {
        self.streams.entry(stream.number).or_insert_with(|| stream.clone());
        self.messages += messages;
    }

    pub(super) fn wake_if_many(&mut self) {
        if self.messages >= WAKE_AFTER {
            std::mem::take(self).wake();
        }
    }

    pub(super) fn wake(self) {
        self.streams.values().for_each(|stream| stream.notify());
    }
}
