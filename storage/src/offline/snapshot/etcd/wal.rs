//! Reads etcd's write-ahead log, to learn whether it has writes that the database file lacks.
//!
//! ```text
//! record     protobuf: 1 kind (2 for an entry, 5 for a snapshot) · 2 checksum · 3 data
//! entry      protobuf: 1 kind (0 for a request) · 2 term · 3 index · 4 data
//! snapshot   protobuf: 1 index
//! ```
//!
//! The reader compares no checksums.

use std::path::Path;

use super::protobuf::StoredMessage;
use super::wal_frames::{RecordFault, visit_wal};
use crate::fs::FileSystem;
use crate::model::error::Error;

const ENTRY: i64 = 2;
const SNAPSHOT: i64 = 5;
const RECORD_KINDS: std::ops::RangeInclusive<i64> = 1..=5;
const REQUEST: i64 = 0;
/// The first byte of a put, a delete and a transaction.
const KEY_WRITES: [u8; 3] = [4 << 3 | 2, 5 << 3 | 2, 6 << 3 | 2];

/// How far a database file has applied the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::offline::snapshot) struct AppliedEntries {
    /// The file's `consistent_index`.
    pub(super) index: u64,
    /// False for etcd 3.4, which stores the index only with a change of a key.
    pub(super) counts_all: bool,
}

/// The index of the first request in the WAL that the file lacks. Errors: `Io`, also without a WAL; `Corrupt`, also if
/// the WAL ends before the file does, because it may then have lost later writes too.
pub(in crate::offline::snapshot) fn first_missing(
    fs: &dyn FileSystem,
    dir: &Path,
    applied: AppliedEntries,
) -> Result<Option<u64>, Error> {
    let mut missing = None;
    let mut reached = 0;
    visit_wal(fs, dir, applied.index, |record| {
        let record = StoredMessage::read(record).map_err(|_| RecordFault::Garbled)?;
        if record.number(1) == SNAPSHOT
            && let Ok(snapshot) = StoredMessage::read(record.bytes(3))
        {
            reached = snapshot.number(1).cast_unsigned().max(reached);
        }
        if let Some(entry) = entry_of(&record)? {
            reached = entry.index.max(reached);
            // A new leader replaces the entries from this index on.
            missing = missing.filter(|first| *first < entry.index);
            let counts = entry.request.is_some_and(|first| applied.counts_all || KEY_WRITES.contains(&first));
            missing = missing.or((counts && entry.index > applied.index).then_some(entry.index));
        }
        Ok(())
    })?;
    if reached < applied.index {
        let reason = format!("it ends at raft index {reached}, but the database file has reached {}", applied.index);
        return Err(Error::corrupt(dir.display().to_string(), reason));
    }
    Ok(missing)
}

struct WalEntry {
    index: u64,
    /// The first byte of the request; `None` for a change of members and for the empty entry of a new leader.
    request: Option<u8>,
}

