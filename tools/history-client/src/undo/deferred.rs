//! Keeps a large plan small: beyond one window of plain keys it has only revisions, and reads the values when it needs them.
//!
//! Only plain keys can wait so. An undo writes their old values as they are, and no rule relates them to other keys.

use std::collections::VecDeque;

use bytes::Bytes;
use objects::escaped_line;
use rpc_wire::pb::mvccpb::KeyValue;
use tonic::Status;

use super::key_action::{KeyAction, UndoPlan, UndoStage};
use crate::client::{detached, if_permitted};
use crate::{ApiClient, ClientError, UndoKind, UndoScope, one_key, pb};

/// The plain keys whose values are in memory at the same time, and the bytes of those values.
const WINDOW_KEYS: usize = 1000;
const WINDOW_BYTES: usize = 8 << 20;

/// The action of a plain key without its values.
#[derive(Debug)]
pub(super) struct DeferredKey {
    pub(super) key: Bytes,
    /// The revision at which the key had the wanted value. `None` deletes the key.
    pub(super) as_of: Option<i64>,
    pub(super) guard: i64,
    bytes: usize,
}

/// The end of a plan, in key order.
#[derive(Debug, Default)]
pub(super) struct DeferredKeys {
    pub(super) waiting: VecDeque<DeferredKey>,
    /// The keys of the windows that are written and dropped.
    pub(super) written: Vec<Bytes>,
    /// The plain keys of the plan so far, and the bytes of their values.
    seen: (usize, usize),
    /// The revision that the plan starts from.
    now: i64,
    /// The wanted values are those of one moment, and not those before each key's own change.
    is_of_moment: bool,
}

impl DeferredKeys {
    /// Takes the action of a plain key, unless it fits into the first window.
    pub(super) fn unless_in_window(&mut self, scope: &UndoScope, action: KeyAction) -> Option<KeyAction> {
        let bytes = action.value.iter().chain(&action.replaced).map(Bytes::len).sum();
        self.seen = (self.seen.0 + 1, self.seen.1 + bytes);
        if self.seen.0 == 1 || (self.seen.0 <= WINDOW_KEYS && self.seen.1 <= WINDOW_BYTES) {
            return Some(action);
        }

        self.now = scope.now;
        self.is_of_moment = scope.kind == UndoKind::Moment;
        let as_of = action.value.map(|_| action.as_of);
        self.waiting.push_back(DeferredKey { key: action.key, as_of, guard: action.guard, bytes });
        None
    }
}

impl UndoPlan {
    /// The actions of the first keys that fit into a window; none without keys.
    pub(super) async fn read_window(
        &self,
        client: &ApiClient,
        keys: &[&DeferredKey],
    ) -> Result<Vec<KeyAction>, ClientError> {
        let mut window = Vec::new();
        let mut bytes = 0;
        for key in keys.iter().copied().take(WINDOW_KEYS) {
            window.push(key);
            bytes += key.bytes;
            if bytes > WINDOW_BYTES {
                break;
            }
        }

        let action = |key: &&DeferredKey| KeyAction {
            key: key.key.clone(),
            guard: key.guard,
            stage: UndoStage::Deferred,
            ..KeyAction::default()
        };
        let mut actions: Vec<KeyAction> = window.iter().map(action).collect();
        // A user may lack the right to the keys between those of the window.
        if if_permitted(self.read_values(client, &window, &mut actions).await)?.is_none() {
            for (key, action) in window.chunks(1).zip(actions.chunks_mut(1)) {
                self.read_values(client, key, action).await?;
            }
        }

        match window.iter().zip(&actions).find(|(key, action)| key.as_of.is_some() && action.value.is_none()) {
            Some((lost, _)) => Err(format!("the old value of {} is no longer kept", escaped_line(&lost.key)).into()),
            None => Ok(actions),
        }
    }

    /// Fills the actions with one call, of the kind that had found their values.
    async fn read_values(
        &self,
        client: &ApiClient,
        window: &[&DeferredKey],
        actions: &mut [KeyAction],
    ) -> Result<(), Status> {
        let Some((first, last)) = window.first().zip(window.last()) else { return Ok(()) };
        let keys = pb::Keys { range_end: [last.key.as_ref(), &[0]].concat().into(), ..one_key(first.key.clone()) };
        let DeferredKeys { now, is_of_moment, .. } = self.deferred;
        let mut changes = if is_of_moment {
            client.differences_past_corruption(&keys, self.to, now).await?
        } else {
            let from = window.iter().map(|key| key.as_of.map_or(key.guard, |as_of| as_of + 1)).min().unwrap_or(now);
            let keys = Some(keys);
            client
                .versions(pb::VersionsRequest { keys, from, upto: now, marks_corrupt: true, ..Default::default() })
                .await?
        };

        let value_of = |version: KeyValue| detached(&version.value);
        while let Some(change) = changes.next().await? {
            let Ok(nth) = window.binary_search_by(|key| key.key.cmp(&change.key)) else { continue };
            let Some((key, action)) = window.get(nth).zip(actions.get_mut(nth)) else { continue };
            let before_change = if is_of_moment { self.to } else { change.moment.unwrap_or_default().revision - 1 };
            if key.as_of == Some(before_change) && !change.before_is_corrupt {
                action.value = change.before.map(value_of);
            }
            if let Some(living) = change.after.filter(|version| version.mod_revision == key.guard) {
                action.replaced = Some(value_of(living));
            }
        }
        Ok(())
    }

    /// Once all actions are written, replaces the last window by the next. False if there is none.
    pub(super) async fn advance_window(&mut self, client: &ApiClient) -> Result<bool, ClientError> {
        assert_eq!(self.written, self.actions.len());
        let keys = Vec::from_iter(self.deferred.waiting.iter().take(WINDOW_KEYS));
        let next = self.read_window(client, &keys).await?;
        self.deferred.waiting.drain(..next.len());

        let kept = self.actions.partition_point(|action| action.stage < UndoStage::Deferred);
        self.deferred.written.extend(self.actions.drain(kept..).map(|action| action.key));
        self.written = kept;
        self.actions.extend(next);
        Ok(self.written < self.actions.len())
    }

    /// The number of keys that the plan writes or has written.
    pub fn key_count(&self) -> usize {
        self.actions.len() + self.deferred.waiting.len() + self.deferred.written.len()
    }

    pub fn written_count(&self) -> usize {
        self.written + self.deferred.written.len()
    }

    pub fn written_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.actions.iter().take(self.written).map(|action| &action.key).chain(&self.deferred.written)
    }
}
