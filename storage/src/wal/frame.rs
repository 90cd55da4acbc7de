//! The format of a frame, the unit of the WAL: a header, one record for each command, and two checksums.
//!
//! ```text
//! offset  size  header
//!      0     4  magic "SPF1"
//!      4     2  format, little-endian as every number here
//!      6     2  reserved, zero
//!      8     4  length of the whole frame in bytes, with header and last checksum
//!     12     4  number of records
//!     16     8  WAL id               (stamped by the WAL)
//!     24     8  position             (stamped by the WAL)
//!     32     8  member
//!     40     8  generation of the member: one more per process
//!     48     8  writer
//!     56     8  frame number of the writer: 1, 2, 3 ...
//!     64     8  position the writer had applied
//!     72    16  digest the writer had applied
//!     88     8  wall-clock time, milliseconds since 1970
//!     96     4  CRC-32 of bytes 0 to 96
//!    100        records: kind (1), length (4), payload
//!   last     4  CRC-32 of everything before it
//! ```
//!
//! The header has a checksum of its own, so that its length can be trusted before the rest is read. A format that moves
//! the first 6 bytes or the header's checksum needs another magic.
//!
//! A frame is atomic. The last checksum covers all its records, so a replay applies all of them or none. The writer
//! fills in the records, and the WAL then *stamps* the frame with its id, the position and the checksums.

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Digest, MemberId, Position, WalId, WriterId};

/// The bytes of a frame's header.
pub const HEADER_LEN: usize = 100;
/// The largest frame in bytes, header and checksums included.
pub const MAX_FRAME_LEN: usize = 4 << 20;
/// The largest frame that `Wal::append_large` takes, in bytes.
pub const LARGE_FRAME_LEN_MAX: usize = 192 << 20;

pub(super) const MAGIC: [u8; 4] = *b"SPF1";
pub(super) const FORMAT: u16 = 1;
/// The bytes of each checksum.
pub(crate) const CRC_LEN: usize = 4;
/// The bytes of a record before its payload.
pub(crate) const RECORD_HEAD_LEN: usize = 5;

const LENGTH_AT: usize = 8;
const RECORDS_AT: usize = 12;
const WAL_AT: usize = 16;
const POSITION_AT: usize = 24;
const MEMBER_AT: usize = 32;
pub(super) const HEADER_CRC_AT: usize = HEADER_LEN - CRC_LEN;

/// The header fields that the writer supplies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The member that writes the frame.
    pub member: MemberId,
    /// The member's generation. It rises with each start, and a frame of an older generation has no effect.
    pub generation: u64,
    /// A random id of the writing process.
    pub writer: WriterId,
    /// The writer's number for this frame, from 1.
    pub number: u64,
    /// The last position that the writer had applied.
    pub applied: Position,
    /// The digest at `applied`.
    pub applied_digest: Digest,
    /// Wall-clock time in milliseconds since 1970.
    pub time_ms: u64,
}

/// A frame being built, and its bytes once it is stamped.
#[derive(Debug)]
pub struct FrameBuffer {
    /// Header and records, and after a stamp the last checksum.
    bytes: Vec<u8>,
    /// Where the records end.
    end: usize,
    records: u32,
}

/// A savepoint in a frame being built, for `truncate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    end: usize,
    records: u32,
}

/// A record in a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The kind of command.
    pub kind: u8,
    /// The command's bytes.
    pub payload: Bytes,
}

/// A frame, decoded, its checksums verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The fields that the writer supplied.
    pub header: FrameHeader,
    /// Which WAL it was stamped for.
    pub wal: WalId,
    /// The position it was stamped with.
    pub position: Position,
    /// Its records, in order.
    pub records: Vec<Record>,
}

impl FrameBuffer {
    /// An empty frame with this header.
    pub fn new(header: &FrameHeader) -> FrameBuffer {
        FrameBuffer::with_capacity(header, 1024)
    }

    /// Like `new`, with memory reserved for `records_bytes` of records.
    pub fn with_capacity(header: &FrameHeader, records_bytes: usize) -> FrameBuffer {
        let mut bytes = Vec::with_capacity(HEADER_LEN + records_bytes + CRC_LEN);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.resize(MEMBER_AT, 0);
        bytes.extend_from_slice(&header.member.0.to_le_bytes());
        bytes.extend_from_slice(&header.generation.to_le_bytes());
        bytes.extend_from_slice(&header.writer.0.to_le_bytes());
        bytes.extend_from_slice(&header.number.to_le_bytes());
        bytes.extend_from_slice(&header.applied.0.to_le_bytes());
        bytes.extend_from_slice(&header.applied_digest.0);
        bytes.extend_from_slice(&header.time_ms.to_le_bytes());
        bytes.resize(HEADER_LEN, 0);
        FrameBuffer { bytes, end: HEADER_LEN, records: 0 }
    }

