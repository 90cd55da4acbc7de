//! Finds the steps for a value: at each offset, the longest copy that a table of hashes knows.

use std::sync::LazyLock;

use super::{COPY_BYTES_MIN, DICTIONARY, FAR, LONG, VALUE_BYTES_MAX};
use crate::db::schema::layout::push_varint;

/// The bytes at an offset that choose its slot in a table.
const HASHED_BYTES: u32 = 6;
/// A table has at most two to the power of this many slots.
const SLOT_BITS_MAX: u32 = 14;
/// After this many offsets without a copy, the search steps over one more byte each time. So it passes random bytes
/// fast.
const MISSES_PER_STRIDE: usize = 16;
/// A value that has no copy in this many offsets, about 2 KiB, is taken for random or encrypted.
const FIRST_MISSES_MAX: usize = 256;
/// Of a next version every so many offsets are hashed. Its copies are long, and are extended backwards.
const VERSION_STRIDE: usize = 4;

/// Bytes to copy from, with their table.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    bytes: &'a [u8],
    offsets: Offsets,
}

impl<'a> Context<'a> {
    pub(crate) fn dictionary() -> &'static Context<'static> {
        static CONTEXT: LazyLock<Context<'static>> = LazyLock::new(|| Context::new(DICTIONARY, 1));
        &CONTEXT
    }

    /// The context for a delta from this value.
    pub(crate) fn of_version(value: &'a [u8]) -> Context<'a> {
        Context::new(value, VERSION_STRIDE)
    }

    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    fn new(bytes: &'a [u8], stride: usize) -> Context<'a> {
        let mut offsets = Offsets::new(2 * bytes.len() / stride);
        for (at, word) in (0..).step_by(stride).map_while(|at| Some((at, word_at(bytes, at)?))) {
            offsets.replace(word, at);
        }
        Context { bytes, offsets }
    }
}

/// The last offset of each hash. A slot may name any offset, so the bytes there must be compared.
#[derive(Debug)]
struct Offsets {
    slots: Vec<u32>,
    bits: u32,
}

impl Offsets {
    fn new(slots: usize) -> Offsets {
        let bits = slots.next_power_of_two().ilog2().clamp(6, SLOT_BITS_MAX);
        Offsets { slots: vec![0; 1 << bits], bits }
    }

    #[inline]
    fn slot(&self, word: u64) -> usize {
        let hash = (word << (u64::BITS - 8 * HASHED_BYTES)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        usize::try_from(hash >> (u64::BITS - self.bits)).unwrap_or(0)
    }

    #[inline]
    fn get(&self, word: u64) -> usize {
        self.slots.get(self.slot(word)).map_or(0, |offset| *offset as usize)
    }

    /// Records an offset, and returns the one before.
    #[inline]
    fn replace(&mut self, word: u64, at: usize) -> usize {
        let slot = self.slot(word);
        let offset = u32::try_from(at).unwrap_or(0);
        self.slots.get_mut(slot).map_or(0, |slot| std::mem::replace(slot, offset) as usize)
    }
}

/// Bytes of the value that also stand earlier in it, or in the context.
#[derive(Clone, Copy, Debug)]
struct Repetition {
    at: usize,
    len: usize,
    distance: usize,
}

/// The state of `encode`.
struct Search<'a> {
    value: &'a [u8],
    context: &'a Context<'a>,
    seen: Offsets,
    /// The steps so far encode the value up to here.
    done: usize,
    /// The distance of the last copy from the context. After a changed field, a delta goes on at this distance.
    context_distance: usize,
}

/// The steps for a value, if they take at most `bytes_max`.
pub(crate) fn encode(value: &[u8], context: &Context<'_>, bytes_max: usize) -> Option<Vec<u8>> {
    if value.len().max(context.bytes.len()) > VALUE_BYTES_MAX {
        return None;
    }
    let seen = Offsets::new(value.len() / 4);
    let mut search = Search { value, context, seen, done: 0, context_distance: context.bytes.len() };
    let mut steps = Vec::new();
    while let Some(found) = search.next_repetition() {
        steps.reserve(if steps.is_empty() { bytes_max.min(value.len()) } else { 0 });
        push_step(&mut steps, value.get(search.done..found.at)?, Some(found));
        search.done = found.at + found.len;
    }
    let rest = value.get(search.done..)?;
    if steps.len() + rest.len() >= bytes_max {
        return None;
    }
    push_step(&mut steps, rest, None);
    (steps.len() <= bytes_max).then_some(steps)
}

impl Search<'_> {
    fn next_repetition(&mut self) -> Option<Repetition> {
        let mut at = self.done;
        let mut misses = 0;
        while self.done > 0 || misses < FIRST_MISSES_MAX {
            let word = word_at(self.value, at)?;
            if let Some(found) = self.longest_at(at, word) {
                if found.distance > found.at {
                    self.context_distance = found.distance;
                }
                return Some(found);
            }
            misses += 1;
            at += 1 + misses / MISSES_PER_STRIDE;
        }
        None
    }

    #[inline]
    fn longest_at(&mut self, at: usize, word: u64) -> Option<Repetition> {
        let context = self.context.bytes;
        let earlier = self.seen.replace(word, at);
        let hashed = self.context.offsets.get(word);
        let aligned = (context.len() + at).saturating_sub(self.context_distance);
        let mut longest: Option<Repetition> = None;
        let mut compare = |source: &[u8], from: usize, distance: usize| {
            if word_at(source, from).is_some_and(|other| (other ^ word).trailing_zeros() as usize >= 8 * COPY_BYTES_MIN)
            {
                let found = self.extended(source, from, Repetition { at, len: 0, distance });
                longest = longest.filter(|longest| longest.len >= found.len).or(Some(found));
            }
        };
        if earlier < at {
            compare(self.value, earlier, at - earlier);
        }
        compare(context, hashed, context.len() + at - hashed);
        compare(context, aligned, context.len() + at - aligned);
        longest
    }

    /// Extends a repetition of the bytes at `from` in both directions.
    fn extended(&self, source: &[u8], from: usize, start: Repetition) -> Repetition {
        let (source_before, source_after) = source.split_at(from);
        let (before, after) = self.value.split_at(start.at);
        let pairs = before.iter().rev().zip(source_before.iter().rev()).take(start.at - self.done);
        let back = pairs.take_while(|(one, other)| one == other).count();
        Repetition { at: start.at - back, len: back + common_len(after, source_after), ..start }
    }
}

#[inline]
fn word_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes)
}

