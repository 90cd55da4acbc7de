//! Writes a plan in ordinary transactions, which compare each key's `mod_revision` with the one that the plan has read.

use std::time::Duration;

use bytes::Bytes;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb as etcd;
use rpc_wire::status;

use super::families::FamilyRank;
use super::key_action::{KeyAction, UndoPlan, UndoStage};
use super::values::ValueUse;
use crate::{ApiClient, ClientError};

/// The most keys and bytes in one transaction. The undo uses fewer keys if the server refuses a transaction for its
/// size. A value above `TXN_BYTES` gets a transaction of its own.
const TXN_KEYS: usize = 100;
const TXN_BYTES: usize = 1 << 20;
/// The encoded size of one compare and one put in a transaction, not counting the key and the value.
const ACTION_BYTES: usize = 48;
/// The most attempts at one transaction. Its compares can fail repeatedly while controllers update its objects' status.
const ATTEMPTS_MAX: usize = 20;

/// The pause that lets apiservers see a restored CustomResourceDefinition, or that a namespace is no longer
/// terminating. It is a fixed time, because the store cannot tell when they have.
///
/// Until then, apiservers deny that the definition's objects exist, so the garbage collector deletes their dependents.
/// They also refuse to create objects in the namespace, and controllers do not retry those creations. The same pause
/// precedes the delayed ReplicaSets and ControllerRevisions of `late_rollouts.rs`.
pub(super) const HEAD_START: Duration = Duration::from_secs(2);

impl UndoPlan {
    /// Writes the actions in order, in transactions that compare each key's `mod_revision`. If a compare fails, it
    /// rebases the actions and retries. It stops with an error if an RPC fails, an action cannot be rebased, or the
    /// retries run out; earlier transactions stay written. A value that is too large is also an error. Returns the
    /// revision of the last write, or 0 if nothing was written.
    pub async fn write(&mut self, client: &ApiClient) -> Result<i64, ClientError> {
        self.write_with_progress(client, |_| {}).await
    }

    /// Like `write`, and calls `progress` with the number of keys written so far. A caller that cancels this future
    /// must call `add_owners`, because written objects may still lack their owner references.
    pub async fn write_with_progress(
        &mut self,
        client: &ApiClient,
        progress: impl FnMut(usize),
    ) -> Result<i64, ClientError> {
        // Add the delayed owner references even if `write_actions` returns an error, since it may have written some
        // objects.
        let actions = self.write_actions(client, progress).await;
        let owners = self.add_owners(client).await;
        Ok(actions?.max(owners?))
    }

    async fn write_actions(&mut self, client: &ApiClient, mut progress: impl FnMut(usize)) -> Result<i64, ClientError> {
        let mut revision = 0;
        let mut keys_max = TXN_KEYS;
        let mut attempts = 0;
        let mut paused_at = None;
        while self.written < self.actions.len() {
            // Recompute the pauses, because dropping an action shifts their indexes. `paused_at` keeps a retry from
            // pausing again: during a second pause, the keys that were just reread could change once more.
            let pauses = self.pauses();
            if pauses.contains(&self.written) && paused_at != Some(self.written) {
                tokio::time::sleep(HEAD_START).await;
                paused_at = Some(self.written);
            }

            let end = pauses.iter().copied().find(|at| *at > self.written).unwrap_or(self.actions.len());
            let actions = first_txn(self.actions.get(self.written..end).unwrap_or_default(), keys_max);
            let actions = self.loaded(client, &Vec::from_iter(actions), ValueUse::Write).await?;
            self.check_addresses_again(client, &actions).await?;
            let mut txn = etcd::TxnRequest::default();
            let count = actions.len();
            actions.iter().for_each(|action| action.add_to(&mut txn));

            self.in_doubt = count;
            let answer = client.undo(txn, self.to).await;
            if !answer.as_ref().is_err_and(status::leaves_outcome_open) {
                self.in_doubt = 0;
            }

            let reply = match answer {
                Err(refusal)
                    if count > 1 && (status::is_request_too_large(&refusal) || status::has_too_many_ops(&refusal)) =>
                {
                    keys_max = count / 2;
                    continue;
                }
                Err(refusal) if status::is_request_too_large(&refusal) => {
                    if self.skip_too_large() {
                        continue;
                    }
                    break;
                }
                reply => reply?,
            };
            if !reply.succeeded {
                // Keep the loaded values in the plan. They are about to be rebased, and a rebased value cannot be
                // reread from any revision.
                self.actions.splice(self.written..self.written + count, actions);
                if self.skip_made_again(client, count).await? {
                    continue;
                }
                attempts += 1;
                let changed = match self.rebase(client, count).await? {
                    None if attempts < ATTEMPTS_MAX => continue,
                    changed => changed.unwrap_or_else(|| "a key".to_owned()),
                };
                return Err(format!("{changed} has changed since the plan was made").into());
            }

            revision = reply.header.unwrap_or_default().revision;
            attempts = 0;
            self.actions.iter_mut().skip(self.written).take(count).for_each(|action| action.written_at = revision);
            self.written += count;
            progress(self.written_count());
        }
        if self.too_large.is_empty() {
            return Ok(revision);
        }
        Err(format!(
            "too large for a guarded write: {}; raise the server's --max-request-bytes",
            escaped_line(self.too_large.join(&b", "[..]))
        )
        .into())
    }

