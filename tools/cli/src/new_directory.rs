//! Where a restore, an import or a salvage puts its files.

use std::path::{Path, PathBuf};

use storage::dir::Layout;
use storage::fs::RealFs;

/// `dir/member` in the image that stands in for etcd's, as with `etcdutl`: runbooks move that folder afterwards.
pub(super) fn target_dir(dir: &Path) -> PathBuf {
    let variable = std::env::var("ETCD_ADOPT_ETCD_DATA").unwrap_or_default();
    let stands_in = text::flag::boolean(&variable) == Some(true);
    if stands_in { Layout::Nested } else { Layout::Flat }.place(&RealFs, dir)
}
