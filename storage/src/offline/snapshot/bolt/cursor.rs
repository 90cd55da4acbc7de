//! A walk over a bucket in key order.
//!
//! The walk terminates on any input. Keys must strictly increase, so no leaf is visited twice. A page may not be its
//! own descendant, and only the root may be empty.

use bytes::Bytes;

use super::page::{Page, number};
use super::{Bolt, Bucket};

/// The depth limit of a tree. Every branch has at least two children, so no valid file reaches it.
const DEPTH_MAX: usize = 64;

/// The length of the header before an inline bucket's page.
const BUCKET_LEN: usize = 16;

/// An entry of a bucket.
#[derive(Clone, Debug)]
pub(in crate::offline::snapshot) struct Entry {
    pub(in crate::offline::snapshot) key: Bytes,
    pub(in crate::offline::snapshot) value: Bytes,
    is_bucket: bool,
    page: u64,
}

impl Entry {
    /// The entry as a bucket.
    pub(in crate::offline::snapshot) fn bucket(&self) -> Result<Bucket, String> {
        let wrong = |what: &str| format!("page {}: {what}", self.page);
        if !self.is_bucket {
            return Err(wrong("a value where a bucket was expected"));
        }
        let root = number::<8>(&self.value, 0).map_err(|_| wrong("a bucket without its header"))?;
        if root != 0 {
            return Ok(Bucket::Page(root));
        }
        if self.value.len() < BUCKET_LEN {
            return Err(wrong("a bucket without its header"));
        }
        Ok(Bucket::Inline { leaf: self.value.slice(BUCKET_LEN..), at: self.page })
    }

    /// The entry as a value.
    pub(in crate::offline::snapshot) fn value(&self) -> Result<&Bytes, String> {
        if self.is_bucket {
            return Err(format!("page {}: a bucket where a value was expected", self.page));
        }
        Ok(&self.value)
    }

    /// The page that it lies in.
    pub(in crate::offline::snapshot) fn page(&self) -> u64 {
        self.page
    }
}

/// A position in a bucket.
#[derive(Debug)]
pub(in crate::offline::snapshot) struct Cursor<'b> {
    bolt: &'b Bolt,
    /// The bucket to walk; taken by the first step.
    root: Option<Bucket>,
    /// From the root down: the page and its next element.
    path: Vec<(Page, usize)>,
    last: Option<Bytes>,
}

impl<'b> Cursor<'b> {
    pub(super) fn new(bolt: &'b Bolt, root: Bucket) -> Cursor<'b> {
        Cursor { bolt, root: Some(root), path: Vec::new(), last: None }
    }

    /// The next entry; `None` at the end. After an error there are no more.
    pub(in crate::offline::snapshot) fn next(&mut self) -> Result<Option<Entry>, String> {
        let next = self.step();
        if next.is_err() {
            self.path.clear();
        }
        next
    }

    fn step(&mut self) -> Result<Option<Entry>, String> {
        if let Some(root) = self.root.take() {
            self.path.push((self.read_root(&root)?, 0));
        }
        while let Some((page, next)) = self.path.last_mut() {
            if *next == page.count {
                self.path.pop();
                continue;
            }
            let index = *next;
            *next += 1;
            if page.leaf {
                let (key, value, is_bucket) = page.leaf(index)?;
                let page = page.id;
                return self.in_order(page, key.clone()).map(|()| Some(Entry { key, value, is_bucket, page }));
            }
            let child = page.child(index)?;
            self.descend(child)?;
        }
        Ok(None)
    }

    fn read_root(&self, root: &Bucket) -> Result<Page, String> {
        let page = match root {
            Bucket::Page(id) => self.bolt.page(*id)?,
            Bucket::Inline { leaf, at } => {
                // Copy the bucket, so that it does not keep the enclosing page in memory.
                let page = Page::new(*at, Bytes::copy_from_slice(leaf), None)?;
                if !page.leaf {
                    return Err(format!("page {at}: a bucket within it has a branch"));
                }
                page
            }
        };
        if !page.leaf && page.count == 0 {
            return Err(format!("page {}: a branch without children", page.id));
        }
        Ok(page)
    }

    fn descend(&mut self, child: u64) -> Result<(), String> {
        if self.path.iter().any(|(page, _)| page.id == child) || self.path.len() == DEPTH_MAX {
            return Err(format!("page {child}: it lies below itself, or {DEPTH_MAX} levels deep"));
        }
        let page = self.bolt.page(child)?;
        if page.count == 0 {
            return Err(format!("page {child}: no elements"));
        }
        self.path.push((page, 0));
        Ok(())
    }

    fn in_order(&mut self, page: u64, key: Bytes) -> Result<(), String> {
        if self.last.as_ref().is_some_and(|last| *last >= key) {
            return Err(format!("page {page}: its keys are not in order"));
        }
        self.last = Some(key);
        Ok(())
    }
}
