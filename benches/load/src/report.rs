//! Histograms of latencies.

use std::time::Duration;

use hdrhistogram::Histogram;

use crate::Failure;

/// Latencies in microseconds, up to five minutes.
pub(crate) type Latencies = Histogram<u64>;

const MICROS_MAX: u64 = 300_000_000;

/// An empty histogram.
pub(crate) fn latencies() -> Result<Latencies, Failure> {
    Ok(Histogram::new_with_bounds(1, MICROS_MAX, 3)?)
}

/// An empty histogram that is exact to 1 %, and small enough to have one for each second.
pub(crate) fn coarse_latencies() -> Latencies {
    Histogram::new_with_bounds(1, MICROS_MAX, 2).expect("the bounds are constant")
}

/// The latency at a quantile from 0 to 1, in milliseconds.
pub(crate) fn quantile_ms(latencies: &Latencies, quantile: f64) -> f64 {
    latencies.value_at_quantile(quantile) as f64 / 1000.0
}

/// Adds one latency.
pub(crate) fn record(latencies: &mut Latencies, latency: Duration) {
    latencies.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX).max(1));
}
