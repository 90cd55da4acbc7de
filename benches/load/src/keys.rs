//! Keys and values: the same for every run, so that runs can follow each other.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Changes all numbers that look random.
static SEED: AtomicU64 = AtomicU64::new(0);

/// What all keys begin with.
pub(crate) const PREFIX: &str = "/registry/load/";

/// The first key behind all of them.
pub(crate) fn end() -> Vec<u8> {
    b"/registry/load0".to_vec()
}

/// The key with a number.
pub(crate) fn key(number: u64) -> Vec<u8> {
    format!("{PREFIX}{number:010}").into_bytes()
}

/// A value that does not compress, neither alone nor with others.
pub(crate) fn value(number: u64, bytes: usize) -> Vec<u8> {
    /// To draw each byte anew would take longer than to send it.
    static NOISE: LazyLock<Vec<u64>> = LazyLock::new(|| (0..512).map(mix).collect());
    let words = bytes.div_ceil(size_of::<u64>());
    let (mut value, mut own) = (Vec::with_capacity(words), number);
    while value.len() < words {
        own = mix(own);
        value.extend(NOISE.iter().take(words - value.len()).map(|word| (word ^ own).to_le_bytes()));
    }
    let mut value = value.into_flattened();
    value.truncate(bytes);
    value
}

/// The `number`th of `keys` keys in an order without neighbours; each comes once before one comes twice.
pub(crate) fn scattered(number: u64, keys: u64) -> u64 {
    // A prime above any number of keys used here has no common divisor with it.
    const STRIDE: u64 = 2_147_483_647;
    (number % keys * (STRIDE % keys)) % keys
}

/// Must come before the first number is drawn.
pub(crate) fn set_seed(seed: u64) {
    SEED.store(seed, Ordering::Relaxed);
}

/// A number that looks random.
pub(crate) fn mix(number: u64) -> u64 {
    let mut mixed = (number ^ SEED.load(Ordering::Relaxed)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
