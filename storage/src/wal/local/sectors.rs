//! The disk layout of a frame: 512-byte sectors, each with its own tag and checksum.
//!
//! ```text
//! offset  size  sector
//!      0     4  CRC-32 of bytes 4 to 512, little-endian as every number here
//!      4     1  tag: a frame begins here, or goes on
//!      5     3  which use of the file this is, from 1
//!      8   504  of the frame, then zeros
//! ```
//!
//! Segment files are reused without being erased. An intact sector with an earlier use number is certainly unwritten in
//! the current use, like a sector of zeros. A frame's first sector has a distinct tag at an offset that client data
//! never occupies, so a value cannot be mistaken for a frame.
//!
//! # Physical sectors
//!
//! Most disks only emulate 512-byte sectors: to write one, they read, modify and write a physical sector of 4096 bytes.
//! After a power cut that sector may be old, new, or unreadable until it is written again, because the disk's own
//! checksum is wrong. So a write endangers all data in the same physical sector, even if it writes the same bytes.
//! Each frame therefore starts in a new physical sector, and **no write ever touches a physical sector that
//! contains an acknowledged frame**. The rest of a frame's last sector is padding.
//!
//! Padding costs file space but no disk work: the disk would read and write 4096 bytes anyway. On disks with 512-byte
//! physical sectors, frames follow each other without padding.

/// The unit that has its own tag and checksum; also the smaller physical sector size.
pub(super) const SECTOR: usize = 512;
pub(super) const SECTOR_BYTES: u64 = 512;
/// The larger physical sector size. Disks that report still larger sectors never overwrite in place, so they never lose
/// one.
pub(super) const BLOCK: usize = 4096;
pub(super) const BLOCK_BYTES: u64 = 4096;

/// The tag of a segment's header. The three tags differ in at least four bits.
pub(super) const TAG_HEADER: u8 = 0x3c;
/// The tag of a frame's first sector.
const TAG_FIRST: u8 = 0xa5;
/// The tag of each further sector.
const TAG_NEXT: u8 = 0x5a;

/// The bytes before the frame data in each sector: checksum, tag and use number.
const LEAD: usize = 8;
const CRC: usize = 4;

static ZEROS: [u8; SECTOR] = [0; SECTOR];

/// How the sectors of a segment are laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The use of the file that this segment is.
    pub(super) current_use: Use,
    /// The alignment of its frames.
    pub(super) unit: Unit,
}

/// A physical sector size: 512 or 4096 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Sector,
    Block,
}

impl Unit {
    pub(super) const fn sectors(self) -> u16 {
        match self {
            Unit::Sector => 1,
            Unit::Block => 8,
        }
    }

    pub(super) fn of_sectors(sectors: u16) -> Option<Unit> {
        [Unit::Sector, Unit::Block].into_iter().find(|unit| unit.sectors() == sectors)
    }
}

/// How often a segment's file was used, this time included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Use(u32);

/// The classification of a sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SectorKind {
    /// Not written since the segment began, or zeroed by recovery.
    Blank,
    /// A frame begins here.
    First,
    /// A frame continues here.
    Next,
    /// Bytes that the WAL never wrote.
    Corrupt,
}

impl Use {
    pub(super) const FIRST: Use = Use(1);
    /// The largest number that fits in three bytes. A file that reaches it is not reused.
    pub(super) const LAST: Use = Use(0xff_ffff);

    pub(super) fn new(number: u32) -> Option<Use> {
        (1..=Use::LAST.0).contains(&number).then_some(Use(number))
    }

    pub(super) fn next(self) -> Option<Use> {
        Use::new(self.0 + 1)
    }

    pub(super) fn number(self) -> u32 {
        self.0
    }
}

impl Layout {
    /// The layout for a disk with this physical sector size.
    pub(super) fn suiting(sector_bytes: u64, current_use: Use) -> Layout {
        Layout { current_use, unit: if sector_bytes > SECTOR_BYTES { Unit::Block } else { Unit::Sector } }
    }

    /// True if a segment with this layout may take more frames when new segments would use `other`.
    pub(super) fn serves_as(self, other: Layout) -> bool {
        self.unit_bytes() >= other.unit_bytes()
    }

    /// The alignment of frames. An aligned write cannot damage another frame.
    pub(super) const fn unit_bytes(self) -> usize {
        match self.unit {
            Unit::Sector => SECTOR,
            Unit::Block => BLOCK,
        }
    }

    /// The bytes of the sectors that contain a frame of `len` bytes.
    pub(super) fn filled(self, len: usize) -> usize {
        len.div_ceil(CAPACITY) * SECTOR
    }

    /// Like `filled`, with padding: the frame's size on disk.
    pub(super) fn stretch(self, len: usize) -> usize {
        self.filled(len).next_multiple_of(self.unit_bytes())
    }