/// The length of the common beginning. It may fall short by up to seven bytes at the end of either side.
fn common_len(one: &[u8], other: &[u8]) -> usize {
    let mut len = 0;
    for (one, other) in one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0) {
        let differing = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        if differing != 0 {
            return len + differing.trailing_zeros() as usize / 8;
        }
        len += 8;
    }
    len
}

#[expect(clippy::cast_possible_truncation, reason = "the numbers are cut to their bits first")]
fn push_step(steps: &mut Vec<u8>, literals: &[u8], copy: Option<Repetition>) {
    let copied = copy.map_or(0, |copy| copy.len - COPY_BYTES_MIN);
    steps.push((literals.len().min(LONG) << 4 | copied.min(LONG)) as u8);
    push_more(steps, literals.len());
    steps.extend_from_slice(literals);
    let Some(Repetition { distance, .. }) = copy else { return };
    if distance < FAR {
        steps.extend((distance as u16).to_le_bytes());
    } else {
        steps.extend(((FAR + distance % FAR) as u16).to_le_bytes());
        push_varint(steps, (distance / FAR) as u64);
    }
    push_more(steps, copied);
}

fn push_more(steps: &mut Vec<u8>, length: usize) {
    if let Some(more) = length.checked_sub(LONG) {
        push_varint(steps, more as u64);
    }
}
