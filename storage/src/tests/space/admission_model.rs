//! Seeded lives of a store near its limits, under two rules: no limit is exceeded, and a put is refused only when the
//! data that must stay is near the data limit. That data is measured in a defragmented copy, and the limit is the
//! documented one.

use std::io;
use std::path::Path;

use super::full_disk::*;
use super::*;
use crate::fs::hooked::{FsHooks, HookedFs};
use crate::fs::sim::{CrashStyle, Prng};
use crate::fs::{FileSystem, Volume};

const MIB: u64 = 1 << 20;
/// The space that the store reserves on its volume for deleting a key, apart from the padding of its name.
const DELETION_BYTES: u64 = 360;
/// The prefixes that the keys are spread over; a mass deletion takes one.
const FOLDERS: u64 = 3;

#[derive(Clone, Copy, Debug)]
struct Site {
    /// The size of the volume, for which the options are chosen.
    volume: u64,
    /// The part of it that other programs leave at first.
    available: u64,
    quota: u64,
    /// The bytes by which each key is longer than it need be.
    padding: u64,
}

struct Life {
    site: Site,
    random: Prng,
    machine: Machine,
    keyspace: Keyspace,
    available: u64,
    /// The most space that the store may believe it has: it measures the volume only now and then.
    believed: u64,
    /// True once other programs have taken space.
    was_squeezed: bool,
    refusals: u64,
}

/// Reports the size of the whole volume. The simulated disk is the part that other programs leave.
#[derive(Debug)]
struct WholeVolume(u64);

impl FsHooks for WholeVolume {
    fn volume(&self, disk: &SimFs, path: &Path) -> io::Result<Volume> {
        disk.volume(path).map(|left| Volume { total: left.total.max(self.0), ..left })
    }

    fn writes_in_place(&self, disk: &SimFs, path: &Path) -> bool {
        disk.writes_in_place(path)
    }
}

fn start(machine: &Machine, site: Site, available: u64) -> Keyspace {
    machine.disk.set_capacity(available);
    let options = Options { quota_bytes: Some(site.quota), ..Options::for_volume(site.volume) };
    let fs = HookedFs::over(&machine.disk, WholeVolume(site.volume));
    Keyspace::open(&dir(), options, Environment { fs, ..machine.environment() }).unwrap()
}

impl Life {
    fn new(seed: u64, site: Site) -> Life {
        let (machine, mut random) = (Machine::new(seed), Prng::new(seed));
        let keyspace = start(&machine, site, site.available);
        keyspace.keep_history((!seed.is_multiple_of(4)).then(|| HistoryPolicy::new(Duration::MAX))).unwrap();
        keyspace.compress_values(random.chance(50)).unwrap();
        Life {
            site,
            random,
            machine,
            keyspace,
            available: site.available,
            believed: site.available,
            was_squeezed: false,
            refusals: 0,
        }
    }

    fn step(mut self) -> Life {
        match self.random.below(20) {
            0..=11 => self.write(),
            12 | 13 => {
                let range = KeyRange::prefix(key(&format!("/{}/", self.random.below(FOLDERS))));
                self.delete(range);
            }
            14..=16 if self.keyspace.status().compacted < self.keyspace.revision() => {
                compact_to_the_end(&self.keyspace)
            }
            17 => self.change_other_files(),
            18 => return self.restart(),
            _ => {}
        }
        self
    }

