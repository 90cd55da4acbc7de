//! A list of keys in a temporary file, so that `dump` and `load` need constant memory and read their input only once.

use std::collections::HashSet;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use bytes::Bytes;
use prost::Message;
use rpc_wire::pb::mvccpb::KeyValue;

const BUFFER_BYTES: usize = 256 << 10;
/// One pass of the search for a repeated key holds about this many bytes.
const PASS_BYTES: u64 = 16 << 20;
/// The memory of a key in that search, beside its bytes.
const KEY_OVERHEAD_BYTES: u64 = 80;

pub(super) struct KeySpool {
    file: BufWriter<File>,
    pub(super) count: u64,
    key_bytes: u64,
    last_key: Bytes,
    is_ascending: bool,
}

impl KeySpool {
    /// The file has no name, so no other user can read it, and a crash leaves nothing.
    pub(super) fn new() -> io::Result<KeySpool> {
        let file = BufWriter::with_capacity(BUFFER_BYTES, tempfile::tempfile().map_err(with_advice)?);
        Ok(KeySpool { file, count: 0, key_bytes: 0, last_key: Bytes::new(), is_ascending: true })
    }

    pub(super) fn push(&mut self, stored: &KeyValue) -> io::Result<()> {
        self.count += 1;
        self.key_bytes += stored.key.len() as u64;
        self.is_ascending &= self.last_key < stored.key;
        self.last_key = stored.key.clone();

        let record = stored.encode_to_vec();
        self.file
            .write_all(&record.len().to_le_bytes())
            .and_then(|()| self.file.write_all(&record))
            .map_err(with_advice)
    }

    /// Reads the keys from the first on. Push none afterwards.
    pub(super) fn keys(&mut self) -> io::Result<impl Iterator<Item = io::Result<KeyValue>>> {
        self.file.rewind().map_err(with_advice)?;
        let mut file = BufReader::with_capacity(BUFFER_BYTES, self.file.get_ref());
        Ok((0..self.count).map(move |_| read_record(&mut file).map_err(with_advice)))
    }

    /// A key that was pushed twice. Unless the keys ascend, each pass looks at those with one remainder of their hash.
    pub(super) fn repeated_key(&mut self) -> io::Result<Option<Vec<u8>>> {
        let search_bytes = self.key_bytes + self.count * KEY_OVERHEAD_BYTES;
        let passes = if self.is_ascending { 0 } else { search_bytes.div_ceil(PASS_BYTES) };
        let hasher = RandomState::new();

        for pass in 0..passes {
            let mut seen = HashSet::new();
            for stored in self.keys()? {
                let key = stored?.key;
                if hasher.hash_one(&key) % passes == pass && !seen.insert(key.to_vec()) {
                    return Ok(Some(key.to_vec()));
                }
            }
        }
        Ok(None)
    }
}

fn read_record(file: &mut impl Read) -> io::Result<KeyValue> {
    let mut length = [0; size_of::<usize>()];
    file.read_exact(&mut length)?;
    let mut record = vec![0; usize::from_le_bytes(length)];
    file.read_exact(&mut record)?;
    Ok(KeyValue::decode(Bytes::from(record))?)
}

fn with_advice(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot use a temporary file ({error}); TMPDIR chooses its directory"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_key_is_found_in_any_order_and_across_passes() {
        let key = |number: u64| format!("{number:05}{}", "x".repeat(10_000));
        for (numbers, repeated) in [
            (vec![1, 2, 3], None),
            (vec![1, 2, 2], Some(2)),
            ((0..2000).rev().collect(), None),
            ((0..2000).chain([7]).collect(), Some(7)),
        ] {
            let mut spool = KeySpool::new().expect("a file");
            for number in numbers {
                spool.push(&KeyValue { key: key(number).into(), ..KeyValue::default() }).expect("space");
            }
            assert_eq!(spool.repeated_key().expect("a file"), repeated.map(|number| key(number).into_bytes()));
        }
    }
}
