//! Reads the frames in which an apiserver of Kubernetes 1.38 or later stores compressed objects.
//!
//! ```text
//! "\0k8s" | algorithm: 1 byte | CRC-32C of all other bytes: 4, little-endian | body
//! ```
//!
//! The body of algorithm 0 is the object. That of algorithm 1 is its length as a varint, and raw DEFLATE.

use std::borrow::Cow;

use flate2::{Decompress, FlushDecompress, Status};
use prost::encoding::decode_varint;

pub(crate) const FRAME_MAGIC: &[u8] = b"\0k8s";
const STORED: u8 = 0;
const DEFLATE: u8 = 1;
/// An apiserver compresses no larger object, and inflates none.
const INFLATED_BYTES_MAX: usize = 1472 << 10;

/// The body of a frame whose checksum is correct.
enum FrameBody<'a> {
    Stored(&'a [u8]),
    Deflated { len: usize, stream: &'a [u8] },
}

impl FrameBody<'_> {
    fn parse(frame: &[u8]) -> Option<FrameBody<'_>> {
        let (head, rest) = frame.split_at_checked(FRAME_MAGIC.len() + 1)?;
        let (checksum, mut body) = rest.split_first_chunk::<4>()?;
        if u32::from_le_bytes(*checksum) != crc32c::crc32c_append(crc32c::crc32c(head), body) {
            return None;
        }

        match head.strip_prefix(FRAME_MAGIC)? {
            [STORED] => Some(FrameBody::Stored(body)),
            [DEFLATE] => {
                let len = usize::try_from(decode_varint(&mut body).ok()?).ok()?;
                (len <= INFLATED_BYTES_MAX).then_some(FrameBody::Deflated { len, stream: body })
            }
            _ => None,
        }
    }
}

/// The content of a frame, or any other value as it is. `None` for a frame that is corrupt, too large or of an unknown
/// algorithm.
pub(crate) fn unframed(stored: &[u8]) -> Option<Cow<'_, [u8]>> {
    if !stored.starts_with(FRAME_MAGIC) {
        return Some(Cow::Borrowed(stored));
    }

    match FrameBody::parse(stored)? {
        FrameBody::Stored(content) => Some(Cow::Borrowed(content)),
        FrameBody::Deflated { len, stream } => inflated(stream, len).map(Cow::Owned),
    }
}

/// The length of a frame's content, without inflating it; `None` for any other value.
pub(crate) fn content_len(stored: &[u8]) -> Option<usize> {
    match FrameBody::parse(Some(stored).filter(|stored| stored.starts_with(FRAME_MAGIC))?)? {
        FrameBody::Stored(content) => Some(content.len()),
        FrameBody::Deflated { len, .. } => Some(len),
    }
}

fn inflated(stream: &[u8], len: usize) -> Option<Vec<u8>> {
    // One spare byte shows a stream that is longer than it declares.
    let mut content = Vec::with_capacity(len + 1);
    let mut inflater = Decompress::new(false);
    let status = inflater.decompress_vec(stream, &mut content, FlushDecompress::Finish).ok()?;

    let is_exact = status == Status::StreamEnd && content.len() == len && inflater.total_in() == stream.len() as u64;
    is_exact.then_some(content)
}
