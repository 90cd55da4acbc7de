//! The frame reader, without a socket or the library.

use std::io;
use std::task::{Context, Poll, Waker};

use kit::{Rng, seed, size};
use tokio::io::ReadBuf;

use super::frame_head::*;
use super::small_frames::may_be_small;
use super::{FrameCounts, FrameReader};
use crate::edge::tests::frames::frame;

/// A capacity for any input of these tests.
const WHOLE: usize = 1 << 20;

/// The output of one read into a buffer of `capacity` bytes.
fn read(reader: &mut FrameReader, input: &mut &[u8], capacity: usize) -> io::Result<Vec<u8>> {
    let mut memory = vec![0; capacity.min(input.len() + 100)];
    let mut buffer = ReadBuf::new(&mut memory);
    let polled = reader.poll_read(input, &mut Context::from_waker(Waker::noop()), &mut buffer);

    let Poll::Ready(result) = polled else { panic!("a slice never waits") };
    assert!(result.is_ok() || buffer.filled().is_empty(), "a failed read has output");
    result.map(|()| buffer.filled().to_vec())
}

/// The output for `input` in reads of the given sizes.
fn read_all(mut input: &[u8], mut capacity: impl FnMut() -> usize) -> io::Result<(Vec<u8>, FrameCounts)> {
    let mut reader = FrameReader::default();
    let mut output = Vec::new();
    loop {
        let chunk = read(&mut reader, &mut input, capacity())?;
        if chunk.is_empty() {
            assert!(input.is_empty(), "an empty read would end the connection");
            return Ok((output, reader.take_counts()));
        }
        output.extend(chunk);
    }
}

/// The output of a single read, for frames behind a preface.
fn passed(frames: &[u8]) -> Vec<u8> {
    let output = read(&mut FrameReader::default(), &mut [PREFACE, frames].concat().as_slice(), WHOLE);
    output.expect("readable headers").split_off(PREFACE.len())
}

fn headers(block: &[u8]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, 1, block)
}

/// The frames of a block that is too long to be buffered, without the last.
fn long_head() -> Vec<u8> {
    [HEADERS, CONTINUATION, CONTINUATION].map(|kind| frame(kind, 0, 1, &[0x90; PAYLOAD_BYTES_MAX])).concat()
}

/// The frames behind the preface. The last payload may be cut off.
fn frames(bytes: &[u8]) -> Vec<(FrameHead, &[u8])> {
    let mut found = Vec::new();
    let mut rest = bytes.get(PREFACE.len()..).unwrap_or_default();
    while let Some(head) = FrameHead::parse(rest) {
        let (frame, later) = rest.split_at(head.frame_bytes().min(rest.len()));
        found.push((head, frame.split_at(HEAD_BYTES).1));
        rest = later;
    }
    found
}

/// The kind, flags and stream of a frame.
type FrameKey = (u8, u8, [u8; 4]);

/// The key and payload of each frame, without empty DATA frames and the borders between a stream's plain ones.
fn meaning(bytes: &[u8]) -> Vec<(FrameKey, Vec<u8>)> {
    let mut found: Vec<(_, Vec<u8>)> = Vec::new();
    for (head, payload) in frames(bytes).into_iter().filter(|(head, _)| !head.is_empty_data()) {
        let key = (head.kind, head.flags, head.stream);
        match found.last_mut() {
            Some((last, bytes)) if *last == key && (head.kind, head.flags) == (DATA, 0) => bytes.extend(payload),
            _ => found.push((key, payload.to_vec())),
        }
    }
    found
}

/// Of headers, which may be repaired, only the length remains.
fn meaning_without_headers(bytes: &[u8]) -> Vec<(FrameKey, Vec<u8>)> {
    let mut found = meaning(bytes);
    for ((kind, ..), payload) in &mut found {
        if matches!(*kind, HEADERS | CONTINUATION) {
            payload.fill(0);
        }
    }
    found
}

#[test]
fn a_plain_authority_keeps_its_length() {
    let path = [0x82, 0x44, 2, b'/', b'a'];
    let before = headers(&[&path[..], &[0x41, 5], b"#a=[]", &[0x86]].concat());
    assert_eq!(passed(&before), headers(&[&path[..], &[0x41, 5], b"xxxxx", &[0x86]].concat()));
}

