//! The fuzz target of the frame reader. `tests/simulation/fuzz/README.md` has its rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::task::{Context, Poll, Waker};

use tokio::io::ReadBuf;

use super::FrameReader;
use super::frame_head::{CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PADDED, PREFACE, PRIORITY};

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 1] = [("http2", connection, seeds)];

/// The input is the size of the reads and the repetitions of the frames, each as a u8, and then the frames.
/// Repetitions let a short input fill the table of headers, and reach the limits of a block.
fn connection(input: &[u8]) -> bool {
    let [capacity, repeats, frames @ ..] = input else { return false };
    let repeats = usize::from(*repeats).min(40_000 / frames.len().max(1)).max(1);
    let input = [PREFACE, &frames.repeat(repeats)].concat();

    let whole = counts(&input, input.len());
    assert_eq!(counts(&input, usize::from(*capacity) + repeats), whole, "the size of the reads changes the counts");
    whole.is_some()
}

/// The counts that the connection is charged for; `None` if the reader ends it.
fn counts(mut input: &[u8], capacity: usize) -> Option<[usize; 3]> {
    let input_len = input.len();
    let mut reader = FrameReader::default();
    let mut memory = vec![0; capacity];
    let mut output_len = 0;
    loop {
        let mut buffer = ReadBuf::new(&mut memory);
        let polled = reader.poll_read(&mut input, &mut Context::from_waker(Waker::noop()), &mut buffer);
        let Poll::Ready(result) = polled else { panic!("a slice never waits") };
        result.ok()?;
        if buffer.filled().is_empty() {
            break;
        }
        output_len += buffer.filled().len();
        assert!(output_len <= input_len, "the reader adds bytes");
    }

    assert!(input.is_empty(), "an empty read would end the connection");
    let counts = reader.take_counts();
    Some([counts.body_bytes, counts.header_blocks, counts.unfinished_head_bytes])
}

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1], payload].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let connections = [
        vec![frame(HEADERS, END_HEADERS, b"\x83\x44\x02/a\x41\x05#a=[]"), frame(DATA, END_STREAM, b"body")],
        vec![frame(HEADERS, END_HEADERS, b"\x44\x01/\x41\x00"), frame(HEADERS, END_HEADERS, b"\xbe\xbf\x7f\x00\x01*")],
        vec![frame(HEADERS, 0, b"\x3f\xe1\x1f\x40\x0a:auth"), frame(CONTINUATION, END_HEADERS, b"ority\x82\x1f\xff")],
        vec![frame(HEADERS, END_HEADERS | PADDED | PRIORITY, b"\x01\0\0\0\0\x10\x82\0")],
        vec![frame(DATA, 0, b"a"), frame(DATA, 0, b""), frame(DATA, PADDED, b"\x02\0\0"), frame(DATA, 0, b"b")],
    ];
    connections.map(|frames| [vec![6, 1], frames.concat()].concat()).into()
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 1000));
}
