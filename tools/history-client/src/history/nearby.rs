//! Reads the changes outside a namespace that may belong with those in it.
//!
//! Those are the objects of its Helm releases, cluster-wide objects, and a sample of each other namespace. Only a run of
//! Helm needs all values: its objects name their release.

use std::collections::HashSet;

use tonic::Status;

use super::batches::PAUSE_MS;
use super::facts::is_made_again;
use crate::client::ChangeReader;
use crate::{ApiClient, BatchEntry, KeySelection, one_key, pb};

/// How far from the namespace's own changes the others are looked for.
const MARGIN_REVISIONS: i64 = 1000;
/// The other namespaces that are sampled in one span of revisions.
const NAMESPACES_MAX: usize = 5;

pub struct NearbyChanges<'a> {
    client: &'a ApiClient,
    selection: &'a KeySelection,
    /// Those of the namespace's own changes, in order.
    times_ms: Vec<u64>,
    requests: std::vec::IntoIter<pb::VersionsRequest>,
    /// The open request, and whether it lacks the values.
    reader: Option<(ChangeReader, bool)>,
    sampled: HashSet<String>,
}

impl<'a> NearbyChanges<'a> {
    /// For some changes of the selection, in order. Both revisions are included. Other selections have no such changes.
    pub fn new(
        client: &'a ApiClient,
        selection: &'a KeySelection,
        entries: &[BatchEntry],
        from: i64,
        upto: i64,
    ) -> NearbyChanges<'a> {
        let mut requests = Vec::<pb::VersionsRequest>::new();
        let mut times_ms = Vec::new();
        let widened = selection.widened();
        for entry in entries.iter().filter(|entry| entry.may_be_manual() || entry.helm.is_some()) {
            let Some(widened) = &widened else { break };
            let mut request = pb::VersionsRequest {
                keys: Some(widened.keys.clone()),
                from: from.max(entry.moment.revision - MARGIN_REVISIONS),
                upto: upto.min(entry.moment.revision + MARGIN_REVISIONS),
                keys_only: !entry.helm.as_ref().is_some_and(|part| part.is_record()),
                in_order: true,
                marks_corrupt: true,
                ..Default::default()
            };
            if let Some(earlier) = requests.pop_if(|earlier| earlier.upto >= request.from) {
                request.from = earlier.from;
                request.keys_only &= earlier.keys_only;
            }
            if request.from <= request.upto {
                requests.push(request);
            }
            times_ms.push(entry.moment.time_ms);
        }

        let requests = requests.into_iter();
        NearbyChanges { client, selection, times_ms, requests, reader: None, sampled: HashSet::new() }
    }

    /// The next change, with its values.
    pub async fn next(&mut self) -> Result<Option<pb::Change>, Status> {
        loop {
            let Some((reader, keys_only)) = &mut self.reader else {
                let Some(request) = self.requests.next() else { return Ok(None) };
                let keys_only = request.keys_only;
                self.reader = Some((self.client.versions(request).await?, keys_only));
                self.sampled.clear();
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
            if self.is_wanted(&change) {
                let revision = change.moment.unwrap_or_default().revision;
                let keys = Some(one_key(change.key));
                let request = pb::VersionsRequest {
                    keys,
                    from: revision,
                    upto: revision,
                    marks_corrupt: true,
                    ..Default::default()
                };
                if let Some(change) = self.client.versions(request).await?.all().await?.pop() {
                    return Ok(Some(change));
                }
            }
        }
    }

    fn is_wanted(&mut self, change: &pb::Change) -> bool {
        let Some(object) = self.selection.registry.parse(&change.key) else { return false };
        let Some(namespace) = object.own_namespace() else { return true };

        let time_ms = change.moment.unwrap_or_default().time_ms;
        let nearest = self.times_ms.get(self.times_ms.partition_point(|own_ms| own_ms + PAUSE_MS < time_ms));
        nearest.is_some_and(|own_ms| *own_ms <= time_ms + PAUSE_MS)
            && !is_made_again(object.folder)
            && self.sampled.len() < NAMESPACES_MAX
            && self.sampled.insert(namespace.to_owned())
    }
}
