//! Reads a file that bbolt is writing. No transaction protects the reader, so a page may be reused under it.

use super::{Bolt, Bucket};

impl Bolt {
    /// True if nothing was committed between the opening of the two.
    pub(in crate::offline::snapshot) fn is_same_commit(&self, other: &Bolt) -> bool {
        self.txid == other.txid
    }

    /// Visits the values of a bucket, the last page first. etcd appends, so only those pages are soon reused.
    /// The order of keys is not checked: the result is good for an estimate.
    pub(in crate::offline::snapshot) fn skim(
        &self,
        bucket: &Bucket,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(), String> {
        let Bucket::Page(root) = bucket else {
            let mut entries = self.entries(bucket);
            while let Some(entry) = entries.next()? {
                visit(&entry.value);
            }
            return Ok(());
        };

        let mut unread = vec![*root];
        let mut pages_left = self.pages;
        while let Some(id) = unread.pop() {
            let page = self.page(id)?;
            for index in 0..page.count {
                if page.leaf {
                    visit(&page.leaf(index)?.1);
                } else {
                    pages_left = pages_left.checked_sub(1).ok_or("a bucket has more pages than the file")?;
                    unread.push(page.child(index)?);
                }
            }
        }
        Ok(())
    }
}
