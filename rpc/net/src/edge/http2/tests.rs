//! The frame reader and its writer, without a socket or the library.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use axum::body::Body;
use http::{Request, Version};
use kit::{Rng, seed, size};
use tokio::io::{AsyncWrite, ReadBuf};

use super::frame_head::*;
use super::small_frames::may_be_small;
use super::{FrameCounts, FrameReader, UnreadBodies};
use crate::edge::tests::frames::frame;
use crate::edge::tests::limits;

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
    for (head, payload) in frames(bytes) {
        let is_padding =
            head.may_be_padding() && payload.first().map(|bytes| usize::from(*bytes) + 1) == Some(head.length);
        if head.is_empty_data() || is_padding {
            continue;
        }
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
        // A padded frame that the end of the input cuts off may pass uncounted.
        let sent = frames(&output);
        let is_cut = sent.last().is_some_and(|(head, payload)| head.may_be_padding() && payload.len() < head.length);
        let small_frames = sent.iter().filter(|(head, _)| may_be_small(head)).count();
        assert!((small_frames - usize::from(is_cut)..=small_frames).contains(&counts.small_frames));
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

/// A socket that takes a few bytes of each write, or none.
struct NarrowSocket {
    rng: Rng,
    written: Vec<u8>,
}

impl AsyncWrite for NarrowSocket {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let taken = self.rng.below(30).min(bytes.len());
        self.written.extend(bytes.split_at(taken).0);
        if taken == 0 { Poll::Pending } else { Poll::Ready(Ok(taken)) }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[test]
fn however_the_output_is_cut_it_stays_whole_and_returns_all_padding_and_its_resets_are_known() {
    let context = &mut Context::from_waker(Waker::noop());
    let mut rng = Rng::new(seed());
    let choices = [
        frame(DATA, 0, 1, &[3; 40]),
        frame(DATA, END_STREAM, 1, &[]),
        [frame(HEADERS, 0, 1, &[3; 4]), frame(CONTINUATION, END_HEADERS, 1, &[3])].concat(),
        frame(RST_STREAM, 0, 3, &[0, 0, 0, 0]),
        frame(RST_STREAM, 0, 5, &[0, 0, 0, 1]),
    ];
    for _ in 0..size(500, 5000, 50_000) {
        let mut output = frame(4, 0, 0, &[]);
        (0..rng.below(10)).for_each(|_| output.extend(rng.pick(&choices)));
        let mut socket = NarrowSocket { rng: Rng::new(rng.number()), written: PREFACE.to_vec() };
        let mut reader = FrameReader::default();
        read(&mut reader, &mut { PREFACE }, WHOLE).expect("no headers");

        let mut padding_bytes = 0;
        let mut rest = output.as_slice();
        while !rest.is_empty() {
            if rng.chance(50) {
                let padding = frame(DATA, PADDED, 1, &[2, 0, 0]);
                assert_eq!(read(&mut reader, &mut padding.as_slice(), WHOLE).expect("no headers"), b"");
                padding_bytes += 3;
            }
            if let Poll::Ready(written) = reader.writer.poll_write(&mut socket, context, &[IoSlice::new(rest)]) {
                rest = rest.split_at(written.expect("a sound socket")).1;
            }
        }
        while reader.writer.poll_updates(&mut socket, context).is_pending() {}

        let sent = frames(&socket.written);
        assert!(sent.first().is_some_and(|(head, _)| head.kind != WINDOW_UPDATE));
        assert!(sent.is_sorted_by(|(head, _), (next, _)| head.kind != HEADERS || next.kind == CONTINUATION));
        let (updates, others): (Vec<_>, Vec<_>) = sent.into_iter().partition(|(head, _)| head.kind == WINDOW_UPDATE);
        let whole = |(head, payload): &(FrameHead, &[u8])| {
            frame(head.kind, head.flags, u32::from_be_bytes(head.stream), payload)
        };
        assert_eq!(others.iter().flat_map(whole).collect::<Vec<u8>>(), output);

        for stream in [0, 1].map(u32::to_be_bytes) {
            let own = updates.iter().filter(|(head, _)| head.stream == stream);
            let reopened: u32 =
                own.map(|(_, bytes)| u32::from_be_bytes((*bytes).try_into().expect("an increment"))).sum();
            assert_eq!(reopened, padding_bytes);
        }

        let resets = |stream: u32| others.iter().filter(|(head, _)| head.stream == stream.to_be_bytes()).count();
        assert_eq!(reader.writer.take_error_resets(), resets(5));
        let late = read(&mut reader, &mut frame(DATA, 0, 3, &[7]).as_slice(), WHOLE).expect("no headers");
        assert_eq!(late, frame(DATA, if resets(3) > 0 { END_STREAM } else { 0 }, 3, &[7]));
    }
}

#[test]
fn padding_reaches_the_library_once_too_many_windows_are_owed() {
    let padding: Vec<u8> = (1..2000).flat_map(|stream| frame(DATA, PADDED, stream, &[0])).collect();
    assert_eq!(passed(&padding), padding.split_at(1023 * (HEAD_BYTES + 1)).1);
}

#[test]
fn a_body_that_is_dropped_before_its_end_pauses_the_input_for_one_cycle() {
    let unread = UnreadBodies::new(&limits());
    let request = Request::builder().version(Version::HTTP_2).body(Body::from("unread")).expect("a request");
    let (request, _) = unread.register(request);
    assert!(!unread.pause_if_due());

    drop(request);
    assert!(unread.pause_if_due());
    unread.drain_if_due(&Context::from_waker(Waker::noop()));
    assert!(!unread.pause_if_due());
}
