//! Reads the changes outside a namespace that the same kubectl or Helm commands may have made as the changes in it.
//!
//! Those are changes of cluster-wide objects, and of the objects of the namespace's Helm releases. Around a Helm run,
//! all values are read, because only an object's annotations name its release. Elsewhere only keys are read at first,
//! and then the values of the cluster-wide objects among them.

use tonic::Status;

use crate::client::{ChangeReader, detached};
use crate::{ApiClient, BatchEntry, KeySelection, one_key, pb};

/// The most revisions, and also the most changes, that are read before and after each group of the namespace's changes.
/// A change joins the group of the previous one if it is at most twice this many revisions later.
const MARGIN: u16 = 1000;

pub struct NearbyChanges<'a> {
    client: &'a ApiClient,
    selection: &'a KeySelection,
    requests: Vec<pb::VersionsRequest>,
    /// The response that is being read, and whether its request was `keys_only`.
    reader: Option<(ChangeReader, bool)>,
}

impl<'a> NearbyChanges<'a> {
    /// Plans the reads around `entries`, which are changes of `selection` in revision order. The reads stay within
    /// `from..=upto`. Nothing is read unless `selection` is a namespace.
    pub fn new(
        client: &'a ApiClient,
        selection: &'a KeySelection,
        entries: &[BatchEntry],
        from: i64,
        upto: i64,
    ) -> NearbyChanges<'a> {
        let mut nearby = NearbyChanges { client, selection, requests: Vec::new(), reader: None };
        let Some(widened) = selection.widened() else { return nearby };

        let margin = i64::from(MARGIN);
        let own = Vec::from_iter(entries.iter().filter(|entry| entry.may_be_manual() || entry.helm.is_some()));
        for run in own.chunk_by(|one, next| next.moment.revision - one.moment.revision <= 2 * margin) {
            let Some((first, last)) = run.first().zip(run.last()) else { continue };
            let [first, last] = [first, last].map(|entry| entry.moment.revision);
            let span = |first: i64, last: i64| pb::VersionsRequest {
                keys_only: !run.iter().any(|entry| entry.helm.as_ref().is_some_and(|part| part.status.is_some())),
                in_order: true,
                ..request(widened.keys.clone(), from.max(first), upto.min(last))
            };
            nearby.requests.extend([
                pb::VersionsRequest { limit: MARGIN.into(), newest_first: true, ..span(first - margin, first - 1) },
                span(first, last),
                pb::VersionsRequest { limit: MARGIN.into(), ..span(last + 1, last + margin) },
            ]);
        }
        nearby.requests.retain(|request| request.from.max(1) <= request.upto);
        nearby
    }

    /// Returns the next nearby change, with its values. The changes are not in revision order.
    pub async fn next(&mut self) -> Result<Option<pb::Change>, Status> {
        loop {
            let Some((reader, keys_only)) = &mut self.reader else {
                let Some(request) = self.requests.pop() else { return Ok(None) };
                let keys_only = request.keys_only;
                self.reader = Some((self.client.versions(request).await?, keys_only));
                continue;
            };
            let keys_only = *keys_only;
            let Some(change) = reader.next().await? else {
                self.reader = None;
                continue;
            };

            if self.selection.has(&change.key) || self.selection.is_ephemeral(&change.key) {
                continue;
            }
            if !keys_only {
                return Ok(Some(change));
            }
            if self.selection.registry.parse(&change.key).is_some_and(|object| object.own_namespace().is_none()) {
                let revision = change.moment.unwrap_or_default().revision;
                self.requests.push(request(one_key(detached(&change.key)), revision, revision));
            }
        }
    }
}

fn request(keys: pb::Keys, from: i64, upto: i64) -> pb::VersionsRequest {
    pb::VersionsRequest { keys: Some(keys), from, upto, marks_corrupt: true, ..Default::default() }
}
