//! The file of a failed power cut, on the real disk.
//!
//! It has `MAGIC`, the format, the body, and the CRC-32 of all that. Numbers are big-endian `u64`, and a list or a string
//! begins with its length. The body has:
//!
//! - the step, the style as its index in `STYLES`, the marks and the account;
//! - the capacity, the sector and the directories;
//! - the files, each with path, length, pages and unreadable pages. A page is its number and its bytes, or none for zeros.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};

use crate::fs::sim::image::{Image, PAGE};
use crate::fs::sim::node::CrashStyle;
use crate::fs::sim::state::DiskState;
use crate::fs::{FileSystem, IoFile, RealFs};
use crate::locks::lock;

const MAGIC: &[u8] = b"sternpost power cut\n";
const FORMAT: u64 = 1;
/// All styles. A file stores the index in this list.
pub(super) const STYLES: [CrashStyle; 5] =
    [CrashStyle::KeepNone, CrashStyle::KeepAll, CrashStyle::Sectors, CrashStyle::Pages, CrashStyle::HeaderBytes];

pub(super) struct SavedCut {
    pub(super) step: usize,
    pub(super) style: CrashStyle,
    pub(super) marks: Vec<u64>,
    pub(super) account: String,
    /// It has nothing unsynced.
    pub(super) disk: DiskState,
}

/// The name follows from the content, so a failure that repeats leaves one file.
pub(super) fn save(cut: &SavedCut, dir: &Path) -> io::Result<PathBuf> {
    let bytes = encode(cut);
    let path = dir.join(format!("sternpost-{:.12}.cut", blake3::hash(&bytes).to_hex()));

    RealFs.create_dir(dir)?;
    IoFile::create(&RealFs, &path)?.write_all(&bytes)?;
    Ok(path)
}

pub(super) fn load(path: &Path) -> Result<SavedCut, String> {
    let mut bytes = Vec::new();
    IoFile::open(&RealFs, path).and_then(|mut file| file.read_to_end(&mut bytes)).map_err(|error| error.to_string())?;
    decode(&bytes)
}

fn encode(SavedCut { step, style, marks, account, disk }: &SavedCut) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.put_u64(FORMAT);
    out.put_u64(*step as u64);
    out.put_u64(STYLES.iter().position(|known| known == style).expect("the list is whole") as u64);
    put_list(&mut out, marks.iter(), |out, mark| out.put_u64(*mark));
    put_bytes(&mut out, account.as_bytes());

    out.put_u64(disk.capacity);
    out.put_u64(disk.sector);
    put_list(&mut out, disk.dirs.iter(), |out, dir| put_bytes(out, dir.as_os_str().as_bytes()));
    put_list(&mut out, disk.names.iter(), |out, (path, node)| {
        put_bytes(out, path.as_os_str().as_bytes());
        put_image(out, lock(node).live());
    });

    out.put_u32(crc32fast::hash(&out));
    out
}

fn put_image(out: &mut Vec<u8>, image: &Image) {
    out.put_u64(image.len);
    put_list(out, image.pages(), |out, (number, bytes)| {
        out.put_u64(number);
        put_bytes(out, if bytes.iter().all(|byte| *byte == 0) { &[] } else { bytes });
    });
    put_list(out, image.unreadable_pages(), |out, number| out.put_u64(number));
}

fn put_list<I: ExactSizeIterator>(out: &mut Vec<u8>, items: I, put: impl Fn(&mut Vec<u8>, I::Item)) {
    out.put_u64(items.len() as u64);
    items.for_each(|item| put(out, item));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u64(bytes.len() as u64);
    out.put_slice(bytes);
}

fn decode(bytes: &[u8]) -> Result<SavedCut, String> {
    let corrupt = || "the file is damaged".to_owned();
    let (content, sum) = bytes.split_last_chunk().unwrap_or((&[], &[0; 4]));
    let mut body = content.strip_prefix(MAGIC).ok_or("it is not the file of a power cut")?;

    match body.try_get_u64().map_err(|_| corrupt())? {
        FORMAT if crc32fast::hash(content) == u32::from_be_bytes(*sum) => get_cut(&mut body).ok_or_else(corrupt),
        ..=FORMAT => Err(corrupt()),
        newer => Err(format!("it has format {newer}, and this release reads formats up to {FORMAT}")),
    }
}