/// `None` for a record of another kind.
fn entry_of(record: &StoredMessage<'_>) -> Result<Option<WalEntry>, RecordFault> {
    match record.number(1) {
        ENTRY => {}
        kind if RECORD_KINDS.contains(&kind) => return Ok(None),
        kind => return Err(RecordFault::Refused(format!("a record of the unknown kind {kind}"))),
    }

    let entry = StoredMessage::read(record.bytes(3)).ok().filter(|entry| entry.number(3) != 0);
    let entry = entry.ok_or(RecordFault::Garbled)?;
    let request = entry.bytes(4).first().copied().filter(|_| entry.number(1) == REQUEST);
    Ok(Some(WalEntry { index: entry.number(3).cast_unsigned(), request }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]
mod tests {
    use super::*;
    use crate::fs::sim::Prng;
    use crate::fs::{OpenMode, SimFs};
    use crate::offline::snapshot::etcd::protobuf::{push_bytes, push_number};
    use crate::offline::snapshot::push_wal_frame;

    fn frame(out: &mut Vec<u8>, kind: i64, data: &[u8]) {
        let mut record = Vec::new();
        push_number(&mut record, 1, kind);
        push_number(&mut record, 2, 0xFEDC_BA98);
        push_bytes(&mut record, 3, data);
        push_wal_frame(out, &record);
    }

    type Files = Vec<(usize, Vec<u8>)>;

    /// The files of a random log with their first indexes, and the first byte of the request at each index from 1 on.
    fn random_log(rng: &mut Prng) -> (Files, Vec<Option<u8>>) {
        let mut files = vec![(0, Vec::new())];
        let mut requests = Vec::new();
        for _ in 0..rng.below(30) {
            if rng.chance(15) {
                requests.truncate(requests.len().saturating_sub(rng.below(4) as usize));
            }
            let kind = i64::from(rng.chance(15));
            let len = if rng.chance(2) { 100_000 } else { [0, 1, 9, 300][rng.below(4) as usize] };
            let data = vec![[0x08, 0x22, 0x2A, 0x32, 0x42][rng.below(5) as usize]; len];
            requests.push(data.first().copied().filter(|_| kind == 0));
            let mut entry = Vec::new();
            push_number(&mut entry, 1, kind);
            push_number(&mut entry, 2, 7);
            push_number(&mut entry, 3, requests.len() as i64);
            push_bytes(&mut entry, 4, &data);
            let file = &mut files.last_mut().unwrap().1;
            frame(file, 2, &entry);
            frame(file, [1, 3, 4, 5][rng.below(4) as usize], &data);
            if rng.chance(15) {
                files.push((requests.len() + 1, Vec::new()));
            }
        }
        files.last_mut().unwrap().1.extend(vec![0; 64 * rng.below(2) as usize]);
        (files, requests)
    }

    fn read(files: &[(usize, Vec<u8>)], applied: AppliedEntries) -> Result<Option<u64>, Error> {
        let disk = SimFs::new();
        let dir = Path::new("/wal");
        disk.create_dir(dir).unwrap();
        for (sequence, (first, bytes)) in files.iter().enumerate() {
            let path = dir.join(format!("{sequence:016x}-{first:016x}.wal"));
            disk.open(&path, OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
        }
        first_missing(&disk, dir, applied)
    }

    #[test]
    fn the_first_request_that_the_file_lacks_is_found() {
        let mut lacking = 0;
        for seed in 0..400 {
            let mut rng = Prng::new(seed);
            let (files, requests) = random_log(&mut rng);
            let applied = AppliedEntries { index: rng.below(requests.len() as u64 + 1), counts_all: rng.chance(50) };
            let counts = |first: u8| applied.counts_all || ![0x08, 0x42].contains(&first);
            let mut later = (applied.index + 1)..=requests.len() as u64;
            let expected = later.find(|index| requests[*index as usize - 1].is_some_and(counts));
            assert_eq!(read(&files, applied), Ok(expected), "seed {seed}");
            lacking += u32::from(expected.is_some());
        }
        assert!((100..350).contains(&lacking), "{lacking}");
    }

    #[test]
    fn only_the_last_file_may_end_with_a_torn_record() {
        let mut whole = Vec::new();
        frame(&mut whole, ENTRY, b"\x18\x01\x22\x01\x22");
        let torn = whole[..whole.len() - 9].to_vec();

        assert_eq!(read(&[(0, whole)], AppliedEntries::default()), Ok(Some(1)));
        assert_eq!(read(&[(0, torn.clone())], AppliedEntries::default()), Ok(None));
        assert!(matches!(read(&[(0, torn), (2, Vec::new())], AppliedEntries::default()), Err(Error::Corrupt { .. })));
    }

    #[test]
    fn a_log_that_ends_before_the_file_vouches_for_nothing() {
        let applied = AppliedEntries { index: 2, counts_all: true };
        let mut log = Vec::new();
        frame(&mut log, ENTRY, b"\x18\x01\x22\x01\x22");
        let first_len = log.len();
        frame(&mut log, ENTRY, b"\x18\x02\x22\x01\x22");
        frame(&mut log, ENTRY, b"\x18\x03\x22\x01\x22");
        assert_eq!(read(&[(0, log.clone())], applied), Ok(Some(3)));

        let mut zeroed = log.clone();
        zeroed[first_len..2 * first_len].fill(0);
        for (short, index) in [(Vec::new(), 0), (log[..first_len + 9].to_vec(), 1), (zeroed, 1)] {
            let refusal = read(&[(0, short)], applied).unwrap_err().to_string();
            assert!(refusal.contains(&format!("it ends at raft index {index}, but")), "{refusal}");
        }

        // A member that has received a snapshot has no entries up to it.
        log.truncate(first_len);
        frame(&mut log, SNAPSHOT, b"\x08\x02\x10\x07");
        assert_eq!(read(&[(0, log)], applied), Ok(None));
    }

    #[test]
    fn a_damaged_log_gives_an_answer_or_names_the_location() {
        let mut refused = 0;
        for seed in 0..1000 {
            let mut rng = Prng::new(seed);
            let (mut files, _) = random_log(&mut rng);
            let bytes = &mut files[0].1;
            let at = rng.below(bytes.len().min(2000) as u64) as usize;
            match rng.below(3) {
                0 => bytes.truncate(at),
                1 => bytes.iter_mut().skip(at).take(12).for_each(|byte| *byte = 0xFF),
                _ => bytes.iter_mut().skip(at).take(4).for_each(|byte| *byte = rng.next_u64() as u8),
            }
            if let Err(error) = read(&files, AppliedEntries::default()) {
                assert!(error.to_string().contains(".wal at offset"), "seed {seed}: {error}");
                refused += 1;
            }
        }
        assert!(refused > 300, "{refused}");
    }
}
