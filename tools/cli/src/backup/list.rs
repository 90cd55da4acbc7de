//! `sternpost backup list`: what can be restored, from the names of the objects. It needs no key.

use backup::{Catalog, Point, StoredObject, TimelineObjects};
use serde_json::{Value, json};

use super::size;
use super::source::{BackupSource, explain};
use crate::console::{conclude, counted, prints_json};
use crate::error::CommandError;

pub(super) fn run(source: &BackupSource) -> Result<(), CommandError> {
    let catalog = source.bucket.complete(source.catalog()?, 0).map_err(explain)?;
    let mut texts = Vec::new();
    let mut objects = Vec::new();
    for timeline in catalog.timelines().filter(|timeline| !timeline.objects.is_empty()) {
        if prints_json() {
            objects.push(timeline_json(source, &catalog, timeline)?);
        } else {
            texts.push(describe(source, &catalog, timeline)?);
        }
    }

    conclude(texts.join("\n\n"), &json!({"timelines": objects}));
    let fault = super::owner::lasting_fault(&source.bucket, &catalog).map_err(explain)?;
    fault.map_or(Ok(()), |fault| Err(fault.to_string().into()))
}

fn timeline_json(source: &BackupSource, catalog: &Catalog, timeline: &TimelineObjects) -> Result<Value, CommandError> {
    let point = |point: Point| json!({"revision": point.revision.0, "time_ms": point.time_ms});
    let between = |from, to| json!({"from": point(from), "to": point(to)});
    let is_contested = catalog.ownership.is_current(timeline.id) && catalog.conflict().is_some();
    Ok(json!({
        "timeline": timeline.id.to_string(),
        "cluster": source.bucket.origin_of(timeline.id).map_err(explain)?.map(|(cluster, _)| cluster),
        "is_current": !is_contested && catalog.ownership.admits(timeline.id),
        "is_contested": is_contested,
        "restorable": Value::from_iter(timeline.spans().iter().map(|span| between(span.first, span.last))),
        "holes": Value::from_iter(timeline.holes().iter().map(|hole| between(hole.before, hole.after))),
        "full_snapshots": Value::from_iter(timeline.fulls().map(|full| point(full.name.end))),
        "incrementals": timeline.incrementals().count(),
        "stray_incrementals": timeline.stray_incrementals().count(),
        "unencrypted_objects": timeline.objects.iter().filter(|object| !object.name.is_encrypted).count(),
        "bytes": timeline.objects.iter().map(|object| object.bytes).sum::<u64>(),
    }))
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