    /// Writes a quarter of the limit in values of one size, to new keys or again and again to a few.
    fn write(&mut self) {
        let value_bytes = 1_u64 << self.random.below(21);
        let keys = if self.random.chance(40) { 500 } else { 1 << 40 };
        let folder = self.random.below(FOLDERS);
        let puts = (self.limit(0) / 4 / (value_bytes + 2 * self.site.padding + 100))
            .clamp(1, self.site.quota.min(512 * MIB) / 4096);
        let compacted = self.keyspace.status().compacted;
        let per_txn = (100_000 / (value_bytes + 2 * self.site.padding)).clamp(1, 100);

        for _ in 0..puts.div_ceil(per_txn) {
            let first = self.random.below(keys);
            let value: Bytes = kit::Rng::new(first).bytes(value_bytes as usize).into();
            let padding = "-".repeat(self.site.padding as usize);
            let ops =
                (first..first + per_txn).map(|nth| Op::Put(put(&format!("/{folder}/{nth}{padding}"), value.clone())));
            match self.keyspace.txn(Txn { success: ops.collect(), ..Txn::default() }).wait() {
                // Stored deletions may fill the quota, and the first write after their compaction is taken even so.
                Ok(reply) if reply.revision == compacted.next() => {}
                Ok(_) => self.check_within_limits(),
                Err(Error::NoSpace) => {
                    return self.check_refusal(per_txn * (value_bytes + 3 * self.site.padding + 200));
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Deletes a range. If other programs have taken the reserves, each refusal names the size of the next chunk.
    fn delete(&self, range: KeyRange) {
        let mut chunk = range.clone();
        loop {
            match self.keyspace.delete_range(DeleteRange { range: chunk.clone(), prev_kv: false }).wait() {
                Ok(_) if chunk == range => return,
                Ok(_) => chunk = range.clone(),
                Err(error) => {
                    let fitting = crate::tests::deletable_keys(&error).filter(|keys| *keys > 0 && self.was_squeezed);
                    chunk = self.first_keys(&chunk, fitting.unwrap_or_else(|| panic!("{error} at {:?}", self.site)));
                }
            }
        }
    }

    fn first_keys(&self, range: &KeyRange, count: usize) -> KeyRange {
        let request =
            RangeRequest { limit: count as i64 + 1, content: Content::KeysOnly, ..RangeRequest::new(range.clone()) };
        let next = self.keyspace.range(&request).unwrap().kvs.swap_remove(count).key;
        KeyRange { end: RangeEnd::Before(next), ..range.clone() }
    }

    /// Other programs take up to half of the free space, or give all back.
    fn change_other_files(&mut self) {
        let free = self.machine.disk.volume(&dir()).unwrap().free;
        self.available =
            if self.random.chance(50) { self.site.available } else { self.available - self.random.below(free / 2 + 1) };
        self.was_squeezed |= self.available < self.site.available;
        self.believed = self.believed.max(self.available);
        self.machine.disk.set_capacity(self.available);
    }

    fn restart(self) -> Life {
        drop(self.keyspace);
        let machine = self.machine.after_power_cut(CrashStyle::KeepNone);
        let keyspace = start(&machine, self.site, self.available);
        Life { machine, keyspace, believed: self.available, ..self }
    }

    /// The least data limit that the manual promises for so many keys.
    fn limit(&self, keys: u64) -> u64 {
        self.site.quota.min((self.available * 3 / 10).saturating_sub(keys * (DELETION_BYTES + self.site.padding) + MIB))
    }

    fn check_within_limits(&self) {
        let used = self.keyspace.status().used_bytes;
        assert!(used <= self.site.quota.min(self.believed / 9 * 4), "{used} bytes in use at {:?}", self.site);
    }

    fn check_refusal(&mut self, put_bytes: u64) {
        let disk = format!("{:?}", self.keyspace.inner.shared.published().disk);
        // A copy of a disk that is being written may be no directory at all, unless it is taken as a crash.
        let machine = self.machine.after_power_cut(CrashStyle::KeepAll);
        let copy = start(&machine, self.site, u64::MAX);
        copy.keep_history(None).unwrap();
        copy.maintenance().wait_swept(copy.revision()).unwrap();
        let must_stay = copy.defragment().wait().unwrap().bytes_after;
        let limit = self.limit(copy.server().count_keys().unwrap() as u64);

        let site = self.site;
        assert!(
            must_stay + put_bytes >= limit / 100 * 85,
            "{must_stay} + {put_bytes} of {limit} are refused at {site:?}: {disk}"
        );

        let (pages, used) = (copy.inner.shared.db().allocated_page_bytes(), self.keyspace.status().used_bytes);
        assert!(pages <= used + used / 8 + MIB, "{pages} bytes count as {used} at {site:?}");
        // The backend allocates a step ahead, and a gap of up to four steps before a page at the file's end.
        assert!(must_stay <= pages + pages * 5 / 16 + MIB, "{pages} bytes take {must_stay} at {site:?}");
        self.refusals += 1;
    }

    /// Deleting and compacting gets every store out.
    fn end(self) -> u64 {
        self.keyspace.put(put("/last", "")).wait().ok();
        self.delete(KeyRange::all());
        if self.keyspace.status().compacted < self.keyspace.revision() {
            compact_to_the_end(&self.keyspace);
        }
        self.keyspace.put(put("again", "1")).wait().unwrap();
        self.keyspace.verify().unwrap();
        self.refusals
    }
}

/// Returns the number of refusals.
fn live_once(seed: u64, site: Site) -> u64 {
    let mut life = (0..50).fold(Life::new(seed, site), |life, _| life.step());
    while life.refusals == 0 {
        life.write();
    }
    life.end()
}

fn live(site: Site, lives: u64) {
    println!("{} refusals at {site:?}", seeds(lives).map(|seed| live_once(seed, site)).sum::<u64>());
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn on_a_small_volume() {
        live(Site { volume: 32 * MIB, available: 32 * MIB, quota: 2048 * MIB, padding: 0 }, size(1, 4, 100));
    }

    #[test]
    fn with_long_keys() {
        live(Site { volume: 48 * MIB, available: 48 * MIB, quota: 2048 * MIB, padding: 1000 }, size(1, 4, 100));
    }

    #[test]
    fn on_a_large_volume_with_little_free_space() {
        live(Site { volume: 100 << 30, available: 64 * MIB, quota: 2048 * MIB, padding: 0 }, size(1, 3, 100));
    }

    #[test]
    fn under_a_small_quota() {
        live(Site { volume: 1024 * MIB, available: 1024 * MIB, quota: 8 * MIB, padding: 0 }, size(1, 4, 100));
    }

    #[test]
    fn under_a_quota_above_256_mib() {
        match size(0, 1, 5) {
            0 => kit::skip("it needs STERNPOST_TEST_SIZE=long"),
            lives => live(Site { volume: 100 << 30, available: 100 << 30, quota: 300 * MIB, padding: 0 }, lives),
        }
    }
}
