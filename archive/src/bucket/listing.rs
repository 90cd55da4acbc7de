//! Lists the timelines of a prefix, and as few of their pieces as the caller needs.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::ControlFlow;

use super::directory::BucketDirectory;
use super::{Bucket, ObjectSize};
use crate::catalog::{Catalog, LineObjects, StoredObject};
use crate::error::ArchiveError;
use crate::format::FORMAT;
use crate::format::name::{self, ObjectName};
use crate::format::timeline::{LineDescription, LineId, LineParent};
use crate::ownership::Ownership;

/// The most objects that one listing keeps in memory. A store that is never idle writes 3.5 million a year.
const LISTED_MAX: usize = 12_000_000;
const DESCRIPTION_BYTES_MAX: u64 = 64 << 10;

/// A part of a timeline. Each bound is a full and belongs to the part; `None` leaves that side open.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinePart {
    /// The oldest object.
    pub first: Option<StoredObject>,
    /// The newest object.
    pub last: Option<StoredObject>,
}

impl LinePart {
    pub(crate) fn contains(&self, object: &StoredObject) -> bool {
        self.first.is_none_or(|first| first.name <= object.name)
            && self.last.is_none_or(|last| object.name <= last.name)
    }
}

impl Bucket {
    /// Lists the claims, all fulls, and the pieces after the newest full of each timeline. Errors: `Bucket`.
    pub fn outline(&self) -> Result<Catalog, ArchiveError> {
        let mut catalog = Catalog::default();
        for id in self.folders(&name::root())?.iter().filter_map(|folder| folder.parse::<LineId>().ok()) {
            let mut objects = self.fulls_of(id, &mut catalog.written_ms)?;
            let tail = LinePart { first: objects.iter().rfind(|full| full.bytes > 0).copied(), last: None };
            self.each_piece(id, tail, LISTED_MAX, &mut |piece, written_ms| {
                catalog.written_ms = catalog.written_ms.max(written_ms);
                objects.push(piece);
                Ok(ControlFlow::Continue(()))
            })?;
            catalog.lines.insert(id, LineObjects::sorted(id, objects));
        }

        // Listed last, because a store writes its claim before its first object.
        catalog.claims = self.claims()?;
        let mut parents = BTreeMap::new();
        for id in catalog.lines.keys().filter(|_| catalog.lines.len() > 1) {
            let Some(description) = self.description_of(*id)? else { continue };
            parents.extend(description.parent.map(|parent| (*id, parent)));
            catalog.keeps_ms.extend(description.keep_ms.map(|keep_ms| (*id, keep_ms)));
        }
        catalog.ownership = Ownership::of(&catalog, parents);
        Ok(catalog)
    }

    /// As [`Bucket::outline`], for a reader. A missing directory and a backup of a later release must not pass for empty.
    /// Errors: `Bucket`, `Refused`.
    pub fn outline_for_reading(&self) -> Result<Catalog, ArchiveError> {
        self.directory.as_ref().map_or(Ok(()), BucketDirectory::check_exists)?;
        let formats = self.folders("")?.into_iter().filter_map(|name| name.strip_prefix('v')?.parse::<u32>().ok());
        match formats.max() {
            Some(format) if format > FORMAT => Err(ArchiveError::Refused(format!(
                "{self} has a backup of format {format}, and this release reads format {FORMAT}: use a later release"
            ))),
            _ => self.outline(),
        }
    }

    /// All objects of a part of a timeline, given its outline. Errors: `Bucket`.
    pub fn objects_of(&self, outline: &LineObjects, part: LinePart) -> Result<LineObjects, ArchiveError> {
        let mut objects = Vec::new();
        self.each_piece(outline.id, part, LISTED_MAX, &mut |piece, _| {
            objects.push(piece);
            Ok(ControlFlow::Continue(()))
        })?;

        // A new full may lack its pieces here, and so may one that was pruned meanwhile. Neither must pass for a hole.
        let remaining = self.fulls(outline.id)?;
        objects.extend(outline.fulls().filter(|full| part.contains(full) && remaining.binary_search(full).is_ok()));
        Ok(LineObjects::sorted(outline.id, objects))
    }

    /// Adds to an outline all objects that a restore of `since_ms` or later may need. Errors: `Bucket`.
    pub fn complete(&self, mut catalog: Catalog, since_ms: u64) -> Result<Catalog, ArchiveError> {
        for line in catalog.lines.values_mut() {
            *line = self.objects_of(line, line.part_since(since_ms))?;
        }
        catalog.is_complete = true;
        Ok(catalog)
    }

    /// The cluster that wrote a timeline, and its parent; `None` if `line.json` is missing, damaged or may not be read.
    /// Errors: `Bucket`.
    pub fn origin_of(&self, line: LineId) -> Result<Option<(String, Option<LineParent>)>, ArchiveError> {
        Ok(self.description_of(line)?.map(|description| (description.cluster, description.parent)))
    }

    fn description_of(&self, line: LineId) -> Result<Option<LineDescription>, ArchiveError> {
        let path = name::description_path(line);
        let ObjectSize::Bytes(_) = self.persist(|| self.storage.size(&path))? else { return Ok(None) };
        let Some(input) = self.download(path)? else { return Ok(None) };

        let mut bytes = Vec::new();
        let read = input.take(DESCRIPTION_BYTES_MAX).read_to_end(&mut bytes);
        read.map_err(|error| ArchiveError::of_reading(name::description_path(line), error))?;
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// The fulls of a timeline, oldest first. Errors: `Bucket`.
    pub fn fulls(&self, line: LineId) -> Result<Vec<StoredObject>, ArchiveError> {
        self.fulls_of(line, &mut 0)
    }

    /// Raises `written_ms` to the time of the last upload.
    fn fulls_of(&self, line: LineId, written_ms: &mut u64) -> Result<Vec<StoredObject>, ArchiveError> {
        let mut fulls = Vec::new();
        self.list_folder(&name::fulls_folder(line), None, LISTED_MAX, &mut |listed| {
            if let Some(name) = ObjectName::parse(listed.path) {
                fulls.push(StoredObject { name, bytes: listed.bytes });
                *written_ms = listed.written_ms.max(*written_ms);
            }
            Ok(ControlFlow::Continue(()))
        })?;

        fulls.sort_unstable();
        Ok(fulls)
    }

    /// Visits the pieces of a part, each with the time of its upload.
    pub(crate) fn each_piece(
        &self,
        line: LineId,
        part: LinePart,
        listed_max: usize,
        visit: &mut dyn FnMut(StoredObject, u64) -> Result<ControlFlow<()>, ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let after = part.first.map(|first| name::before_pieces_to(line, first.name.end.revision));
        self.list_folder(&name::pieces_folder(line), after, listed_max, &mut |listed| {
            let Some(name) = ObjectName::parse(listed.path) else { return Ok(ControlFlow::Continue(())) };
            let piece = StoredObject { name, bytes: listed.bytes };
            if part.contains(&piece) {
                return visit(piece, listed.written_ms);
            }

            let is_beyond = part.last.is_some_and(|last| name.end.revision > last.name.end.revision);
            Ok(if is_beyond && self.lists_in_order { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })
    }
}
