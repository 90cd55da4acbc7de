//! Counts the open watches by their keys and clients.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{KeySpan, TrafficClient};

/// With this many entries, a watch of further keys counts for their folder.
const EXACT_MAX: usize = 10_000;
/// With this many, it counts for all keys and for no client in particular.
const FOLDERS_MAX: usize = 20_000;

/// The keys and the client that some watches share.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct WatchedKeys {
    pub(super) keys: KeySpan,
    pub(super) client: TrafficClient,
}

/// The open watches of a server.
#[derive(Debug, Default)]
pub struct OpenWatches(Mutex<HashMap<Arc<WatchedKeys>, u64>>);

/// A watch counts until this is dropped.
#[derive(Debug)]
pub struct CountedWatch {
    all: Arc<OpenWatches>,
    watched: Arc<WatchedKeys>,
}

impl OpenWatches {
    pub fn open(self: &Arc<Self>, keys: KeySpan, client: TrafficClient) -> CountedWatch {
        let mut counts = self.0.lock();
        let mut watched = WatchedKeys { keys, client };
        if counts.len() >= EXACT_MAX && !counts.contains_key(&watched) {
            watched.keys = watched.keys.folder();
        }
        if counts.len() >= FOLDERS_MAX && !counts.contains_key(&watched) {
            watched = WatchedKeys { keys: KeySpan::prefix(&[]), client: TrafficClient::default() };
        }
        let entry = counts.entry(Arc::new(watched));
        let watched = Arc::clone(entry.key());
        *entry.or_default() += 1;
        CountedWatch { all: Arc::clone(self), watched }
    }

    pub(super) fn counts(&self) -> Vec<(Arc<WatchedKeys>, u64)> {
        self.0.lock().iter().map(|(watched, count)| (Arc::clone(watched), *count)).collect()
    }
}

impl Drop for CountedWatch {
    fn drop(&mut self) {
        let mut counts = self.all.0.lock();
        match counts.get_mut(&self.watched) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&self.watched)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_watches_have_few_entries_and_all_count_until_they_end() {
        let watches = Arc::new(OpenWatches::default());
        let open = |key: String| watches.open(KeySpan::key(key.as_bytes()), TrafficClient::default());
        let of_one_folder: Vec<_> = (0..15_000).map(|nth| open(format!("/a/{nth}"))).collect();
        assert_eq!(watches.counts().len(), EXACT_MAX + 1);
        let of_many_folders: Vec<_> = (0..15_000).map(|nth| open(format!("/{nth}/a"))).collect();
        assert_eq!(watches.counts().len(), FOLDERS_MAX + 1);
        drop(of_one_folder);
        assert_eq!(watches.counts().iter().map(|(_, count)| count).sum::<u64>(), 15_000);
        drop(of_many_folders);
        assert!(watches.counts().is_empty());
    }
}
