//! Replays seeded mutations of a fuzz target's seeds, without a fuzzer. `tests/simulation/fuzz/README.md` describes the targets.

use std::panic::catch_unwind;

use crate::Rng;

/// A name, a parser that returns whether it accepts its input, and the seeds. It is a tuple because the fuzzer's build
/// of the product cannot name a type of this crate.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// Lengths and revisions at their limits, with fixed and variable width.
const EXTREMES: [&[u8]; 7] = [
    &[0; 8],
    &[0x80, 0, 0, 0, 0, 0, 0, 0],
    &[0xff; 4],
    &[0xff; 8],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
];

/// Gives the parser each seed, and then `count` mutations at the size `small`. A panic prints its input.
///
/// The parser must accept some mutations. Otherwise a checksum stops them all, and the target tests nothing.
pub fn replay((name, parse, seeds): FuzzTarget, count: usize) {
    let accepts = |input: &[u8]| {
        catch_unwind(|| parse(input)).unwrap_or_else(|_| panic!("{name} fails on b\"{}\"", input.escape_ascii()))
    };
    let seeds = seeds();
    for (number, seed) in seeds.iter().enumerate() {
        assert!(accepts(seed), "{name} refuses its seed {number}");
    }

    let mut rng = Rng::new(crate::seed());
    let count = count * crate::size(1, 10, 100);
    let mut accepted = 0;
    for seed in seeds.iter().cycle().take(count) {
        let input = mutated(&mut rng, seed);
        accepted += usize::from(accepts(&input) && input != *seed);
    }
    println!("{name} accepts {accepted} of {count} mutations");
    assert!(accepted > count / 100, "{name} accepts too few mutations");
}

/// The seed with each extreme number at each offset. Random mutations rarely hit a field with exactly such a number.
pub fn with_extremes(seed: Vec<u8>) -> impl Iterator<Item = Vec<u8>> {
    (0..seed.len()).flat_map(move |at| EXTREMES.map(|number| overwritten(&seed, at, number)))
}

fn overwritten(seed: &[u8], at: usize, number: &[u8]) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    bytes[at..].iter_mut().zip(number).for_each(|(byte, new)| *byte = *new);
    bytes
}

fn mutated(rng: &mut Rng, seed: &[u8]) -> Vec<u8> {
    let at = rng.below(seed.len());
    match rng.below(8) {
        4.. if seed.len() > 2 => rng.mutated(seed),
        0 => seed[..at].to_vec(),
        _ => overwritten(seed, at, EXTREMES[rng.below(EXTREMES.len())]),
    }
}