    /// A copy of a stamped frame, to be stamped again. Errors: `Corrupt`.
    pub fn from_stamped(bytes: &[u8]) -> Result<FrameBuffer, Error> {
        let head = verify(bytes).map_err(|reason| Error::corrupt("a frame of the log", reason))?;
        Ok(FrameBuffer { bytes: bytes.to_vec(), end: head.len - CRC_LEN, records: head.records })
    }

    /// The bytes as they were stamped last, without a copy.
    pub fn into_bytes(self) -> Bytes {
        self.bytes.into()
    }

    /// Adds a record; `write` appends its payload.
    ///
    /// The frame may then exceed [`MAX_FRAME_LEN`]: check `len`, and undo with `truncate`.
    pub fn push(&mut self, kind: u8, write: impl FnOnce(&mut Vec<u8>)) {
        self.bytes.truncate(self.end);
        self.bytes.push(kind);
        self.bytes.extend_from_slice(&[0; 4]);
        let payload_at = self.bytes.len();
        write(&mut self.bytes);
        let length = self.bytes.len().checked_sub(payload_at).expect("`write` only appends");
        self.fill(payload_at - 4, &to_u32(length).to_le_bytes());
        self.end = self.bytes.len();
        self.records += 1;
    }

    /// A savepoint at the current end of the frame.
    pub fn mark(&self) -> Mark {
        Mark { end: self.end, records: self.records }
    }

    /// Removes every record pushed after `mark`, which must come from this frame.
    pub fn truncate(&mut self, mark: Mark) {
        assert!(mark.end <= self.end && mark.records <= self.records, "a mark of this frame lies within it");
        self.bytes.truncate(mark.end);
        self.end = mark.end;
        self.records = mark.records;
    }

    /// The size of the stamped frame, in bytes.
    pub fn len(&self) -> usize {
        self.end + CRC_LEN
    }

    /// The number of records.
    pub fn records(&self) -> usize {
        usize::try_from(self.records).expect("32 bits fit a usize")
    }

    /// True if it has no record.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Fills in the WAL id, the position, the length and the checksums. A frame may be stamped again, for another
    /// position.
    pub fn stamp(&mut self, wal: WalId, position: Position) -> &[u8] {
        self.bytes.truncate(self.end);
        self.fill(LENGTH_AT, &to_u32(self.len()).to_le_bytes());
        self.fill(RECORDS_AT, &self.records.to_le_bytes());
        self.fill(WAL_AT, &wal.0.to_le_bytes());
        self.fill(POSITION_AT, &position.0.to_le_bytes());

        let covered = self.bytes.get(..HEADER_CRC_AT).expect("a frame has its whole header");
        let header_crc = crc32fast::hash(covered);
        self.fill(HEADER_CRC_AT, &header_crc.to_le_bytes());
        let crc = crc32fast::hash(&self.bytes);
        self.bytes.extend_from_slice(&crc.to_le_bytes());
        &self.bytes
    }

    /// The bytes as they were stamped last.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn fill(&mut self, at: usize, value: &[u8]) {
        self.bytes.get_mut(at..at + value.len()).expect("the field lies within the buffer").copy_from_slice(value);
    }
}

impl Frame {
    /// Decodes and verifies a whole frame; the payloads are slices of `bytes`. Errors: `Corrupt`, with the reason.
    pub fn decode(bytes: &Bytes) -> Result<Frame, Error> {
        decode_frame(bytes).map_err(|reason| Error::corrupt("a frame of the log", reason))
    }
}

fn to_u32(length: usize) -> u32 {
    u32::try_from(length).expect("a frame is far below 4 GiB")
}

/// A decoded header with a verified checksum. It is enough to find the frame's end.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameHead {
    pub(super) header: FrameHeader,
    pub(super) wal: WalId,
    pub(super) position: Position,
    /// The length of the whole frame, at most `LARGE_FRAME_LEN_MAX`.
    pub(super) len: usize,
    records: u32,
}

