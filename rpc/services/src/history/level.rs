//! One level of the tree of keys, with counts.

use bytes::Bytes;
use storage::{Error, HistoryView, Key, KeyRange, RangeEnd, ReadPermit, Revision, RevisionPair};

use super::pb;

/// An answer ends after this many names, or this many bytes of them.
const NAMES_MAX: usize = 1000;
const NAMES_BYTES: usize = 256 << 10;
const STEP_KEYS: usize = 1024;
/// After this many keys, a folder is counted only up to the end of a step.
const COUNTED_KEYS_MAX: usize = 500_000;

pub(super) fn below(prefix: &Bytes) -> KeyRange {
    Key::new(prefix.clone()).map_or(KeyRange::all(), KeyRange::prefix)
}

pub(super) fn names(
    view: &HistoryView,
    request: &pb::LevelRequest,
    permit: &dyn ReadPermit,
) -> Result<pb::LevelResponse, Error> {
    let at = if request.revision == 0 { view.current() } else { Revision(request.revision) };
    view.check(at)?;
    let range = below(&request.prefix);
    let mut names = Vec::<pb::Name>::new();
    let mut counted = 0;
    let mut bytes = 0;
    let mut from = Some(range.start.bytes().max(&request.from).clone());
    while let Some(start) = from {
        permit.go_on(0)?;
        let (found, next) =
            view.scan(&KeyRange { start: Key::new(start)?, ..range.clone() }, view.current(), STEP_KEYS)?;
        from = next;
        counted += found.len();
        for newest in &found {
            let key = newest.key();
            let is_newer = newest.place().main > at;
            let older = if is_newer { view.get(key, RevisionPair::last_of(at))? } else { None };
            let then = if is_newer { older.as_ref() } else { Some(newest) };
            let Some(then) = then.filter(|then| request.with_deleted || !then.is_deletion()) else { continue };
            if !names.last().is_some_and(|name| name.is_folder && key.starts_with(&name.path)) {
                if names.len() == NAMES_MAX || bytes > NAMES_BYTES {
                    return Ok(pb::LevelResponse { names, next: key.clone() });
                }
                permit.go_on(key.len())?;
                bytes += key.len();
                names.push(name_of(key, request.prefix.len()));
            }
            let name = names.last_mut().expect("the key's name is the last");
            if !then.is_deletion() {
                name.keys += 1;
                name.bytes += (key.len() + then.value_len()) as u64;
            }
            *if newest.is_deletion() { &mut name.deleted } else { &mut name.living } += 1;
            name.changed += u64::from(is_newer && !newest.is_deletion());
        }
        if let Some(folder) = names.last_mut().filter(|name| name.is_folder && counted >= COUNTED_KEYS_MAX)
            && from.as_ref().is_some_and(|from| from.starts_with(&folder.path))
            && let RangeEnd::Before(end) = below(&folder.path).end
        {
            folder.is_partial = true;
            from = Some(end);
        }
    }
    Ok(pb::LevelResponse { names, next: Bytes::new() })
}

/// A leading slash belongs to the name: the top level has `/registry/`, not `/`.
fn name_of(key: &Bytes, prefix_len: usize) -> pb::Name {
    let slash = key.iter().enumerate().skip(prefix_len + 1).find(|(_, byte)| **byte == b'/');
    pb::Name {
        path: slash.map_or(key.clone(), |(at, _)| key.slice(..=at)),
        is_folder: slash.is_some(),
        ..pb::Name::default()
    }
}
