//! One branch or leaf page, with bounds-checked access to its elements.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::fs::File;
use crate::mvcc::apply::command::LARGE_COMMAND_BYTES_MAX;

/// The bytes before the elements.
pub(super) const HEADER_LEN: usize = 16;
pub(super) const ELEMENT_LEN: usize = 16;
pub(super) const BRANCH: u64 = 1;
pub(super) const LEAF: u64 = 2;
/// An element that is a bucket.
pub(super) const BUCKET: u64 = 1;

/// The limit for a key or a value that is read on its own: the largest change, and the numbers around it.
const ITEM_BYTES_MAX: usize = LARGE_COMMAND_BYTES_MAX + 1024;

/// Where to read the part of a page that is not in memory.
#[derive(Debug)]
pub(super) struct PageRest {
    pub(super) file: Arc<dyn File>,
    pub(super) page_at: u64,
    pub(super) page_len: u64,
}

/// A page with its overflow pages.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) id: u64,
    pub(super) leaf: bool,
    pub(super) count: usize,
    /// The beginning of the page, with all elements.
    bytes: Bytes,
    rest: Option<PageRest>,
}

impl Page {
    /// Checks kind and size. An error names the page, as all errors here.
    pub(super) fn new(id: u64, bytes: Bytes, rest: Option<PageRest>) -> Result<Page, String> {
        let kind = number::<2>(&bytes, 8)?;
        let count = number::<2>(&bytes, 10)?;
        if kind != BRANCH && kind != LEAF {
            return Err(format!("page {id}: kind {kind} where a branch or a leaf was expected"));
        }
        let page = Page { id, leaf: kind == LEAF, count: usize::try_from(count).unwrap_or(usize::MAX), bytes, rest };
        if HEADER_LEN + page.count * ELEMENT_LEN > page.bytes.len() {
            return Err(format!("page {id}: {count} elements in {} bytes", page.bytes.len()));
        }
        Ok(page)
    }

    /// The child page of a branch element. The element's key is unused, but must lie within the page.
    pub(super) fn child(&self, index: usize) -> Result<u64, String> {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        self.span(index, number::<4>(&self.bytes, at)?, number::<4>(&self.bytes, at + 4)?)?;
        number::<8>(&self.bytes, at + 8)
    }

    /// The key and the value of a leaf's element, and whether it is a bucket.
    pub(super) fn leaf(&self, index: usize) -> Result<(Bytes, Bytes, bool), String> {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        let field = |number_at: usize| number::<4>(&self.bytes, at + number_at);
        let flags = field(0)?;
        let offset = field(4)?;
        let key_len = field(8)?;
        let value_len = field(12)?;
        if flags > BUCKET {
            return Err(format!("page {}, element {index}: flags {flags}", self.id));
        }
        let key = self.slice(index, offset, key_len)?;
        let value = self.slice(index, offset + key_len, value_len)?;
        Ok((key, value, flags == BUCKET))
    }

    /// The `len` bytes at `offset` from the start of element `index`.
    fn slice(&self, index: usize, offset: u64, len: u64) -> Result<Bytes, String> {
        let wrong = |what: String| format!("page {}, element {index}: {what}", self.id);
        let span = self.span(index, offset, len)?;
        let Some(rest) = self.rest.as_ref().filter(|_| span.end > self.bytes.len()) else {
            return Ok(self.bytes.slice(span));
        };
        if span.len() > ITEM_BYTES_MAX {
            return Err(wrong(format!("{len} bytes, {ITEM_BYTES_MAX} are allowed")));
        }
        let mut bytes = vec![0; span.len()];
        rest.file.read_at(rest.page_at + span.start as u64, &mut bytes).map_err(|error| wrong(error.to_string()))?;
        Ok(bytes.into())
    }

    /// The span of those bytes, which must lie within the page.
    fn span(&self, index: usize, offset: u64, len: u64) -> Result<Range<usize>, String> {
        let from = (HEADER_LEN + index * ELEMENT_LEN) as u64 + offset;
        let page_len = self.rest.as_ref().map_or(self.bytes.len() as u64, |rest| rest.page_len);
        match (usize::try_from(from), usize::try_from(from + len)) {
            (Ok(start), Ok(end)) if from + len <= page_len => Ok(start..end),
            _ => Err(format!("page {}, element {index}: {len} bytes at {from}, it has {page_len}", self.id)),
        }
    }
}

/// A little-endian number of `N` bytes; `N` is at most 8.
pub(super) fn number<const N: usize>(bytes: &[u8], at: usize) -> Result<u64, String> {
    let part = at.checked_add(N).and_then(|end| bytes.get(at..end)).ok_or("the page is cut short")?;
    let mut wide = [0; 8];
    part.iter().zip(&mut wide).for_each(|(from, to)| *to = *from);
    Ok(u64::from_le_bytes(wide))
}
