//! Reads lists of keys as they come and keeps only what is looked at: to copy each value takes as much CPU time as a server needs.

use prost::encoding::decode_varint;

use crate::Failure;
use crate::connection::Connection;
use crate::pb::etcdserverpb::RangeRequest;

/// How protobuf marks a number, and something behind its length.
const NUMBER: u64 = 0;
const LENGTH: u64 = 2;

/// Bytes that a tag and a number take at most.
const FIELD_BYTES: usize = 20;

/// What the replies of a call said.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    /// How many keys came.
    pub(crate) keys: u64,
    /// The last of them.
    pub(crate) last: Vec<u8>,
    /// There are more.
    pub(crate) more: bool,
    /// How many there are.
    pub(crate) count: u64,
    pub(crate) revision: i64,
}

/// A part of what comes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    /// Replies, each behind its length.
    Call,
    RangeStreamResponse,
    RangeResponse,
    ResponseHeader,
    KeyValue,
    Key,
    /// Bytes that nobody looks at.
    Other,
}

/// Makes a call whose replies are of the kind `reply`, and reads them.
pub(crate) async fn fetch(
    connection: &mut Connection,
    path: &'static str,
    reply: Part,
    request: &RangeRequest,
) -> Result<Listed, Failure> {
    let mut replies = connection.begin(path, request).await?;
    let mut reader = Reader::new(reply);
    while let Some(chunk) = replies.next().await? {
        reader.read(&chunk)?;
    }
    reader.end()
}

/// Reads the replies of a call from chunks of any length.
struct Reader {
    /// What each reply is.
    reply: Part,
    listed: Listed,
    /// The parts that are being read, the innermost last, and how many bytes of each are left, without those of the parts in it.
    parts: Vec<(Part, usize)>,
    /// The beginning of a field that goes on in the next chunk.
    begun: Vec<u8>,
}

impl Reader {
    fn new(reply: Part) -> Reader {
        Reader { reply, listed: Listed::default(), parts: vec![(Part::Call, usize::MAX)], begun: Vec::new() }
    }

