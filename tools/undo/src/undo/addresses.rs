//! Leaves a Service or Node out of an undo if another object now uses its cluster IP, node port or pod range.
//!
//! Kubernetes allocates these addresses when it creates an object, and an undo bypasses that allocation.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use serde_json::Value;
use tonic::Status;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use crate::client::{detached, if_permitted};
use crate::history::selection::with_prefix;
use crate::{ApiClient, ClientError, UndoPlan, UndoScope};

const SERVICES: &str = "services/specs";
const NODES: &str = "minions";

/// An address that only one object of a cluster may have. A node port is allocated for all protocols at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UniqueAddress {
    ClusterIp(String),
    NodePort(i64),
    PodRange(String),
}

impl fmt::Display for UniqueAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UniqueAddress::ClusterIp(ip) => write!(f, "cluster IP {}", escaped_line(ip)),
            UniqueAddress::NodePort(port) => write!(f, "node port {port}"),
            UniqueAddress::PodRange(range) => write!(f, "pod range {}", escaped_line(range)),
        }
    }
}

/// The unique addresses of a stored Service or Node. Objects of other types have none.
pub(super) fn addresses_in(folder: &str, stored: &[u8]) -> Vec<UniqueAddress> {
    if [SERVICES, NODES].contains(&folder) { addresses(stored) } else { Vec::new() }
}

/// The unique addresses in a stored object; empty if the value cannot be read.
fn addresses(stored: &[u8]) -> Vec<UniqueAddress> {
    let value = ReadableValue::of(stored);
    let Some(spec) = value.object().and_then(|object| object.get("spec")) else { return Vec::new() };
    let list = |name: &str| spec.get(name).and_then(Value::as_array).into_iter().flatten();

    let ips = list("clusterIPs").chain(spec.get("clusterIP")).filter_map(Value::as_str);
    let ips = ips.filter(|ip| !["", "None"].contains(ip)).map(|ip| UniqueAddress::ClusterIp(ip.to_owned()));
    let ports = list("ports").filter_map(|port| port.get("nodePort")).chain(spec.get("healthCheckNodePort"));
    let ranges = list("podCIDRs").filter_map(Value::as_str).map(|range| UniqueAddress::PodRange(range.to_owned()));
    ips.chain(ranges)
        .chain(ports.filter_map(Value::as_i64).filter(|port| *port > 0).map(UniqueAddress::NodePort))
        .collect()
}

/// A Service or Node that the plan writes.
struct PlannedAddressUser {
    key: Bytes,
    /// The addresses that the object has now (`present`), and those that it has after the action (`planned`).
    present: Vec<UniqueAddress>,
    planned: Vec<UniqueAddress>,
}

/// The prefix of the Services or Nodes whose addresses the plan has checked, and the revision of that check.
#[derive(Debug)]
pub(super) struct CheckedAddressUsers {
    prefix: Bytes,
    revision: i64,
}

/// The existing Services or Nodes that already use an address which the undo would give to another object.
pub(super) struct AddressUsers {
    pub(super) folder: &'static str,
    /// Each wanted address that is in use, with the key of the object that has it; `None` if the user may not read all
    /// objects in `folder`.
    pub(super) living: Option<Vec<(UniqueAddress, Bytes)>>,
}