fn get_cut(body: &mut &[u8]) -> Option<SavedCut> {
    let step = get_size(body)?;
    let style = *STYLES.get(get_size(body)?)?;
    let marks = get_list(body, get_number)?;
    let account = String::from_utf8(get_bytes(body)?.to_vec()).ok()?;

    let capacity = get_number(body)?;
    let sector = get_number(body).filter(|sector| [512, PAGE].contains(sector))?;
    let mut disk = DiskState::new(BTreeSet::from_iter(get_list(body, get_path)?), capacity, 0);
    disk.sector = sector;
    for (path, image) in get_list(body, |body| Some((get_path(body)?, get_image(body)?)))? {
        disk.insert_synced(path, image);
    }

    body.is_empty().then_some(SavedCut { step, style, marks, account, disk })
}

fn get_image(body: &mut &[u8]) -> Option<Image> {
    let len = get_number(body)?;
    let get_offset = |body: &mut &[u8]| Some(get_number(body).filter(|page| *page < u64::MAX / PAGE)? * PAGE);

    let mut image = Image::default();
    for (offset, bytes) in get_list(body, |body| Some((get_offset(body)?, get_bytes(body)?)))? {
        match bytes.len() as u64 {
            0 => image.allocate(offset, PAGE),
            PAGE => image.write(offset, bytes),
            _ => return None,
        }
    }

    get_list(body, get_offset)?.into_iter().for_each(|offset| image.lose(offset));
    image.len = len;
    Some(image)
}

/// Each item takes bytes, so the file's length limits the list.
fn get_list<'a, T>(body: &mut &'a [u8], mut get: impl FnMut(&mut &'a [u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..get_number(body)?).map(|_| get(body)).collect()
}

fn get_path(body: &mut &[u8]) -> Option<PathBuf> {
    Some(OsStr::from_bytes(get_bytes(body)?).into())
}

fn get_bytes<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = get_size(body)?;
    body.split_off(..len)
}

fn get_size(body: &mut &[u8]) -> Option<usize> {
    get_number(body)?.try_into().ok()
}

fn get_number(body: &mut &[u8]) -> Option<u64> {
    body.try_get_u64().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::sim::Prng;

    fn sample() -> Vec<u8> {
        let mut image = Image::default();
        image.write(0, b"kept");
        image.allocate(2 * PAGE, 10);
        image.lose(PAGE);

        let mut disk = DiskState::new(["/data".into()].into(), 1 << 20, 0);
        disk.insert_synced("/data/log".into(), image);
        encode(&SavedCut { step: 3, style: CrashStyle::Pages, marks: vec![7], account: "lost".to_owned(), disk })
    }

    #[test]
    fn the_bytes_are_fixed_and_a_newer_format_is_refused() {
        let mut bytes = sample();
        assert_eq!((bytes.len(), bytes.last_chunk()), (4298, Some(&[200, 22, 111, 42])));
        assert_eq!(decode(&bytes).map(|cut| encode(&cut)).as_ref(), Ok(&bytes));

        bytes.splice(MAGIC.len()..MAGIC.len() + 8, 2_u64.to_be_bytes());
        assert_eq!(decode(&bytes).err().as_deref(), Some("it has format 2, and this release reads formats up to 1"));
    }

    #[test]
    fn damage_is_refused_and_noise_is_no_panic() {
        let whole = sample();
        let mut random = Prng::new(kit::seed());
        for _ in 0..2000 {
            let mut bytes = whole.clone();
            let bound = if random.chance(50) { 200 } else { bytes.len() as u64 };
            let at = usize::try_from(random.below(bound)).expect("it is small");
            if random.chance(20) {
                bytes.truncate(at);
            } else {
                *bytes.get_mut(at).expect("it is within") ^= 1 << random.below(8);
            }

            assert!(decode(&bytes).is_err());
            // The parser itself, behind the checksum.
            drop(bytes.get(MAGIC.len() + 8..bytes.len().saturating_sub(4)).map(|mut body| get_cut(&mut body)));
        }
    }
}
