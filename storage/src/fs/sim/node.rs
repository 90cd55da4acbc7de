//! One simulated file: its visible contents, its durable contents and its unsynced changes.

use std::sync::Arc;

use crate::fs::sim::image::{Image, PAGE};
use crate::fs::sim::prng::Prng;

/// Which unsynced changes survive a power cut.
///
/// With physical sectors of 4096 bytes, the three random styles may also destroy one whole physical sector of each
/// direct write: see [`SimFs::set_sector_bytes`](crate::fs::SimFs::set_sector_bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashStyle {
    /// Only synced data survives.
    KeepNone,
    /// Everything survives, as if synced just before the cut.
    KeepAll,
    /// A random part of the 512-byte sectors, lengths, names.
    Sectors,
    /// A random part of the 4-KiB pages, lengths, names.
    Pages,
    /// Like `Sectors`, but the first sector of a file, which contains its header, is torn byte by byte.
    HeaderBytes,
}

/// A change that was not synced yet.
#[derive(Clone, Debug)]
pub(super) enum Unsynced {
    Write(u64, Arc<[u8]>, WritePath),
    SetLen(u64),
    Allocate(u64, u64),
}

/// How bytes get to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WritePath {
    /// Through the page cache, in whole pages.
    #[default]
    Cached,
    /// Bypassing the page cache.
    Direct,
}

/// A file's two states.
#[derive(Clone, Debug)]
pub(super) struct FileNode {
    /// Identifies the file across renames.
    pub(super) id: u64,
    live: Image,
    durable: Image,
    unsynced: Vec<Unsynced>,
}

impl FileNode {
    pub(super) fn new(id: u64) -> FileNode {
        FileNode { id, live: Image::default(), durable: Image::default(), unsynced: Vec::new() }
    }

    pub(super) fn synced(id: u64, image: Image) -> FileNode {
        FileNode { id, live: image.clone(), durable: image, unsynced: Vec::new() }
    }

    pub(super) fn durable(&self) -> &Image {
        &self.durable
    }

    pub(super) fn unsynced(&self) -> &[Unsynced] {
        &self.unsynced
    }

    pub(super) fn live(&self) -> &Image {
        &self.live
    }

    pub(super) fn write(&mut self, offset: u64, data: &Arc<[u8]>, way: WritePath) {
        self.live.write(offset, data);
        self.unsynced.push(Unsynced::Write(offset, data.clone(), way));
    }

    pub(super) fn set_len(&mut self, len: u64) {
        self.live.set_len(len);
        self.unsynced.push(Unsynced::SetLen(len));
    }

    pub(super) fn allocate(&mut self, offset: u64, len: u64) {
        self.live.allocate(offset, len);
        self.unsynced.push(Unsynced::Allocate(offset, len));
    }

    /// Makes the pages changed since the last sync durable. Data lost by a failed sync stays lost unless its page was
    /// written again.
    pub(super) fn sync(&mut self) {
        let changes = std::mem::take(&mut self.unsynced);
        take_over(&mut self.durable, &self.live, &changes);
        self.durable.set_len(self.live.len);
    }

    /// Reads a range as a direct read would, durable or not. After a failed sync this can differ from the page cache.
    pub(super) fn on_disk(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let mut disk = self.durable.clone();
        take_over(&mut disk, &self.live, &self.unsynced);
        disk.read(offset, buffer);
        disk.is_readable(offset, buffer.len() as u64)
    }

    /// Simulates a failed sync: a random part reaches the disk, but all changes are marked clean.
    pub(super) fn lose_memtable(&mut self, random: &mut Prng) {
        let changes = std::mem::take(&mut self.unsynced);
        apply_memtable(&mut self.durable, &changes, CrashStyle::Sectors, false, random);
    }

