//! Withholds a Service whose cluster IP or node port another Service uses, and a Node whose pod range is taken.
//!
//! Kubernetes allocates them for a new object, and an undo bypasses that.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use rpc_wire::status;
use serde_json::Value;
use tonic::Status;

use super::findings::detached;
use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use super::selection::with_prefix;
use super::{ApiClient, ClientError, UndoPlan, UndoScope};

const SERVICES: &str = "services/specs";
const NODES: &str = "minions";

/// What only one object of a cluster may have. A node port is allocated for all protocols at once.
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

/// Empty for a value that cannot be read.
fn addresses(stored: Option<&Bytes>) -> Vec<UniqueAddress> {
    let Some(value) = stored.map(|stored| ReadableValue::of(stored)) else { return Vec::new() };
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
    /// The addresses that it has now, and those after the action.
    present: Vec<UniqueAddress>,
    planned: Vec<UniqueAddress>,
}

/// The Services or Nodes with which a plan has compared its own.
#[derive(Debug)]
pub(super) struct CheckedAddressUsers {
    prefix: Bytes,
    revision: i64,
}

/// With `force` the plan only warns.
pub(super) async fn withhold_clashes(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    withhold_in(SERVICES, client, scope, plan).await?;
    withhold_in(NODES, client, scope, plan).await
}

async fn withhold_in(
    folder: &str,
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let (what, kind) =
        if folder == NODES { ("pod ranges", "Nodes") } else { ("cluster IPs and node ports", "Services") };
    let registry = &scope.selection.registry;
    let mut actions: Vec<&KeyAction> =
        plan.actions.iter().filter(|action| registry.folder(&action.key) == folder).collect();
    // Of two restored Services, the one that had the address last gets it.
    actions.sort_by_key(|action| Reverse(action.as_of));
    let services: Vec<PlannedAddressUser> = actions.iter().copied().map(PlannedAddressUser::of).collect();
    if actions.iter().any(|action| action.facts.is_opaque) {
        plan.notes.push(format!(
            "the {what} of {kind} that cannot be read are not checked: look for duplicates with kubectl"
        ));
    }
    if services.iter().all(|service| service.gained().next().is_none()) {
        return Ok(());
    }

    let address_users = match other_address_users(folder, client, scope, &services).await {
        Err(refusal) if status::denies_permission(&refusal) => {
            plan.notes.push(format!("{what} are not checked: that needs the right to read all {kind}"));
            return Ok(());
        }
        found => found?,
    };

    let reason = |(address, address_user): &(UniqueAddress, Bytes)| {
        let name =
            registry.parse(address_user).map(|service| [service.namespace.unwrap_or_default(), service.name].join("/"));
        LeftOutReason::AddressTaken(address.clone(), escaped_line(name.unwrap_or_default().trim_start_matches('/')))
    };
    let clashes = clashes(&services, &address_users);
    if !scope.force {
        plan.leave_out(|action| clashes.get(&action.key).map(reason));
        plan.checked_address_users.push(CheckedAddressUsers { prefix: registry.key(folder, ""), revision: scope.now });
        return Ok(());
    }

    for service in &services {
        if let Some((address, address_user)) = clashes.get(&service.key) {
            plan.warnings
                .push((service.key.clone(), format!("it shares its {address} with {}", escaped_line(address_user))));
        }
    }
    Ok(())
}

impl UndoPlan {
    /// Fails if a Service that was written since the plan uses an address that one of the `next` actions gains.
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
        // The plan's own Services have their guards.
        for action in &self.actions {
            newer.remove(&action.key);
        }

        for address_user in newer {
            let value = client.get(address_user.clone(), 0).await?.map(|version| version.value);
            for address in addresses(value.as_ref()) {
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
            present: addresses(action.replaced.as_ref()),
            planned: addresses(action.value.as_ref()),
        }
    }

    fn gained(&self) -> impl Iterator<Item = &UniqueAddress> {
        self.planned.iter().filter(|address| !self.present.contains(address))
    }
}

/// The living Services outside the plan that use one of its addresses.
async fn other_address_users(
    folder: &str,
    client: &ApiClient,
    scope: &UndoScope,
    services: &[PlannedAddressUser],
) -> Result<HashMap<UniqueAddress, Bytes>, Status> {
    let planned: HashSet<&Bytes> = services.iter().map(|service| &service.key).collect();
    let wanted: HashSet<&UniqueAddress> = services.iter().flat_map(PlannedAddressUser::gained).collect();

    let mut address_users = HashMap::new();
    let mut living = client.range(with_prefix(scope.selection.registry.key(folder, "")), scope.now).await?;
    while let Some(change) = living.next().await? {
        for address in addresses(change.after.as_ref().map(|version| &version.value)) {
            if wanted.contains(&address) && !planned.contains(&change.key) {
                address_users.insert(address, detached(&change.key));
            }
        }
    }
    Ok(address_users)
}

/// The Services that cannot be written, each with an address and the key of the Service that uses it. A withheld
/// Service keeps the addresses that the plan would have freed, so the search repeats until it finds no further one.
fn clashes(
    services: &[PlannedAddressUser],
    others: &HashMap<UniqueAddress, Bytes>,
) -> HashMap<Bytes, (UniqueAddress, Bytes)> {
    let mut clashes = HashMap::new();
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
