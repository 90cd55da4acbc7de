//! Random times between requests.

use std::time::Duration;

use crate::keys::mix;

/// The gap before a request of independent clients. Even gaps would fall into step with the fsyncs.
pub(crate) fn random_gap(turn: u64, mean: Duration) -> Duration {
    // Mixed twice, because one mix of the turn picks the key.
    let above_zero = (mix(mix(turn)) as f64 + 1.0) / u64::MAX as f64;
    mean.mul_f64(above_zero.ln().abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_exponential_with_the_given_mean() {
        let mean = Duration::from_millis(10);
        let gaps = Vec::from_iter((0..100_000).map(|turn| random_gap(turn, mean)));

        let drawn_mean = gaps.iter().sum::<Duration>() / 100_000;
        assert!(drawn_mean.abs_diff(mean) < mean / 50, "{drawn_mean:?}");
        let above_mean = gaps.iter().filter(|gap| **gap > mean).count();
        assert!((36_000..37_600).contains(&above_mean), "{above_mean} is not 1/e of all");
    }
}