    /// The file after a power cut; `torn` if the disk can lose physical sectors.
    pub(super) fn crashed(&self, style: CrashStyle, torn: bool, random: &mut Prng) -> FileNode {
        let image = match style {
            CrashStyle::KeepNone => self.durable.clone(),
            CrashStyle::KeepAll => self.live.clone(),
            CrashStyle::Sectors | CrashStyle::Pages | CrashStyle::HeaderBytes => {
                let mut image = self.durable.clone();
                apply_memtable(&mut image, &self.unsynced, style, torn, random);
                if torn {
                    lose_sectors(&mut image, &self.unsynced, random);
                }
                image
            }
        };
        FileNode::synced(self.id, image)
    }

    /// Corrupts a byte range, both in the page cache and on the disk.
    pub(super) fn damage(&mut self, offset: u64, data: &[u8]) {
        self.live.write(offset, data);
        self.durable.write(offset, data);
    }
}

/// Copies the current contents of the changed pages to `disk`.
fn take_over(disk: &mut Image, live: &Image, changes: &[Unsynced]) {
    for change in changes {
        match change {
            Unsynced::Write(offset, data, _) => disk.copy_pages(live, *offset, data.len() as u64),
            Unsynced::SetLen(len) => disk.set_len(*len),
            Unsynced::Allocate(offset, len) => disk.copy_pages(live, *offset, *len),
        }
    }
}

/// Applies a random part of `changes`. With `torn`, direct writes are applied in whole physical sectors; `lose_sectors`
/// simulates a partly written one.
fn apply_memtable(image: &mut Image, changes: &[Unsynced], style: CrashStyle, torn: bool, random: &mut Prng) {
    // The share that survives varies from file to file.
    let percent = [0, 10, 50, 50, 90, 100].get(pick(random, 6)).copied().unwrap_or(50);
    let sector = |at: u64| match style {
        CrashStyle::Pages => 4096,
        CrashStyle::HeaderBytes if at < 512 => 1,
        _ => 512,
    };
    for change in changes {
        match change {
            Unsynced::Write(offset, data, WritePath::Direct) if torn => {
                write_part(image, *offset, data, &|_| PAGE, percent, random);
            }
            Unsynced::Write(offset, data, _) => write_part(image, *offset, data, &sector, percent, random),
            Unsynced::SetLen(len) if random.chance(percent) => image.set_len(*len),
            Unsynced::Allocate(offset, len) if random.chance(percent) => image.allocate(*offset, *len),
            Unsynced::SetLen(_) | Unsynced::Allocate(..) => {}
        }
    }
}

/// May destroy one physical sector of each direct write. The sector becomes unreadable or reads as noise.
fn lose_sectors(image: &mut Image, changes: &[Unsynced], random: &mut Prng) {
    for change in changes {
        let Unsynced::Write(offset, data, WritePath::Direct) = change else { continue };
        let at = offset + random.below((data.len() as u64).max(1));
        let sector = at - at % PAGE;
        if random.chance(50) || sector + PAGE > image.len {
            continue;
        }
        let noise: Vec<u8> = (0..PAGE / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        image.write(sector, &noise);
        if random.chance(50) {
            image.lose(sector);
        }
    }
}

fn write_part(
    image: &mut Image,
    offset: u64,
    data: &[u8],
    sector: &impl Fn(u64) -> u64,
    percent: u64,
    random: &mut Prng,
) {
    let end = offset + data.len() as u64;
    // The new length may reach the disk before, with or without the bytes.
    if end > image.len && random.chance(percent) {
        image.set_len(end);
    }
    let mut at = offset;
    let mut rest = data;
    while !rest.is_empty() {
        let left_in_sector = usize::try_from(sector(at) - at % sector(at)).unwrap_or(usize::MAX);
        let (now, later) = rest.split_at(left_in_sector.min(rest.len()));
        if random.chance(percent) {
            image.write(at, now);
        }
        at += now.len() as u64;
        rest = later;
    }
}

fn pick(random: &mut Prng, bound: u64) -> usize {
    usize::try_from(random.below(bound)).unwrap_or(0)
}