/// Reads which living Services and Nodes use the addresses that `actions` would newly assign. A type is not read if no
/// action gives one of its objects a new address.
pub(super) async fn read_users(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<Vec<AddressUsers>, Status> {
    let mut all = Vec::new();
    for folder in [SERVICES, NODES] {
        let services = planned_in(folder, scope, actions);
        let wanted: HashSet<&UniqueAddress> = services.iter().flat_map(PlannedAddressUser::gained).collect();
        if !wanted.is_empty() {
            all.push(AddressUsers { folder, living: if_permitted(users_of(&wanted, folder, client, scope).await)? });
        }
    }
    Ok(all)
}

/// Returns the Services or Nodes in `folder` that `actions` write, those restored from the latest revision first. If
/// two restored objects want the same address, this order gives it to the one that had it last.
fn planned_in(folder: &str, scope: &UndoScope, actions: &[KeyAction]) -> Vec<PlannedAddressUser> {
    let mut actions: Vec<&KeyAction> =
        actions.iter().filter(|action| scope.selection.registry.folder(&action.key) == folder).collect();
    actions.sort_by_key(|action| Reverse(action.as_of));
    actions.into_iter().map(PlannedAddressUser::of).collect()
}

/// Withholds each planned Service or Node whose address another object uses. With `force`, it keeps the action and adds
/// a warning.
pub(super) fn withhold_clashes(scope: &UndoScope, plan: &mut UndoPlan, users: &[AddressUsers]) {
    let registry = &scope.selection.registry;
    for (folder, what, kind) in [(SERVICES, "cluster IPs and node ports", "Services"), (NODES, "pod ranges", "Nodes")] {
        if plan.actions.iter().any(|action| action.facts.is_opaque && registry.folder(&action.key) == folder) {
            let advice = "look for duplicates with kubectl";
            plan.notes.push(format!("the {what} of {kind} that cannot be read are not checked: {advice}"));
        }
        match users.iter().find(|users| users.folder == folder).map(|users| &users.living) {
            Some(Some(living)) => withhold_in(folder, scope, plan, living),
            Some(None) => plan.notes.push(format!("{what} are not checked: that needs the right to read all {kind}")),
            None => {}
        }
    }
}

fn withhold_in(folder: &str, scope: &UndoScope, plan: &mut UndoPlan, living: &[(UniqueAddress, Bytes)]) {
    let registry = &scope.selection.registry;
    let services = planned_in(folder, scope, &plan.actions);
    let planned = plan.keys();
    let clashes = clashes(&services, &living.iter().filter(|(_, key)| !planned.contains(key)).cloned().collect());
    if scope.force {
        for (key, (address, user)) in clashes {
            plan.warnings.push((key, format!("it shares its {address} with {}", escaped_line(user))));
        }
        return;
    }

    plan.leave_out(|action| {
        let (address, user) = clashes.get(&action.key)?;
        let name = registry.parse(user).map(|user| [user.namespace.unwrap_or_default(), user.name].join("/"));
        let name = escaped_line(name.unwrap_or_default().trim_start_matches('/'));
        Some(LeftOutReason::AddressTaken(address.clone(), name))
    });
    plan.checked_address_users.push(CheckedAddressUsers { prefix: registry.key(folder, ""), revision: scope.now });
}

impl UndoPlan {
    /// Fails if a Service or Node that was written after the plan was made uses an address that one of the `next`
    /// actions would newly assign.
    pub(super) async fn check_addresses_again(
        &self,
        client: &ApiClient,
        next: &[KeyAction],
    ) -> Result<(), ClientError> {
        for checked in &self.checked_address_users {
            self.check_address_users_again(client, checked, next).await?;
        }
        Ok(())
    }

    async fn check_address_users_again(
        &self,
        client: &ApiClient,
        checked: &CheckedAddressUsers,
        next: &[KeyAction],
    ) -> Result<(), ClientError> {
        let mut wanted = HashMap::new();
        for action in next.iter().filter(|action| action.key.starts_with(&checked.prefix)) {
            let service = PlannedAddressUser::of(action);
            wanted.extend(service.gained().map(|address| (address.clone(), action.key.clone())));
        }
        if wanted.is_empty() {
            return Ok(());
        }

        let mut newer = BTreeSet::new();
        let mut living = client.living(with_prefix(checked.prefix.clone()), 0).await?;
        while let Some(change) = living.next().await? {
            if change.after.as_ref().is_some_and(|version| version.mod_revision > checked.revision) {
                newer.insert(detached(&change.key));
            }
        }
        // Skip the objects that the plan itself writes. If another client has changed one, the `mod_revision` compare
        // of its transaction detects that.
        for action in &self.actions {
            newer.remove(&action.key);
        }

        for address_user in newer {
            let value = client.get(address_user.clone(), 0).await?.unwrap_or_default().value;
            for address in addresses(&value) {
                if let Some(key) = wanted.get(&address) {
                    let [key, address_user] = [escaped_line(key), escaped_line(&address_user)];
                    return Err(
                        format!("{address_user} has taken the {address} of {key} since the plan was made").into()
                    );
                }
            }
        }
        Ok(())
    }
}

impl PlannedAddressUser {
    fn of(action: &KeyAction) -> PlannedAddressUser {
        PlannedAddressUser {
            key: action.key.clone(),
            present: action.present.iter().flat_map(|it| it.addresses.clone()).collect(),
            planned: action.planned.iter().flat_map(|it| it.addresses.clone()).collect(),
        }
    }

    fn gained(&self) -> impl Iterator<Item = &UniqueAddress> {
        self.planned.iter().filter(|address| !self.present.contains(address))
    }
}

async fn users_of(
    wanted: &HashSet<&UniqueAddress>,
    folder: &str,
    client: &ApiClient,
    scope: &UndoScope,
) -> Result<Vec<(UniqueAddress, Bytes)>, Status> {
    let mut address_users = Vec::new();
    let mut living = client.range(with_prefix(scope.selection.registry.key(folder, "")), scope.now).await?;
    while let Some(change) = living.next().await? {
        for address in addresses(&change.after.unwrap_or_default().value) {
            if wanted.contains(&address) {
                address_users.push((address, detached(&change.key)));
            }
        }
    }
    Ok(address_users)
}

/// Finds the `services` (or Nodes) that cannot be written because an address is taken. Returns the key of each, with
/// that address and the key of the object that uses it. `others` has the addresses of objects outside the plan.
///
/// A withheld object keeps the addresses that the plan would have freed, so the search repeats until it finds no new
/// clash.
fn clashes(
    services: &[PlannedAddressUser],
    others: &HashMap<UniqueAddress, Bytes>,
) -> BTreeMap<Bytes, (UniqueAddress, Bytes)> {
    let mut clashes = BTreeMap::new();
    loop {
        let mut address_users = others.clone();
        for service in services {
            let stays =
                |address: &&UniqueAddress| clashes.contains_key(&service.key) || service.planned.contains(address);
            address_users
                .extend(service.present.iter().filter(stays).map(|address| (address.clone(), service.key.clone())));
        }

        let known = clashes.len();
        for service in services {
            if clashes.contains_key(&service.key) {
                continue;
            }
            match service.gained().find_map(|address| Some((address.clone(), address_users.get(address)?.clone()))) {
                Some(clash) => drop(clashes.insert(service.key.clone(), clash)),
                None => address_users.extend(service.gained().map(|address| (address.clone(), service.key.clone()))),
            }
        }
        if clashes.len() == known {
            return clashes;
        }
    }
}
