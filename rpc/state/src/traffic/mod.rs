//! The requests and watches that this server serves, by key and client.
//!
//! The services offer each request to a bounded sample. Nothing is grouped here: the sample keeps whole keys, so that
//! `top` can group them in any way, and can check each key against the caller's permissions.

mod client;
mod key_span;
mod sample;
mod watches;

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use client::TrafficClient;
pub use key_span::KeySpan;
pub use sample::{RequestSample, SampledRequest, WINDOW_SECONDS};
pub use watches::{CountedWatch, OpenWatches};

/// The counters of one server.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Apart from the reads, so that a flood of one kind does not blur the other.
    pub writes: RequestSample,
    pub reads: RequestSample,
    /// Failed compare-and-swaps. Each is among the writes too.
    pub conflicts: RequestSample,
    pub watches: Arc<OpenWatches>,
}

/// What one client does with one key or range. Members send it to each other, so its fields are fixed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyTraffic {
    pub keys: KeySpan,
    pub client: TrafficClient,
    pub rates: TrafficRates,
}

/// Requests and bytes per second, and open watches. Members send it to each other, so its fields are fixed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TrafficRates {
    pub writes: f64,
    pub written_bytes: f64,
    pub reads: f64,
    pub watchers: u64,
    /// The kept requests that the rates come from.
    pub samples: u64,
    /// True if a kept request also stands for others.
    pub is_estimate: bool,
    /// The packet between members cannot grow, so this field travels beside the others.
    #[serde(skip)]
    pub conflicts: f64,
}

impl std::ops::AddAssign for TrafficRates {
    fn add_assign(&mut self, more: TrafficRates) {
        self.writes += more.writes;
        self.written_bytes += more.written_bytes;
        self.reads += more.reads;
        self.conflicts += more.conflicts;
        self.watchers += more.watchers;
        self.samples += more.samples;
        self.is_estimate |= more.is_estimate;
    }
}

impl Traffic {
    /// The rates and watches of each key and client. Under load it takes some milliseconds.
    pub fn report(&self) -> Vec<KeyTraffic> {
        let writes = self.writes.window();
        let reads = self.reads.window();
        let conflicts = self.conflicts.window();
        let watches = self.watches.counts();
        let mut sums = HashMap::<(&KeySpan, &TrafficClient), TrafficRates>::new();
        let one_sample = |is_estimate| TrafficRates { samples: 1, is_estimate, ..TrafficRates::default() };
        for (request, weight) in writes.requests() {
            *sums.entry((&request.keys, &request.client)).or_default() += TrafficRates {
                writes: weight.per_second,
                written_bytes: weight.per_second * request.bytes as f64,
                ..one_sample(weight.is_estimate)
            };
        }
        for (request, weight) in reads.requests() {
            *sums.entry((&request.keys, &request.client)).or_default() +=
                TrafficRates { reads: weight.per_second, ..one_sample(weight.is_estimate) };
        }
        for (request, weight) in conflicts.requests() {
            *sums.entry((&request.keys, &request.client)).or_default() += TrafficRates {
                conflicts: weight.per_second,
                is_estimate: weight.is_estimate,
                ..TrafficRates::default()
            };
        }
        for (watched, count) in &watches {
            sums.entry((&watched.keys, &watched.client)).or_default().watchers += count;
        }
        let rows = sums.into_iter();
        rows.map(|((keys, client), rates)| KeyTraffic { keys: keys.clone(), client: client.clone(), rates }).collect()
    }
}