/// Decodes the header at the start of `bytes` and ignores the rest.
pub(super) fn decode_head(bytes: &[u8]) -> Result<FrameHead, String> {
    let Some(header) = bytes.first_chunk::<HEADER_LEN>() else {
        return Err(format!("only {} bytes are left, but a header has {HEADER_LEN}", bytes.len()));
    };
    let (covered, crc) = header.split_last_chunk::<CRC_LEN>().ok_or("no header")?;
    if !covered.starts_with(&MAGIC) {
        return Err("no frame begins here".to_owned());
    }

    debug_assert_eq!(covered.len(), HEADER_CRC_AT);
    let stored = u32::from_le_bytes(*crc);
    let computed = crc32fast::hash(covered);
    if stored != computed {
        return Err(format!("the header's checksum is {computed:08x}, {stored:08x} is stored"));
    }
    head_fields(covered).map_err(|error| error.to_string())?
}

/// Decodes and validates the header's fields. The outer error means a truncated header, the inner one an invalid field.
fn head_fields(covered: &[u8]) -> Result<Result<FrameHead, String>, Error> {
    let mut rest = Fields::new("a frame's header", covered);
    let _magic: [u8; 4] = rest.array()?;
    let format = rest.le_u16()?;
    let reserved = rest.le_u16()?;
    let len = rest.le_u32()?;
    let records = rest.le_u32()?;
    let wal = WalId(rest.le_u64()?);
    let position = Position(rest.le_u64()?);
    let header = FrameHeader {
        member: MemberId(rest.le_u64()?),
        generation: rest.le_u64()?,
        writer: WriterId(rest.le_u64()?),
        number: rest.le_u64()?,
        applied: Position(rest.le_u64()?),
        applied_digest: Digest(rest.array()?),
        time_ms: rest.le_u64()?,
    };

    if format != FORMAT {
        return Ok(Err(format!("frame format {format}, this version reads {FORMAT}")));
    }
    if reserved != 0 {
        return Ok(Err(format!("the reserved bytes contain {reserved} instead of 0")));
    }
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if !(HEADER_LEN + CRC_LEN..=LARGE_FRAME_LEN_MAX).contains(&len) {
        return Ok(Err(format!("a frame of {len} bytes, at most {LARGE_FRAME_LEN_MAX} are allowed")));
    }
    Ok(Ok(FrameHead { header, wal, position, len, records }))
}

/// Verifies a whole frame without keeping its records.
pub(super) fn verify(bytes: &[u8]) -> Result<FrameHead, String> {
    let head = decode_head(bytes)?;
    let body = body(bytes, &head)?;
    walk(body, &head, |_, _| ())?;
    Ok(head)
}

fn decode_frame(bytes: &Bytes) -> Result<Frame, String> {
    let head = decode_head(bytes)?;
    let body = body(bytes, &head)?;
    let mut records = Vec::new();
    walk(body, &head, |kind, payload| records.push(Record { kind, payload: bytes.slice_ref(payload) }))?;
    Ok(Frame { header: head.header, wal: head.wal, position: head.position, records })
}

/// Verifies the frame's length and final checksum, and returns the bytes of its records.
fn body<'a>(bytes: &'a [u8], head: &FrameHead) -> Result<&'a [u8], String> {
    if bytes.len() != head.len {
        return Err(format!("{} bytes, the header says {}", bytes.len(), head.len));
    }

    let (covered, crc) = bytes.split_last_chunk::<CRC_LEN>().ok_or("no checksum")?;
    let stored = u32::from_le_bytes(*crc);
    let computed = crc32fast::hash(covered);
    if stored != computed {
        return Err(format!("the frame's checksum is {computed:08x}, {stored:08x} is stored"));
    }
    Ok(covered.get(HEADER_LEN..).ok_or("no header")?)
}

/// Calls `each` with the kind and the payload of every record, and checks their number against the header.
fn walk<'a>(body: &'a [u8], head: &FrameHead, mut each: impl FnMut(u8, &'a [u8])) -> Result<(), String> {
    let mut rest = body;
    let mut found: u32 = 0;
    while !rest.is_empty() {
        let short = || format!("record {} is cut short", found + 1);
        let (record_head, after) = rest.split_first_chunk::<RECORD_HEAD_LEN>().ok_or_else(short)?;
        let [kind, length @ ..] = *record_head;
        let length = usize::try_from(u32::from_le_bytes(length)).map_err(|_| short())?;
        let (payload, after) = after.split_at_checked(length).ok_or_else(short)?;
        each(kind, payload);
        rest = after;
        found += 1;
    }
    if found == head.records { Ok(()) } else { Err(format!("{found} records, the header says {}", head.records)) }
}
