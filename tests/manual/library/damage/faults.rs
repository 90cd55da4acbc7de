//! The faults of a disk, in any file that a store has written.

use std::fmt;
use std::path::{Path, PathBuf};

use kit::Rng;
use storage::dir::Entry;
use storage::fs::{FileSystem, OpenMode, SimFs};

use super::store::data_dir;

const SECTOR: usize = 512;
const PAGE: usize = 4096;

/// A disk at several times, and the files that it has at the last.
pub(super) struct Images {
    disks: Vec<SimFs>,
    files: Vec<StoredFile>,
}

struct StoredFile {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The offsets of the sectors that are not blank.
    written: Vec<usize>,
}

pub(super) struct Fault {
    path: PathBuf,
    harm: Harm,
}

enum Harm {
    FlippedBit(usize),
    Zeroed {
        at: usize,
        len: usize,
    },
    CutAt(usize),
    Missing,
    /// A write was lost, so the location has its earlier bytes.
    Stale {
        at: usize,
        bytes: Vec<u8>,
    },
}

pub(super) fn files_below(disk: &SimFs, folder: &Path) -> Vec<PathBuf> {
    let paths = disk.list(folder).unwrap().into_iter().map(|name| folder.join(name));
    let is_folder = |path: &Path| disk.metadata(path).unwrap().is_some_and(|found| found.is_dir);
    paths.flat_map(|path| if is_folder(&path) { files_below(disk, &path) } else { vec![path] }).collect()
}

impl Images {
    pub(super) fn new(disks: Vec<SimFs>) -> Images {
        let last = disks.last().unwrap();
        let stored = |path: PathBuf| {
            let bytes = last.contents(&path).unwrap();
            let sectors = bytes.chunks(SECTOR).enumerate().filter(|(_, sector)| sector.iter().any(|byte| *byte != 0));
            let written = sectors.map(|(number, _)| number * SECTOR).collect();
            StoredFile { path, bytes, written }
        };
        let files = files_below(last, data_dir()).into_iter().map(stored).collect();
        Images { disks, files }
    }

    pub(super) fn last(&self) -> &SimFs {
        self.disks.last().unwrap()
    }

    /// A third of the faults hit any file alike, a third the database file, and a third go by the bytes written.
    fn file(&self, rng: &mut Rng) -> &StoredFile {
        match rng.below(3) {
            0 => rng.pick(&self.files),
            1 => self.files.iter().find(|file| file.path == Entry::Db.path(data_dir())).unwrap(),
            _ => {
                let by_sector = self.files.iter().flat_map(|file| file.written.iter().map(move |_| file));
                rng.pick::<&StoredFile>(&by_sector.collect::<Vec<_>>())
            }
        }
    }

    pub(super) fn fault(&self, rng: &mut Rng) -> Fault {
        let file = self.file(rng);
        let path = file.path.clone();
        if file.written.is_empty() {
            return Fault { path, harm: Harm::Missing };
        }

        // Headers and ends matter most.
        let at = match rng.below(10) {
            0 => file.written[0],
            1 => file.written[file.written.len() - 1],
            _ => *rng.pick(&file.written),
        };
        let rest = file.bytes.len() - at;
        let harm = match rng.below(20) {
            0..7 => Harm::FlippedBit(8 * at + rng.below(8 * rest.min(SECTOR))),
            7..10 => Harm::Zeroed { at, len: rest.min(SECTOR << rng.below(4)) },
            10 => Harm::Zeroed { at, len: rest },
            11 => Harm::CutAt(at + rng.below(rest.min(SECTOR))),
            12 => Harm::CutAt(at / PAGE * PAGE),
            13 => Harm::Missing,
            _ => {
                let (at, len) = if rng.chance(70) { (at / PAGE * PAGE, PAGE) } else { (at, SECTOR) };
                self.stale(file, at, len.min(file.bytes.len() - at), rng)
            }
        };
        Fault { path, harm }
    }

    /// An earlier content of the location; zeros if it had no other.
    fn stale(&self, file: &StoredFile, at: usize, len: usize, rng: &mut Rng) -> Harm {
        let read = |disk: &SimFs| {
            let mut bytes = vec![0; len];
            disk.open(&file.path, OpenMode::Read).ok()?.read_at(at as u64, &mut bytes).ok()?;
            (bytes != file.bytes[at..at + len]).then_some(bytes)
        };
        let earlier: Vec<_> = self.disks.iter().filter_map(read).collect();
        if earlier.is_empty() {
            Harm::Zeroed { at, len }
        } else {
            Harm::Stale { at, bytes: rng.pick(&earlier).clone() }
        }
    }
}

impl Fault {
    pub(super) fn strike(&self, disk: &SimFs) {
        // A start may have removed or shortened the file.
        let Some(found) = disk.metadata(&self.path).unwrap() else { return };
        let overwrite = |at: usize, bytes: &[u8]| {
            let len = (found.len as usize).saturating_sub(at).min(bytes.len());
            if len == 0 { Ok(()) } else { disk.damage(&self.path, at as u64, &bytes[..len]) }
        };

        let done = match &self.harm {
            Harm::FlippedBit(bit) if *bit as u64 / 8 >= found.len => Ok(()),
            Harm::FlippedBit(bit) => disk.flip_bit(&self.path, *bit as u64),
            Harm::Zeroed { at, len } => overwrite(*at, &vec![0; *len]),
            Harm::Stale { at, bytes } => overwrite(*at, bytes),
            Harm::CutAt(len) => {
                disk.open(&self.path, OpenMode::ReadWrite).and_then(|file| file.set_len(found.len.min(*len as u64)))
            }
            Harm::Missing => disk.remove(&self.path),
        };
        match done {
            // A running store has deleted the file since it was found.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            done => done.unwrap(),
        }
    }

    /// The file's path without its digits.
    pub(super) fn kind_of_file(&self) -> String {
        self.path
            .strip_prefix(data_dir())
            .unwrap()
            .to_string_lossy()
            .replace(|letter: char| letter.is_ascii_digit(), "")
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.path.display())?;
        match &self.harm {
            Harm::FlippedBit(bit) => write!(f, "has bit {} of byte {} flipped", bit % 8, bit / 8),
            Harm::Zeroed { at, len } => write!(f, "has {len} zeros at {at}"),
            Harm::CutAt(len) => write!(f, "ends at {len}"),
            Harm::Missing => write!(f, "is missing"),
            Harm::Stale { at, bytes } => write!(f, "has {} stale bytes at {at}", bytes.len()),
        }
    }
}