    /// Reads the next chunk. Errors: it is malformed.
    fn read(&mut self, mut chunk: &[u8]) -> Result<(), Failure> {
        while let (Some((part, left)), false) = (self.parts.last_mut(), chunk.is_empty()) {
            let before = chunk.len();
            match *part {
                _ if *left == 0 => drop(self.parts.pop()),
                Part::Key | Part::Other => {
                    let (bytes, rest) = chunk.split_at(before.min(*left));
                    if let Part::Key = part {
                        self.listed.last.extend_from_slice(bytes);
                    }
                    (*left, chunk) = (*left - bytes.len(), rest);
                }
                part => {
                    let field = field(part, &mut self.begun, &mut chunk)?;
                    take(left, before - chunk.len())?;
                    if let Some((tag, number)) = field {
                        self.record(part, tag, number)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// What the replies said. Errors: there was none, or the last is not complete.
    fn end(self) -> Result<Listed, Failure> {
        let complete = self.begun.is_empty() && self.parts.iter().skip(1).all(|(_, left)| *left == 0);
        if complete && self.parts.len() > 1 { Ok(self.listed) } else { Err("a reply ends early".into()) }
    }

    /// Takes a field: a number, or the length of a part that begins.
    fn record(&mut self, part: Part, tag: u64, number: u64) -> Result<(), Failure> {
        let (listed, field) = (&mut self.listed, tag >> 3);
        match (tag & 7, part, field) {
            (NUMBER, Part::ResponseHeader, 3) => listed.revision = number.cast_signed(),
            (NUMBER, Part::RangeResponse, 3) => listed.more = number != 0,
            (NUMBER, Part::RangeResponse, 4) => listed.count = number,
            (NUMBER, ..) => {}
            (LENGTH, ..) => {
                let inner = match (part, field) {
                    (Part::Call, _) => self.reply,
                    (Part::RangeStreamResponse, 1) => Part::RangeResponse,
                    (Part::RangeResponse, 1) => Part::ResponseHeader,
                    (Part::RangeResponse, 2) => Part::KeyValue,
                    (Part::KeyValue, 1) => Part::Key,
                    _ => Part::Other,
                };
                match inner {
                    Part::KeyValue => listed.keys += 1,
                    Part::Key => listed.last.clear(),
                    _ => {}
                }
                let length = usize::try_from(number)?;
                if let Some((_, left)) = self.parts.last_mut() {
                    take(left, length)?;
                }
                self.parts.push((inner, length));
            }
            _ => return Err("a field of a kind that no reply has".into()),
        }
        Ok(())
    }
}

/// Takes bytes off a part.
fn take(left: &mut usize, bytes: usize) -> Result<(), Failure> {
    *left = left.checked_sub(bytes).ok_or("a field is longer than what it is in")?;
    Ok(())
}

/// The next tag and number of a part; nothing if they go on in the next chunk.
fn field(part: Part, begun: &mut Vec<u8>, chunk: &mut &[u8]) -> Result<Option<(u64, u64)>, Failure> {
    if begun.is_empty() {
        let mut rest = *chunk;
        if let Some(field) = decode(part, &mut rest) {
            *chunk = rest;
            return Ok(Some(field));
        }
    }
    while let Some((byte, rest)) = chunk.split_first() {
        begun.push(*byte);
        *chunk = rest;
        if let Some(field) = decode(part, &mut begun.as_slice()) {
            begun.clear();
            return Ok(Some(field));
        }
        if begun.len() == FIELD_BYTES {
            return Err("a field that cannot be read".into());
        }
    }
    Ok(None)
}

fn decode(part: Part, bytes: &mut &[u8]) -> Option<(u64, u64)> {
    let Part::Call = part else { return Some((decode_varint(bytes).ok()?, decode_varint(bytes).ok()?)) };
    // The zero says that it is not compressed.
    let (&[0, length @ ..], rest) = bytes.split_first_chunk::<5>()? else { return None };
    *bytes = rest;
    Some((LENGTH, u32::from_be_bytes(length).into()))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::pb::etcdserverpb as pb;
    use crate::pb::mvccpb::KeyValue;

    fn framed(reply: &impl Message) -> Vec<u8> {
        let length = u32::try_from(reply.encoded_len()).expect("short");
        [&[0], length.to_be_bytes().as_slice(), &reply.encode_to_vec()].concat()
    }

    /// Keys with values of many lengths, and what a reader must find.
    fn range() -> (pb::RangeResponse, Listed) {
        let kv = |number: usize| KeyValue {
            key: format!("key {number}").into_bytes(),
            create_revision: 3,
            mod_revision: 1 << 40,
            version: 1,
            value: vec![0xff; number * 50],
            lease: -1,
        };
        let header = pb::ResponseHeader { cluster_id: u64::MAX, member_id: 1, revision: 1 << 33, raft_term: 2 };
        let range = pb::RangeResponse { header: Some(header), kvs: (0..5).map(kv).collect(), more: true, count: 300 };
        let listed = Listed { keys: 5, last: b"key 4".to_vec(), more: true, count: 300, revision: 1 << 33 };
        (range, listed)
    }

    fn read(reply: Part, bytes: &[u8], chunk: usize) -> Result<Listed, Failure> {
        let mut reader = Reader::new(reply);
        bytes.chunks(chunk).try_for_each(|chunk| reader.read(chunk))?;
        reader.end()
    }

    #[test]
    fn chunks_may_end_anywhere() {
        let (range, listed) = range();
        let bytes = framed(&range);
        for chunk in 1..=bytes.len() {
            assert_eq!(read(Part::RangeResponse, &bytes, chunk).expect("well-formed"), listed, "chunks of {chunk}");
        }
    }

    #[test]
    fn the_pieces_of_a_stream_add_up() {
        let (range, listed) = range();
        let chunk = framed(&pb::RangeStreamResponse { range_response: Some(range) });
        let bytes = [chunk.as_slice(), &chunk].concat();
        assert_eq!(read(Part::RangeStreamResponse, &bytes, 64).expect("well-formed"), Listed { keys: 10, ..listed });
    }

    #[test]
    fn a_reply_that_ends_early_is_an_error() {
        let mut bytes = framed(&range().0);
        while bytes.pop().is_some() {
            assert!(read(Part::RangeResponse, &bytes, 100).is_err(), "after {} bytes", bytes.len());
        }
    }

    #[test]
    fn malformed_replies_are_errors() {
        for (what, bytes) in [
            ("compressed", [&[1, 0, 0, 0, 40], [0; 40].as_slice()].concat()),
            ("a key that is longer than the reply", vec![0, 0, 0, 0, 4, 0x12, 2, 0x0a, 9]),
            ("a number that is longer than the reply", vec![0, 0, 0, 0, 2, 0x18, 0x80, 1]),
            ("a number without an end", [&[0, 0, 0, 0, 99, 0x18], [0xff; 40].as_slice()].concat()),
            ("a float", vec![0, 0, 0, 0, 5, 0x1d, 0, 0, 0, 0]),
        ] {
            assert!(read(Part::RangeResponse, &bytes, 100).is_err(), "{what}");
        }
    }
}