    /// The frame data in a sector.
    pub(super) fn data(self, sector: &[u8]) -> &[u8] {
        sector.get(LEAD..).unwrap_or_default()
    }

    pub(super) fn kind(self, sector: &[u8]) -> SectorKind {
        match unseal(sector) {
            Some((TAG_FIRST, written_in)) if written_in == self.current_use => SectorKind::First,
            Some((TAG_NEXT, written_in)) if written_in == self.current_use => SectorKind::Next,
            Some((_, written_in)) if written_in < self.current_use => SectorKind::Blank,
            _ if is_zero(sector) => SectorKind::Blank,
            _ => SectorKind::Corrupt,
        }
    }

    /// Encodes a frame as sectors and appends them to `out`.
    pub(super) fn spread(self, frame: &[u8], out: &mut Vec<u8>) {
        let begin = out.len();
        let mut tag = TAG_FIRST;
        for chunk in frame.chunks(CAPACITY) {
            let start = out.len();
            out.extend_from_slice(&[0; CRC]);
            out.extend_from_slice(&(self.current_use.number() << 8 | u32::from(tag)).to_le_bytes());
            out.extend_from_slice(chunk);
            out.resize(start + SECTOR, 0);
            if let Some(sector) = out.get_mut(start..) {
                seal(sector);
            }
            tag = TAG_NEXT;
        }
        out.resize(begin + self.stretch(frame.len()), 0);
    }

    /// Decodes a frame of `len` bytes from `sectors`, and verifies their tags, checksums and padding.
    pub(super) fn gather(self, sectors: &[u8], len: usize) -> Result<Vec<u8>, String> {
        let (sectors, behind) = sectors.split_at_checked(self.filled(len)).ok_or("the frame is cut short")?;
        // The padding holds zeros, or old sectors if a torn write stored the whole frame but not its padding.
        if behind.chunks(SECTOR).any(|sector| self.kind(sector) != SectorKind::Blank) {
            return Err("the sectors behind the frame are not blank".to_owned());
        }
        let mut frame = Vec::with_capacity(sectors.len());
        for (number, sector) in sectors.chunks(SECTOR).enumerate() {
            let wanted = if number == 0 { SectorKind::First } else { SectorKind::Next };
            match self.kind(sector) {
                kind if kind == wanted => frame.extend_from_slice(self.data(sector)),
                SectorKind::Blank => return Err(format!("sector {number} of the frame was not written")),
                _ => return Err(format!("sector {number} of the frame is not what was written")),
            }
        }
        match frame.get(len..) {
            Some(padding) if is_zero(padding) => {}
            Some(_) => return Err("the padding after the frame is not zero".to_owned()),
            None => return Err("the frame is cut short".to_owned()),
        }
        frame.truncate(len);
        Ok(frame)
    }
}

/// The bytes of a frame in each sector.
const CAPACITY: usize = SECTOR - LEAD;

/// The number of data bytes that the sectors before a file offset could contain.
pub(super) fn data_offset(file_offset: u64) -> u64 {
    file_offset / SECTOR_BYTES * CAPACITY as u64
}

/// The file offset and the length of the sectors that contain `len` bytes at a data offset.
pub(super) fn stretch_of_data(offset: u64, len: usize) -> (u64, usize) {
    ((offset / CAPACITY as u64).saturating_mul(SECTOR_BYTES), (within_sector(offset) + len).div_ceil(CAPACITY) * SECTOR)
}

/// Those bytes, out of those sectors.
pub(super) fn data_in(sectors: &[u8], offset: u64, len: usize) -> Vec<u8> {
    let mut data = Vec::with_capacity(len);
    let mut skip = within_sector(offset);
    for sector in sectors.chunks(SECTOR) {
        let chunk = sector.get(LEAD + std::mem::take(&mut skip)..).unwrap_or_default();
        data.extend_from_slice(chunk.get(..len - data.len()).unwrap_or(chunk));
    }
    data
}

fn within_sector(offset: u64) -> usize {
    usize::try_from(offset % CAPACITY as u64).unwrap_or(0)
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR).all(|chunk| ZEROS.starts_with(chunk))
}

fn seal(sector: &mut [u8]) {
    if let Some((crc, covered)) = sector.split_first_chunk_mut::<CRC>() {
        *crc = crc32fast::hash(covered).to_le_bytes();
    }
}

/// The tag and use number of a sector, if its checksum and tag are valid.
fn unseal(sector: &[u8]) -> Option<(u8, Use)> {
    let (crc, covered) = sector.split_first_chunk::<CRC>()?;
    let lead = u32::from_le_bytes(*covered.first_chunk()?);
    let [tag, ..] = lead.to_le_bytes();
    let intact = crc32fast::hash(covered) == u32::from_le_bytes(*crc);
    let known = matches!(tag, TAG_FIRST | TAG_NEXT) && intact;
    Use::new(lead >> 8).filter(|_| known).map(|number| (tag, number))
}
