//! Reads the objects that relate to a plan's keys, and then decides without further calls which writes could do harm.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::addresses::{self, AddressUsers};
use super::claims::{self, DoomedVolume, GoneClaim};
use super::data_owners::DataOwners;
use super::encryption::{self, ResourceKeys};
use super::late_rollouts::{self, PossibleOwners};
use super::left_out::LeftOutReason;
use super::references::ObjectUsers;
use super::{helm, opaque, owners};
use crate::history::helm_records::release_of;
use crate::{ApiClient, ClientError, UndoPlan, UndoScope};

/// What the safety rules need to know about objects related to a plan's keys, such as their owners and volumes. The
/// fields from `encryption` to `object_users` stay empty under `--force`, which skips their rules.
#[derive(Default)]
pub(super) struct Surroundings {
    pub(super) encryption: BTreeMap<String, ResourceKeys>,
    pub(super) data_owners: DataOwners,
    pub(super) helm_records: Vec<Bytes>,
    pub(super) opaque_namespaces: Vec<(Bytes, u64)>,
    pub(super) gone_claims: Vec<GoneClaim>,
    pub(super) object_users: ObjectUsers,
    pub(super) doomed_volumes: Vec<DoomedVolume>,
    pub(super) address_users: Vec<AddressUsers>,
    pub(super) restored: HashSet<Bytes>,
    pub(super) gone_containers: HashSet<Bytes>,
    /// The uids of those owners of the planned objects that exist and are not terminating. If the user may not list
    /// the objects, all owners count as living.
    pub(super) living_owners: HashSet<String>,
    pub(super) rollout_owners: PossibleOwners,
}

impl Surroundings {
    /// Reads the facts about the objects related to the keys of `plan`. The actions must already have the versions that
    /// they will write.
    pub(super) async fn read(client: &ApiClient, scope: &UndoScope, plan: &UndoPlan) -> Result<Self, ClientError> {
        let actions = plan.actions.as_slice();
        let checked = if scope.force { &[] } else { actions };
        let links = owners::links_of(actions);
        Ok(Surroundings {
            encryption: encryption::read_keys(client, scope, checked).await?,
            data_owners: DataOwners::read(client, scope, checked).await?,
            helm_records: helm::recent_records(client, scope, checked).await?,
            opaque_namespaces: opaque::rewritten_namespaces(client, scope, checked).await?,
            gone_claims: claims::read_gone(client, scope, checked).await?,
            object_users: ObjectUsers::read(client, scope, checked).await?,
            doomed_volumes: claims::read_doomed(client, scope, actions).await?,
            address_users: addresses::read_users(client, scope, actions).await?,
            restored: opaque::restored(client, scope, plan).await?,
            gone_containers: owners::gone_containers(client, scope, actions).await?,
            living_owners: owners::living_owners(client, scope, &links).await?,
            rollout_owners: PossibleOwners::read(client, scope, actions).await?,
        })
    }
}

impl UndoPlan {
    /// Drops the actions that could do harm. Each step sees only the actions that the earlier steps have left.
    pub(super) fn withhold_harm(&mut self, scope: &UndoScope, found: Surroundings) {
        let registry = &scope.selection.registry;
        self.left_out.retain(|(key, _)| !found.restored.contains(key));
        self.notes.extend(found.encryption.iter().filter_map(|(folder, keys)| keys.note(folder)));
        self.leave_out(|action| encryption::objection(registry, action, &found.encryption));
        self.leave_out(|action| found.data_owners.objection(registry, action));
        for (key, written_ms) in found.opaque_namespaces {
            if opaque::may_be_terminating(scope, self, &key, written_ms) {
                self.left_out.push((key, LeftOutReason::MayBeTerminating));
            }
        }
        addresses::withhold_clashes(scope, self, &found.address_users);
        claims::withhold_reclaimed(scope, self, found.doomed_volumes);
        claims::withhold_workloads(self, &found.gone_claims);
        if !scope.force {
            let planned = self.keys();
            self.leave_out(|action| helm::objection(action, &found.helm_records, &planned));
            self.keep_what_may_be_needed(scope);
            found.object_users.withhold_deletions(registry, self);
        }

        // Look for orphans only now, because a step above may have dropped an owner from the plan.
        owners::leave_orphans_out(scope, self, &found.gone_containers, found.living_owners);
        late_rollouts::defer(scope, self, found.rollout_owners);
    }

    /// If an object's explicitly chosen change cannot be undone, leaves out every deletion of an object and every
    /// overwrite of a Helm release record. That object may need what was created with it, such as a ConfigMap, and
    /// Helm's records must still describe it.
    fn keep_what_may_be_needed(&mut self, scope: &UndoScope) {
        let registry = &scope.selection.registry;
        let withheld = self.left_out.iter().filter(|(_, why)| why.keeps_change()).map(|(key, _)| key);
        let mut staying = withheld.chain(self.lost.iter().map(|(key, _)| key));
        let is_chosen_object = |key: &&Bytes| scope.changes.is_explicit(key) && registry.parse(key).is_some();
        let Some(why) = staying.find(is_chosen_object).cloned().map(LeftOutReason::MayBeNeeded) else { return };

        self.leave_out(|action| {
            let is_record = action.guard != 0 && release_of(&action.key).is_some();
            (is_record || (action.deletes() && registry.parse(&action.key).is_some())).then(|| why.clone())
        });
    }
}
