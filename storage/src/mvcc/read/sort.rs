//! Sorts the result of a range request as etcd does. A scan finds the keys in ascending order, which needs no sorting.

use std::sync::Arc;

use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::reply::KeyValue;
use crate::model::request::{RangeRequest, SortOrder, SortTarget};
use crate::model::types::Revision;
use crate::mvcc::read::range::RangeReader;
use crate::mvcc::read::{FoundVersion, fetch_values};

impl RangeReader<'_> {
    /// Sorts `found`, which is in key order, as the request asks. Sorting by value fetches all values.
    pub(super) fn sorted(
        &self,
        mut found: Vec<FoundVersion>,
        request: &RangeRequest,
    ) -> Result<Vec<FoundVersion>, Error> {
        if request.target == SortTarget::Value {
            let kvs = fetch_values(&self.sources.db, &found, self.permit)?;
            self.permit.go_on(found.len() * std::mem::size_of::<Change>())?;
            found = found.iter().zip(kvs).map(|(found, kv)| loaded(found, kv)).collect();
        }

        sort(&mut found, request);
        Ok(found)
    }
}

/// True if the request asks for ascending key order.
pub(super) fn is_in_key_order(request: &RangeRequest) -> bool {
    request.target == SortTarget::Key && request.order != SortOrder::Descend
}

fn sort(found: &mut [FoundVersion], request: &RangeRequest) {
    if is_in_key_order(request) {
        return;
    }
    ordered(found, request.order, |found| match request.target {
        SortTarget::Key => found.sort_by(|a, b| a.key().cmp(b.key())),
        SortTarget::Value => found.sort_by(|a, b| a.value_in_memory().cmp(&b.value_in_memory())),
        SortTarget::Version => found.sort_by_cached_key(|found| found.numbers().version),
        SortTarget::Create => found.sort_by_cached_key(|found| found.numbers().create.0),
        SortTarget::Mod => found.sort_by_key(|found| found.revision_pair().main),
    });
}

/// Sorts in `order`, using the stable ascending `sort`. A descending sort reverses before and after, so ties stay in
/// key order, as in etcd.
fn ordered<T>(items: &mut [T], order: SortOrder, sort: impl FnOnce(&mut [T])) {
    let descending = order == SortOrder::Descend;
    if descending {
        items.reverse();
    }
    sort(items);
    if descending {
        items.reverse();
    }
}

/// Attaches the fetched value to a version by converting the version to an in-memory change.
fn loaded(found: &FoundVersion, kv: KeyValue) -> FoundVersion {
    let KeyValue { key, create_revision, version, value, lease, .. } = kv;
    let kind = ChangeKind::Put { create: Revision(create_revision), version, lease, value };
    FoundVersion::Memtables(Arc::new(Change { key, at: found.revision_pair(), kind }))
}
