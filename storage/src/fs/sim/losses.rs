//! Says in words what a power cut has left of each file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use crate::fs::sim::image::Image;
use crate::fs::sim::node::{FileNode, Unsynced};
use crate::fs::sim::state::DiskState;
use crate::fs::sim::tape::{Deed, Step};
use crate::locks::lock;

/// The unsynced writes that are named for one file.
const WRITES_MAX: usize = 8;

pub(super) fn of_step(step: &Step) -> String {
    let path = if step.path.as_os_str().is_empty() { Path::new(".") } else { &step.path }.display();
    match &step.deed {
        Deed::Write(offset, data) => format!("a write of {} bytes at {offset} in {path}", data.len()),
        Deed::SetLen(len) => format!("the length {len} for {path}"),
        Deed::Allocate(offset, len) => format!("an allocation of {len} bytes at {offset} in {path}"),
        Deed::Sync | Deed::SyncDir => format!("a sync of {path}"),
        Deed::Create | Deed::CreateDir => format!("the creation of {path}"),
        Deed::Rename(from) => format!("a rename of {} to {path}", from.display()),
        Deed::Remove => format!("the removal of {path}"),
        Deed::Mark(number) => format!("the mark {number}"),
    }
}

/// One line for each file, and more for its unsynced writes.
pub(super) fn of_cut(before: &DiskState, after: &DiskState) -> String {
    let by_id = |state: &DiskState| -> BTreeMap<_, _> {
        state.names.iter().map(|(path, node)| (lock(node).id, (path.clone(), node.clone()))).collect()
    };
    let visible = by_id(before);
    let survivors = by_id(after);

    let mut text = String::new();
    for (path, node) in &before.names {
        let node = lock(node);
        let fate = match survivors.get(&node.id) {
            Some((found, left)) if found == path => of_file(&node, lock(left).live()),
            Some((found, left)) => {
                format!(
                    "its rename was not synced, so it is {}; {}",
                    found.display(),
                    of_file(&node, lock(left).live())
                )
            }
            None => "lost, because its directory was not synced\n".to_owned(),
        };
        _ = write!(text, "{}: {fate}", path.display());
    }

    for (path, _) in survivors.iter().filter(|(id, _)| !visible.contains_key(id)).map(|(_, survivor)| survivor) {
        _ = writeln!(text, "{}: an old file is back, because its directory was not synced", path.display());
    }
    text
}

fn of_file(node: &FileNode, left: &Image) -> String {
    let synced = node.durable();
    let live = node.live();
    if node.unsynced().is_empty() {
        return format!("all {} bytes were synced\n", live.len);
    }

    let mut text =
        format!("{} bytes long at its last sync, {} at the cut, {} after it\n", synced.len, live.len, left.len);
    let writes = node.unsynced().iter().filter_map(|change| match change {
        Unsynced::Write(offset, data, _) => Some((*offset, data.len())),
        Unsynced::SetLen(_) | Unsynced::Allocate(..) => None,
    });

    for (offset, len) in writes.clone().take(WRITES_MAX) {
        let bytes_of = |image: &Image| {
            let mut bytes = vec![0; len];
            image.read(offset, &mut bytes);
            bytes
        };
        let fate = match bytes_of(left) {
            bytes if bytes == bytes_of(live) => "kept",
            bytes if bytes == bytes_of(synced) => "lost",
            _ => "torn",
        };
        _ = writeln!(text, "  {fate}: the unsynced write of {len} bytes at {offset}");
    }

    if let Some(more @ 1..) = writes.count().checked_sub(WRITES_MAX) {
        _ = writeln!(text, "  and {more} more unsynced writes");
    }
    text
}
