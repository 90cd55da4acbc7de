//! Writes a bbolt file from front to back, in bounded memory.
//!
//! The meta pages come first and name the length of the file. So the length is a bound, computed from counts and sizes
//! alone. Children precede their branches, and the root is the last page. The pages left over before the root are free:
//! the file has no free list, like etcd's own, and bbolt finds free pages by walking the tree.

use std::ops::Range;

use super::page::{BRANCH, BUCKET, ELEMENT_LEN, HEADER_LEN, LEAF};
use super::{MAGIC, VERSION, WRITTEN_TXID, fnv1a};

const PAGE_LEN: usize = 4096;
const META: u64 = 4;
const NO_FREE_LIST: u64 = u64::MAX;
/// A leaf ends at this size. It wastes less than a page, 3 %. bbolt splits a leaf when it changes the leaf.
const LEAF_BYTES: usize = if cfg!(test) { 2 << 10 } else { 128 << 10 };
/// The children of a branch. The last branch of a level has up to twice as many: bbolt allows no branch with one child.
const CHILDREN: usize = if cfg!(test) { 3 } else { 100 };

/// Upper bounds for the entries of a bucket.
#[derive(Clone, Copy, Debug)]
pub(in crate::offline::snapshot) struct BucketSize {
    pub(in crate::offline::snapshot) entries: u64,
    /// Of all keys and values.
    pub(in crate::offline::snapshot) bytes: u64,
    pub(in crate::offline::snapshot) key_len: usize,
}

impl BucketSize {
    fn pages_max(self) -> u64 {
        let pages = |nodes: u64, bytes: u64| nodes + (bytes + nodes * HEADER_LEN as u64) / PAGE_LEN as u64;
        let bytes = self.bytes + self.entries * ELEMENT_LEN as u64;
        let mut nodes = (bytes / LEAF_BYTES as u64).min(self.entries) + 1;
        let mut all = pages(nodes, bytes);
        while nodes > 1 {
            let bytes = nodes * (ELEMENT_LEN + self.key_len) as u64;
            nodes = (nodes / CHILDREN as u64).max(1);
            all += pages(nodes, bytes);
        }
        all
    }
}

/// The lowest key below a page, and the page.
type ChildPage = (Vec<u8>, u64);

/// A file in the making, one bucket after the other.
#[derive(Debug, Default)]
pub(in crate::offline::snapshot) struct BoltWriter {
    /// Pages that were not taken yet.
    out: Vec<u8>,
    next_page: u64,
    root_page: u64,
    /// The keys and values of the open leaf.
    data: Vec<u8>,
    /// Each entry's span in `data`, and the length of its key.
    entries: Vec<(Range<usize>, usize)>,
    /// The pages that have no parent yet, from the leaves up.
    levels: Vec<Vec<ChildPage>>,
    buckets: Vec<(&'static str, u64)>,
}

impl BoltWriter {
    /// Begins a file with space for these buckets.
    pub(in crate::offline::snapshot) fn new(buckets: impl Iterator<Item = BucketSize>) -> BoltWriter {
        let root_page = 2 + buckets.map(BucketSize::pages_max).sum::<u64>();
        let mut writer = BoltWriter { root_page, ..BoltWriter::default() };
        for txid in [WRITTEN_TXID - 1, WRITTEN_TXID] {
            let mut meta = [MAGIC, VERSION, narrow(PAGE_LEN), 0].map(u32::to_le_bytes).concat();
            meta.extend([root_page, 0, NO_FREE_LIST, root_page + 1, txid].map(u64::to_le_bytes).concat());
            meta.extend(fnv1a(&meta).to_le_bytes());
            writer.begin_page(META, 0, meta.len());
            writer.out.extend(meta);
            writer.end_page();
        }
        writer
    }

    /// The bytes of the file that were not taken yet.
    pub(in crate::offline::snapshot) fn remaining_bytes(&self) -> u64 {
        (self.root_page + 1).saturating_sub(self.next_page) * PAGE_LEN as u64 + self.out.len() as u64
    }

    /// Takes the finished pages.
    pub(in crate::offline::snapshot) fn take(&mut self) -> Vec<u8> {
        if self.out.is_empty() {
            return Vec::new();
        }
        let next = Vec::with_capacity(self.out.len().min(8 * LEAF_BYTES));
        std::mem::replace(&mut self.out, next)
    }

    /// Adds an entry to the open bucket; `value` appends the value. A bucket's keys must all ascend or all descend.
    pub(in crate::offline::snapshot) fn add(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) {
        let start = self.data.len();
        self.data.extend_from_slice(key);
        value(&mut self.data);
        self.entries.push((start..self.data.len(), key.len()));
        if self.data.len() + self.entries.len() * ELEMENT_LEN >= LEAF_BYTES {
            let leaf = self.leaf(0);
            self.adopt(0, leaf);
        }
    }

