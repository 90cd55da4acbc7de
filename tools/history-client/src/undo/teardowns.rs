//! Knows during which revisions Kubernetes was tearing a namespace or a definition down.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use objects::keys::{DEFINITIONS, NAMESPACES};
use rpc_wire::pb::mvccpb::KeyValue;

use crate::client::{detached, if_permitted};
use crate::history::facts::ObjectFacts;
use crate::history::selection::with_prefix;
use crate::{ApiClient, ClientError, KeySelection, UndoScope, pb};

/// The end of a teardown that is under way.
const OPEN: i64 = i64::MAX;

/// The revisions from the mark of a deletion to the deletion, by the key of the namespace or definition.
#[derive(Debug, Default)]
pub(super) struct Teardowns(HashMap<Bytes, Vec<RangeInclusive<i64>>>);

impl Teardowns {
    /// Those since the moment of an undo. A user who may not read namespaces or definitions sees none of them.
    pub(super) async fn find(client: &ApiClient, scope: &UndoScope) -> Result<Teardowns, ClientError> {
        let mut teardowns = Teardowns::default();
        for folder in [NAMESPACES, DEFINITIONS] {
            let request = pb::VersionsRequest {
                keys: Some(with_prefix(scope.selection.registry.key(folder, ""))),
                from: scope.to + 1,
                upto: scope.now,
                marks_corrupt: true,
                ..Default::default()
            };
            let Some(mut versions) = if_permitted(client.versions(request).await)? else { continue };
            while let Some(change) = versions.next().await? {
                teardowns.add(&change, scope.to);
            }
        }
        Ok(teardowns)
    }

    fn add(&mut self, change: &pb::Change, since: i64) {
        let is_terminating =
            |side: &Option<KeyValue>| side.as_ref().is_some_and(|kv| ObjectFacts::of(&kv.value).is_terminating);
        let revision = change.moment.unwrap_or_default().revision;
        let end = if is_terminating(&change.after) { OPEN } else { revision };

        let last = self.0.get_mut(&change.key).and_then(|spans| spans.last_mut());
        if let Some(span) = last.filter(|span| *span.end() == OPEN) {
            *span = *span.start()..=end;
        } else if is_terminating(&change.before) {
            self.0.entry(detached(&change.key)).or_default().push(since..=end);
        } else if end == OPEN || change.after.is_none() {
            self.0.entry(detached(&change.key)).or_default().push(revision..=end);
        }
    }

    /// True if the namespace or the definition of a key was being deleted at a revision.
    pub(super) fn took(&self, selection: &KeySelection, key: &[u8], revision: i64) -> bool {
        let containers = selection.containers_of(key);
        containers.iter().filter_map(|key| self.0.get(key)).flatten().any(|span| span.contains(&revision))
    }
}
