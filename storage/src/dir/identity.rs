//! The file `identity`: the ids of a data directory, its format, and whether it is complete.
//!
//! ```text
//! offset  size  identity
//!      0     8  magic "STERNPST"
//!      8     4  format, little-endian as every number here
//!     12     4  state: 1 while the directory is being created, 3 while it is being filled from elsewhere, 2 once it is
//!     complete
//!     16     8  cluster id
//!     24     8  member id
//!     32     8  WAL id
//!     40     4  CRC-32 of everything before it
//! ```

use std::path::Path;

use super::entries::Entry;
use crate::fs::{FileSystem, OpenMode};
use crate::model::env::Entropy;
use crate::model::error::Error;
use crate::model::types::{MemberId, WalId};
use crate::wal::Naming;

/// The newest format. Those of a member are even: served alone, its directory would diverge from its cluster.
const FORMAT_MAX: u32 = 4;

pub(super) const MAGIC: &[u8; 8] = b"STERNPST";
pub(super) const IDENTITY_LEN: usize = 44;
pub(super) const CREATING: u32 = 1;
pub(super) const COMPLETE: u32 = 2;
pub(super) const FILLING: u32 = 3;

/// The cluster, member and WAL that a data directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    pub(crate) member: MemberId,
    pub(crate) wal: WalId,
    /// True for a member of a cluster.
    pub(crate) replicated: bool,
    pub(crate) naming: Naming,
}

impl Identity {
    pub(crate) fn format(&self) -> u32 {
        match (self.naming, self.replicated) {
            (Naming::Former, false) => 1,
            (Naming::Former, true) => 2,
            (Naming::Current, false) => 3,
            (Naming::Current, true) => FORMAT_MAX,
        }
    }
}

pub(super) fn read_identity(
    fs: &dyn FileSystem,
    path: &Path,
    names: &[String],
) -> Result<Option<(Identity, u32)>, Error> {
    if !names.iter().any(|name| name == Entry::Identity.name()) {
        return Ok(None);
    }
    let file = Entry::Identity.path(path);
    let fail = |error| Error::io(format!("read {}", file.display()), &error);
    let open = fs.open(&file, OpenMode::Read).map_err(fail)?;
    let len = usize::try_from(open.len().map_err(fail)?).unwrap_or(usize::MAX).min(IDENTITY_LEN);
    let mut bytes = vec![0; len];
    open.read_at(0, &mut bytes).map_err(fail)?;
    decode(&bytes, &file).map(Some)
}

pub(super) fn encode(identity: &Identity, state: u32) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(IDENTITY_LEN);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&identity.format().to_le_bytes());
    bytes.extend_from_slice(&state.to_le_bytes());
    bytes.extend_from_slice(&identity.cluster.to_le_bytes());
    bytes.extend_from_slice(&identity.member.0.to_le_bytes());
    bytes.extend_from_slice(&identity.wal.0.to_le_bytes());
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8], file: &Path) -> Result<(Identity, u32), Error> {
    let location = || file.display().to_string();
    let corrupt = |reason: &str| Error::corrupt(location(), reason);
    let number = |at: usize| bytes.get(at..at + 4).and_then(|part| part.try_into().ok()).map(u32::from_le_bytes);
    let long = |at: usize| bytes.get(at..at + 8).and_then(|part| part.try_into().ok()).map(u64::from_le_bytes);
    if bytes.get(..MAGIC.len()) != Some(MAGIC) {
        return Err(corrupt("it is not the identity of a data directory"));
    }
    let format = match number(8) {
        Some(format @ 1..=FORMAT_MAX) => format,
        Some(found) => {
            let obstacle = format!("format {found}; this version knows format 1 to format {FORMAT_MAX}");
            return Err(Error::NewerFormat { doing: format!("open {}", location()), obstacle });
        }
        None => return Err(corrupt(&format!("{} of {IDENTITY_LEN} bytes", bytes.len()))),
    };
    let sum = bytes.get(..IDENTITY_LEN - 4).map(crc32fast::hash);
    let fields = (number(12), long(16), long(24), long(32));
    match fields {
        (Some(state @ (CREATING | COMPLETE | FILLING)), Some(cluster), Some(member), Some(wal))
            if sum == number(40) =>
        {
            Ok((
                Identity {
                    cluster,
                    member: MemberId(member),
                    wal: WalId(wal),
                    replicated: format.is_multiple_of(2),
                    naming: if format <= 2 { Naming::Former } else { Naming::Current },
                },
                state,
            ))
        }
        _ => Err(corrupt("its checksum does not fit")),
    }
}

pub(super) fn random_id(entropy: &dyn Entropy) -> Identity {
    let number = || loop {
        let number = entropy.next_u64();
        if number != 0 {
            return number;
        }
    };
    Identity {
        cluster: number(),
        member: MemberId(number()),
        wal: WalId(number()),
        replicated: false,
        naming: Naming::Current,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            cluster: 0x0102,
            member: MemberId(0x0304),
            wal: WalId(0x0506),
            replicated: false,
            naming: Naming::Current,
        }
    }

    #[test]
    fn the_bytes_of_an_identity_are_fixed() {
        let bytes = encode(&identity(), COMPLETE);
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let body = "535445524e505354030000000200000002010000000000000403000000000000060500000000000";
        assert!(text.starts_with(body), "{text}");
        assert_eq!(bytes.len(), IDENTITY_LEN);
        assert_eq!(decode(&bytes, Path::new("identity")), Ok((identity(), COMPLETE)));
    }

    #[test]
    fn no_shorter_prefix_and_no_flipped_bit_passes_for_an_identity() {
        let bytes = encode(&identity(), COMPLETE);
        for len in 0..bytes.len() {
            assert!(decode(bytes.get(..len).unwrap_or_default(), Path::new("identity")).is_err(), "{len} bytes");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            if let Some(byte) = flipped.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
            }
            assert!(decode(&flipped, Path::new("identity")).is_err(), "bit {bit}");
        }
    }
}