    /// Ends the open bucket and names it.
    pub(in crate::offline::snapshot) fn end_bucket(&mut self, name: &'static str) {
        if !self.entries.is_empty() || self.levels.is_empty() {
            let leaf = self.leaf(0);
            self.adopt(0, leaf);
        }
        while !self.levels.is_empty() {
            let children = self.levels.remove(0);
            if let [(_, root)] = children.as_slice() {
                self.buckets.push((name, *root));
            } else {
                let branch = self.branch(children);
                self.adopt(0, branch);
            }
        }
    }

    /// Adds about `bytes` of free pages, or else the root. True at the end. Errors: the buckets exceeded their bounds.
    pub(in crate::offline::snapshot) fn finish(&mut self, bytes: usize) -> Result<bool, String> {
        let free = self.root_page.checked_sub(self.next_page).ok_or("it holds more data than its totals say")?;
        if free > 0 {
            let pages = bytes.div_ceil(PAGE_LEN).min(usize::try_from(free).unwrap_or(usize::MAX));
            self.out.resize(self.out.len() + pages * PAGE_LEN, 0);
            self.next_page += pages as u64;
            return Ok(false);
        }
        for (name, root) in std::mem::take(&mut self.buckets) {
            self.add(name.as_bytes(), |value| value.extend([root, 0].map(u64::to_le_bytes).concat()));
        }
        self.leaf(BUCKET);
        assert_eq!(self.next_page, self.root_page + 1, "the names of all buckets fit one page");
        Ok(true)
    }

    fn adopt(&mut self, level: usize, child: ChildPage) {
        let Some(children) = self.levels.get_mut(level) else { return self.levels.push(vec![child]) };
        children.push(child);
        if children.len() == 2 * CHILDREN {
            let children = children.drain(..CHILDREN).collect();
            let branch = self.branch(children);
            self.adopt(level + 1, branch);
        }
    }

    fn leaf(&mut self, flags: u64) -> ChildPage {
        let mut data = std::mem::take(&mut self.data);
        let split = |(span, key_len): (Range<usize>, usize)| data.get(span).unwrap_or_default().split_at(key_len);
        let mut entries: Vec<(&[u8], &[u8])> = self.entries.drain(..).map(split).collect();
        entries.sort_unstable_by_key(|(key, _)| *key);
        let page = self.begin_page(LEAF, entries.len(), data.len());
        // An offset counts from its own element.
        let mut offset = entries.len() * ELEMENT_LEN;
        for (key, value) in &entries {
            let element = [narrow(flags), narrow(offset), narrow(key.len()), narrow(value.len())];
            self.out.extend_from_slice(element.map(u32::to_le_bytes).as_flattened());
            offset = offset + key.len() + value.len() - ELEMENT_LEN;
        }
        for (key, value) in &entries {
            self.out.extend_from_slice(key);
            self.out.extend_from_slice(value);
        }
        self.end_page();
        let lowest = entries.first().map(|(key, _)| key.to_vec()).unwrap_or_default();
        data.clear();
        data.shrink_to(4 * LEAF_BYTES);
        self.data = data;
        (lowest, page)
    }

    fn branch(&mut self, mut children: Vec<ChildPage>) -> ChildPage {
        children.sort_unstable();
        let page = self.begin_page(BRANCH, children.len(), children.iter().map(|(key, _)| key.len()).sum());
        let mut offset = children.len() * ELEMENT_LEN;
        for (key, child) in &children {
            self.out.extend([narrow(offset), narrow(key.len())].map(u32::to_le_bytes).as_flattened());
            self.out.extend(child.to_le_bytes());
            offset = offset + key.len() - ELEMENT_LEN;
        }
        children.iter().for_each(|(key, _)| self.out.extend(key));
        self.end_page();
        (children.swap_remove(0).0, page)
    }

    /// Writes the header of a page and returns the page's number.
    fn begin_page(&mut self, kind: u64, elements: usize, data_len: usize) -> u64 {
        let page = self.next_page;
        let run = (HEADER_LEN + elements * ELEMENT_LEN + data_len).div_ceil(PAGE_LEN);
        self.out.reserve(run * PAGE_LEN);
        self.out.extend(page.to_le_bytes());
        self.out.extend([narrow(kind), narrow(elements)].map(u16::to_le_bytes).as_flattened());
        self.out.extend(u32::to_le_bytes(narrow(run - 1)));
        self.next_page += run as u64;
        page
    }

    fn end_page(&mut self) {
        self.out.resize(self.out.len().next_multiple_of(PAGE_LEN), 0);
    }
}

fn narrow<Wide, Narrow: TryFrom<Wide, Error: std::fmt::Debug>>(number: Wide) -> Narrow {
    Narrow::try_from(number).expect("a page holds little more than the largest command")
}