    /// Returns the indexes of the actions before which the undo pauses for `HEAD_START`, in ascending order.
    fn pauses(&self) -> Vec<usize> {
        let definitions = self.actions.partition_point(|action| action.stage == UndoStage::Definition);
        let containers = self.actions.partition_point(|action| action.stage < UndoStage::Content);
        let mut namespaces = self.actions.iter().take(containers).skip(definitions);
        let contents = self.actions.partition_point(|action| action.stage < UndoStage::Rollout);

        let pauses = [
            (definitions, definitions > 0),
            (containers, namespaces.any(|action| action.stops_deletion)),
            (contents, self.actions.get(contents).is_some_and(|action| action.stage == UndoStage::Rollout)),
        ];
        pauses.into_iter().filter(|(_, is_needed)| *is_needed).map(|(at, _)| at).collect()
    }

    /// Adds the next action's key to `too_large`. Returns true if it dropped that action, so that the undo can go on.
    /// Returns false and keeps the action if later ones may depend on it; the undo must then stop.
    fn skip_too_large(&mut self) -> bool {
        let Some([action, later @ ..]) = self.actions.get(self.written..) else { return false };
        self.too_large.push(action.key.clone());
        let is_owner = later.iter().flat_map(|later| later.facts.owner_uids()).any(|owner| owner == action.uid);
        let is_needed = is_owner || action.stage != UndoStage::Content || action.branch.rank.has_data();
        if !is_needed {
            self.actions.remove(self.written);
        }
        !is_needed
    }
}

/// Returns the leading actions that go into the next transaction: at least one, and otherwise within `keys_max` and
/// `TXN_BYTES`. Actions that belong together, such as an owner and its dependents, are split only if that group alone
/// exceeds a limit.
fn first_txn(actions: &[KeyAction], keys_max: usize) -> &[KeyAction] {
    let mut bytes = 0;
    let fits = |action: &&KeyAction| {
        bytes += action.bytes();
        bytes <= TXN_BYTES
    };
    let fitting = actions.iter().take(keys_max).take_while(fits).count().max(1);
    // An unreadable Secret, claim or volume may be owned by any workload that follows it in the plan. So if not all
    // actions fit, end the transaction before such objects, to let them share the next one with those workloads.
    let opaque_data = actions.iter().take(fitting).position(|action| action.family.rank == FamilyRank::OpaqueData);
    let fitting = opaque_data.filter(|first| *first > 0 && fitting < actions.len()).unwrap_or(fitting);
    let parts_nothing = |end: &usize| match actions.get(end - 1..=*end) {
        Some([last, next]) if last.stage == next.stage => {
            !matches!(last.stage, UndoStage::Namespace(_)) && last.family != next.family
        }
        _ => true,
    };
    let parts_no_branch =
        |end: &usize| !matches!(actions.get(end - 1..=*end), Some([last, next]) if last.branch == next.branch);
    let end = (1..=fitting).rfind(parts_nothing).or_else(|| (1..=fitting).rfind(parts_no_branch));
    actions.get(..end.unwrap_or(fitting)).unwrap_or_default()
}

impl KeyAction {
    fn bytes(&self) -> usize {
        // For values that are not in memory, count both the written and the replaced value, because both are loaded.
        let value_bytes = if self.values.is_some() { self.value().map_or(0, Bytes::len) } else { self.value_bytes };
        ACTION_BYTES + 2 * self.key.len() + value_bytes
    }

    fn add_to(&self, txn: &mut etcd::TxnRequest) {
        let ownerless = self.late_owners.as_ref().map(|late| &late.ownerless);
        add_write(txn, self.key.clone(), self.guard, ownerless.or(self.value()).cloned());
    }
}

/// Builds a transaction that puts `value` only if `key` still has the `mod_revision` `guard`.
pub(super) fn guarded_put(key: Bytes, guard: i64, value: Bytes) -> etcd::TxnRequest {
    let mut txn = etcd::TxnRequest::default();
    add_write(&mut txn, key, guard, Some(value));
    txn
}

/// Adds a write of `key` to `txn`, and a compare of its `mod_revision` with `guard`. The write is a put of `value`, or
/// a deletion if `value` is `None`.
fn add_write(txn: &mut etcd::TxnRequest, key: Bytes, guard: i64, value: Option<Bytes>) {
    use etcd::compare::{CompareTarget, TargetUnion};
    use etcd::request_op::Request::{RequestDeleteRange, RequestPut};
    let target_union = Some(TargetUnion::ModRevision(guard));
    txn.compare.push(etcd::Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        target_union,
        ..Default::default()
    });

    let request = match value {
        // A living key keeps the lease that it has now.
        Some(value) => RequestPut(etcd::PutRequest { key, value, ignore_lease: guard != 0, ..Default::default() }),
        None => RequestDeleteRange(etcd::DeleteRangeRequest { key, ..Default::default() }),
    };
    txn.success.push(etcd::RequestOp { request: Some(request) });
}
