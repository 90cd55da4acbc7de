//! `sternpost backup list`: what can be restored, from the names of the objects. It needs no key.

use archive::{Catalog, LineObjects, StoredObject};

use super::size;
use super::source::{BackupSource, explain};
use crate::console::counted;
use crate::error::CommandError;

pub(super) fn run(source: &BackupSource) -> Result<String, CommandError> {
    let catalog = source.bucket.complete(source.catalog()?, 0).map_err(explain)?;
    let lines = catalog.lines().filter(|line| !line.objects.is_empty()).map(|line| describe(source, &catalog, line));
    let mut parts = lines.collect::<Result<Vec<_>, _>>()?;
    parts.extend(catalog.conflict().map(|conflict| format!("CONFLICT {conflict}")));
    Ok(parts.join("\n\n"))
}

fn describe(source: &BackupSource, catalog: &Catalog, line: &LineObjects) -> Result<String, CommandError> {
    let mut heading = format!("timeline {}", line.id);
    if let Some((cluster, parent)) = source.bucket.origin_of(line.id).map_err(explain)? {
        heading += &format!(", cluster {}", objects::escaped_line(cluster));
        heading.extend(parent.map(|parent| format!(", after revision {} of {}", parent.revision, parent.line)));
    }
    let mut rows = vec![heading];
    if catalog.ownership.is_current(line.id) {
        rows.push("  current        its store owns the prefix".to_owned());
    }
    let mut holes = line.holes().into_iter();
    for span in line.spans() {
        rows.push(format!("  restorable     {span}"));
        rows.extend(holes.next().map(|hole| format!("  HOLE           {hole}")));
    }
    if let Some(newest) = line.stray_pieces().next_back() {
        let count = line.stray_pieces().count();
        let end = newest.name.end;
        rows.push(format!(
            "  GAP            {count} incremental backups up to {end} follow no full snapshot: an object is missing"
        ));
    }
    rows.extend(line.fulls().map(|full| format!("  full snapshot  {}, {}", full.name.end, size(full.bytes))));
    let bytes = |object: &StoredObject| object.bytes;
    let incrementals = counted(line.pieces().count() as u64, "backup");
    rows.push(format!("  incremental    {incrementals}, {}", size(line.pieces().map(bytes).sum())));
    let clear = line.objects.iter().filter(|object| !object.name.is_encrypted).count();
    let remark = if clear > 0 { format!("; {clear} objects are not encrypted") } else { String::new() };
    rows.push(format!("  total          {}{remark}", size(line.objects.iter().map(bytes).sum())));
    Ok(rows.join("\n"))
}