#[test]
fn a_valid_authority_stays() {
    let valid = headers(&[&[0x40, 10][..], b":authority", &[6], b"a:2379"].concat());
    assert_eq!(passed(&valid), valid);
}

#[test]
fn an_empty_authority_is_left_out_and_the_block_keeps_its_length() {
    assert_eq!(passed(&headers(&[0x83, 0x81, 0x84])), headers(&[0x83, 0x84, 0x90]));
    assert_eq!(passed(&headers(&[0x83, 0x01, 0, 0x84])), headers(&[0x83, 0x84, 0x90, 0x90]));
}

#[test]
fn entries_behind_an_empty_authority_get_the_numbers_of_the_servers_table() {
    let sent = [headers(&[0x44, 1, b'/', 0x41, 0]), headers(&[0xbe, 0xbf]), headers(&[0x7f, 0, 1, b'*'])];
    let read = [headers(&[0x44, 1, b'/', 0x90, 0x90]), headers(&[0xbe, 0x90]), headers(&[0x7e, 1, b'*', 0x90])];
    assert_eq!(passed(&sent.concat()), read.concat());
}

#[test]
fn a_long_head_counts_until_its_last_byte() {
    let input = [PREFACE, &long_head(), &frame(CONTINUATION, END_HEADERS, 1, &[0x90; 2])].concat();
    let (mut most, mut last) = input.split_at(input.len() - 1);
    let mut reader = FrameReader::default();

    read(&mut reader, &mut most, WHOLE).expect("readable headers");
    assert!(reader.take_counts().unfinished_head_bytes > 3 * PAYLOAD_BYTES_MAX);
    read(&mut reader, &mut last, WHOLE).expect("readable headers");
    assert_eq!(reader.take_counts().unfinished_head_bytes, 0);
}

#[test]
fn headers_that_cannot_be_renumbered_never_reach_the_library() {
    let input = [PREFACE, &headers(&[0x41, 0]), &long_head()].concat();
    assert!(read(&mut FrameReader::default(), &mut input.as_slice(), WHOLE).is_err());
}

#[test]
fn other_bytes_pass_as_they_are_whatever_their_pieces() {
    let data = frame(DATA, 0, 1, &[0x41, 1, b'#', 0]);
    assert_eq!(passed(&data), data);

    let input = [PREFACE, &data, &headers(&[0x41, 1, b'#']), &data].concat();
    let (output, _) = read_all(&input, || 1).expect("readable headers");
    assert_eq!(output, [PREFACE, &data, &headers(&[0x41, 1, b'x']), &data].concat());
}

#[test]
fn http1_passes_unchanged() {
    for start in ["GET / HTTP/1.1\r\n", "PUT * HTTP/1.1\r\n\r\nSM\r\n\r\n"] {
        let input = [start.as_bytes(), &frame(DATA, 0, 1, &[7]).repeat(3)].concat();
        assert_eq!(read(&mut FrameReader::default(), &mut input.as_slice(), WHOLE).expect("no headers"), input);
        let (output, counts) = read_all(&input, || 50).expect("no headers");
        assert_eq!((output, counts.small_frames), (input, 0));
    }
}

#[test]
fn an_empty_data_frame_is_dropped_unless_it_ends_a_stream_or_is_an_error() {
    let empty = frame(DATA, 0, 1, &[]);
    let long_block = [long_head(), frame(CONTINUATION, END_HEADERS, 1, &[])].concat();
    for block in [headers(&[0x82]), long_block] {
        assert_eq!(passed(&[block.clone(), empty.repeat(3), frame(DATA, 0x40, 1, &[])].concat()), block);
    }

    let within_a_block = [frame(HEADERS, 0, 1, &[]), empty].concat();
    for kept in [frame(DATA, END_STREAM, 1, &[]), frame(DATA, 0, 0, &[]), within_a_block] {
        assert_eq!(passed(&kept), kept);
    }
}

