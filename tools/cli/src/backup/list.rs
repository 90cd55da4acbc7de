//! `sternpost backup list`: what can be restored, from the names of the objects. It needs no key.

use archive::{Catalog, StoredObject, TimelineObjects};

use super::size;
use super::source::{BackupSource, explain};
use crate::console::{counted, summarize};
use crate::error::CommandError;

pub(super) fn run(source: &BackupSource) -> Result<String, CommandError> {
    let catalog = source.bucket.complete(source.catalog()?, 0).map_err(explain)?;
    let timelines = catalog
        .timelines()
        .filter(|timeline| !timeline.objects.is_empty())
        .map(|timeline| describe(source, &catalog, timeline));
    let listing = timelines.collect::<Result<Vec<_>, _>>()?.join("\n\n");
    let Some(fault) = catalog.owner_fault() else { return Ok(listing) };

    summarize(listing);
    Err(fault.to_string().into())
}

fn describe(source: &BackupSource, catalog: &Catalog, timeline: &TimelineObjects) -> Result<String, CommandError> {
    let mut heading = format!("timeline {}", timeline.id);
    if let Some((cluster, parent)) = source.bucket.origin_of(timeline.id).map_err(explain)? {
        heading += &format!(", cluster {}", objects::escaped_line(cluster));
        heading.extend(parent.map(|parent| format!(", after revision {} of {}", parent.revision, parent.timeline)));
    }
    let mut rows = vec![heading];
    if catalog.ownership.is_current(timeline.id) && catalog.conflict().is_some() {
        rows.push("  CONFLICT       its store contests the prefix with another".to_owned());
    } else if catalog.ownership.admits(timeline.id) {
        rows.push("  current        its store owns the prefix".to_owned());
    }
    let mut holes = timeline.holes().into_iter();
    for span in timeline.spans() {
        rows.push(format!("  restorable     {span}"));
        rows.extend(holes.next().map(|hole| format!("  HOLE           {hole}")));
    }
    if let Some(newest) = timeline.stray_incrementals().next_back() {
        let count = timeline.stray_incrementals().count();
        let end = newest.name.end;
        rows.push(format!(
            "  GAP            {count} incremental backups up to {end} follow no full snapshot: an object is missing"
        ));
    }
    rows.extend(
        timeline
            .fulls()
            .map(|full_snapshot| format!("  full snapshot  {}, {}", full_snapshot.name.end, size(full_snapshot.bytes))),
    );
    let bytes = |object: &StoredObject| object.bytes;
    let incrementals = counted(timeline.incrementals().count() as u64, "backup");
    rows.push(format!("  incremental    {incrementals}, {}", size(timeline.incrementals().map(bytes).sum())));
    let clear = timeline.objects.iter().filter(|object| !object.name.is_encrypted).count();
    let remark = if clear > 0 { format!("; {clear} objects are not encrypted") } else { String::new() };
    rows.push(format!("  total          {}{remark}", size(timeline.objects.iter().map(bytes).sum())));
    Ok(rows.join("\n"))
}