#[test]
fn a_burst_becomes_full_frames() {
    let input = [PREFACE, &frame(DATA, 0, 1, &[7; 16]).repeat(1030), &headers(&[0x41, 1, b'#'])].concat();
    let merged = [frame(DATA, 0, 1, &[7; 16_384]), frame(DATA, 0, 1, &[7; 96])].concat();

    let (output, counts) = read_all(&input, || WHOLE).expect("readable headers");
    assert_eq!(output, [PREFACE, &merged, &headers(&[0x41, 1, b'x'])].concat());
    assert_eq!((counts.small_frames, counts.body_bytes), (1, 16 * 1030));
}

#[test]
fn any_input_keeps_its_meaning_however_it_is_cut() {
    let mut rng = Rng::new(seed());
    for _ in 0..size(2000, 20_000, 200_000) {
        let mut input = Vec::new();
        for _ in 0..rng.below(40) {
            let kind = *rng.pick(&[DATA, DATA, DATA, DATA, HEADERS, 8]);
            let length = *rng.pick(&[0, 1, 15, 15, 15, 255, 256, if kind == HEADERS { 1000 } else { 16_300 }]);
            let flags = *rng.pick(&[0, 0, 0, 0, END_STREAM, PADDED]);
            input.extend(frame(kind, flags, *rng.pick(&[1, 1, 1, 3]), &vec![*rng.pick(&[0, 1, 2]); length]));
        }
        for _ in 0..rng.below(3) {
            let at = rng.below(200);
            input.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << rng.below(8));
        }
        let input = [PREFACE, &input].concat();

        let capacity_max = *rng.pick(&[12, 100, 100_000]);
        let Ok((output, counts)) = read_all(&input, || 1 + rng.below(capacity_max)) else {
            assert!(input.contains(&0x41), "only an :authority in the table can end a connection");
            continue;
        };

        assert_eq!(meaning_without_headers(&output), meaning_without_headers(&input));
        assert_eq!(counts.small_frames, frames(&output).iter().filter(|(head, _)| may_be_small(head)).count());
        let oversized = |bytes| frames(bytes).iter().filter(|(head, _)| head.length > PAYLOAD_BYTES_MAX).count();
        assert_eq!(oversized(&output), oversized(&input));
    }
}

#[test]
fn any_split_of_any_bytes_gives_the_same_result() {
    const PIECES: [&[u8]; 8] =
        [&[0x82], &[0x81], &[0xbe], &[0xbf], &[0x41, 0], b"\x41\x01#", b"\x44\x01/", b"\x7e\x01#"];
    let mut rng = Rng::new(seed());
    for _ in 0..size(2000, 20_000, 200_000) {
        let mut input = PREFACE.to_vec();
        for _ in 0..rng.below(12) {
            let kind = *rng.pick(&[DATA, DATA, HEADERS, HEADERS, CONTINUATION, 8]);
            let flags = *rng.pick(&[0, 0, 0, END_HEADERS, END_HEADERS, END_HEADERS | PADDED, PRIORITY]);
            let payload: Vec<u8> = (0..rng.below(6)).flat_map(|_| rng.pick(&PIECES).to_vec()).collect();
            input.extend(match rng.below(200) {
                0 => long_head(),
                1..10 => rng.bytes(20),
                _ => frame(kind, flags, 1, &payload).repeat(*rng.pick(&[1, 1, 1, 1, 2, 70])),
            });
        }

        let result = |(output, counts): (Vec<u8>, FrameCounts)| {
            (meaning(&output), counts.body_bytes, counts.header_blocks, counts.unfinished_head_bytes)
        };
        let capacity_max = *rng.pick(&[12, 100, 10_000]);
        let split = read_all(&input, || 1 + rng.below(capacity_max));
        assert_eq!(split.ok().map(result), read_all(&input, || WHOLE).ok().map(result));
    }
}

#[test]
fn no_headers_make_it_panic() {
    let mut rng = Rng::new(seed());
    for _ in 0..200_000 {
        let input = [PREFACE, &[0, 0, 24, HEADERS], &rng.bytes(29)].concat();
        if let Ok((output, _)) = read_all(&input, || WHOLE) {
            assert_eq!(output.len(), input.len());
        }
    }
}
