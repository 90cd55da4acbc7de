//! Withholds a Service whose cluster IP or node port another Service holds.
//!
//! An apiserver allocates both when it admits a Service, and an undo bypasses that.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt;

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use rpc_wire::status;
use serde_json::Value;
use tonic::Status;

use super::findings::detached;
use super::left_out::LeftOutReason;
use super::selection::with_prefix;
use super::steps::UndoStep;
use super::{ApiClient, PastError, UndoPlan, UndoScope};

const SERVICES: &str = "services/specs";

/// What only one Service of a cluster may have. A node port is allocated for all protocols at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ServiceAddress {
    ClusterIp(String),
    NodePort(i64),
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceAddress::ClusterIp(ip) => write!(f, "cluster IP {}", escaped_line(ip)),
            ServiceAddress::NodePort(port) => write!(f, "node port {port}"),
        }
    }
}

/// Empty for a value that cannot be read.
fn addresses(stored: Option<&Bytes>) -> Vec<ServiceAddress> {
    let Some(value) = stored.map(|stored| ReadableValue::of(stored)) else { return Vec::new() };
    let Some(spec) = value.object().and_then(|object| object.get("spec")) else { return Vec::new() };
    let list = |name: &str| spec.get(name).and_then(Value::as_array).into_iter().flatten();

    let ips = list("clusterIPs").chain(spec.get("clusterIP")).filter_map(Value::as_str);
    let ips = ips.filter(|ip| !["", "None"].contains(ip)).map(|ip| ServiceAddress::ClusterIp(ip.to_owned()));
    let ports = list("ports").filter_map(|port| port.get("nodePort")).chain(spec.get("healthCheckNodePort"));
    ips.chain(ports.filter_map(Value::as_i64).filter(|port| *port > 0).map(ServiceAddress::NodePort)).collect()
}

/// A Service that the plan writes.
struct PlannedService {
    key: Bytes,
    /// The addresses that it has now, and those after the step.
    present: Vec<ServiceAddress>,
    planned: Vec<ServiceAddress>,
}

/// The Services with which a plan has compared its own.
#[derive(Debug)]
pub(super) struct CheckedServices {
    prefix: Bytes,
    revision: i64,
}

/// With `force` the plan only warns.
pub(super) async fn withhold_clashes(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), PastError> {
    let registry = &scope.selection.registry;
    let mut steps: Vec<&UndoStep> = plan.steps.iter().filter(|step| registry.folder(&step.key) == SERVICES).collect();
    // Of two restored Services, the one that had the address last gets it.
    steps.sort_by_key(|step| Reverse(step.as_of));
    let services: Vec<PlannedService> = steps.iter().copied().map(PlannedService::of).collect();
    if steps.iter().any(|step| step.facts.is_sealed) {
        let note = "the cluster IPs and node ports of Services that cannot be read are not checked: \
                    look for duplicates in `kubectl get services -A`";
        plan.notes.push(note.to_owned());
    }
    if services.iter().all(|service| service.gained().next().is_none()) {
        return Ok(());
    }

    let holders = match other_holders(client, scope, &services).await {
        Err(refusal) if status::denies_permission(&refusal) => {
            let note = "cluster IPs and node ports are not checked: that needs the right to read all Services";
            plan.notes.push(note.to_owned());
            return Ok(());
        }
        found => found?,
    };

    let reason = |(address, holder): &(ServiceAddress, Bytes)| {
        let name =
            registry.parse(holder).map(|service| [service.namespace.unwrap_or_default(), service.name].join("/"));
        LeftOutReason::AddressTaken(address.clone(), escaped_line(name.unwrap_or_default()))
    };
    let clashes = clashes(&services, &holders);
    if !scope.force {
        plan.leave_out(|step| clashes.get(&step.key).map(reason));
        plan.checked_services = Some(CheckedServices { prefix: registry.key(SERVICES, ""), revision: scope.now });
        return Ok(());
    }

    for service in &services {
        if let Some((address, holder)) = clashes.get(&service.key) {
            plan.warnings.push((service.key.clone(), format!("it shares its {address} with {}", escaped_line(holder))));
        }
    }
    Ok(())
}

impl UndoPlan {
    /// Fails if a Service that was written since the plan holds an address that one of the `next` steps gains.
    pub(super) async fn check_addresses_again(&self, client: &ApiClient, next: &[UndoStep]) -> Result<(), PastError> {
        let Some(checked) = &self.checked_services else { return Ok(()) };
        let mut wanted = HashMap::new();
        for step in next.iter().filter(|step| step.key.starts_with(&checked.prefix)) {
            let service = PlannedService::of(step);
            wanted.extend(service.gained().map(|address| (address.clone(), step.key.clone())));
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
        for step in &self.steps {
            newer.remove(&step.key);
        }

        for holder in newer {
            let value = client.get(holder.clone(), 0).await?.map(|version| version.value);
            for address in addresses(value.as_ref()) {
                if let Some(key) = wanted.get(&address) {
                    let [key, holder] = [escaped_line(key), escaped_line(&holder)];
                    return Err(format!("{holder} has taken the {address} of {key} since the plan was made").into());
                }
            }
        }
        Ok(())
    }
}

impl PlannedService {
    fn of(step: &UndoStep) -> PlannedService {
        PlannedService {
            key: step.key.clone(),
            present: addresses(step.replaced.as_ref()),
            planned: addresses(step.value.as_ref()),
        }
    }

    fn gained(&self) -> impl Iterator<Item = &ServiceAddress> {
        self.planned.iter().filter(|address| !self.present.contains(address))
    }
}

/// The living Services outside the plan that hold one of its addresses.
async fn other_holders(
    client: &ApiClient,
    scope: &UndoScope,
    services: &[PlannedService],
) -> Result<HashMap<ServiceAddress, Bytes>, Status> {
    let planned: HashSet<&Bytes> = services.iter().map(|service| &service.key).collect();
    let wanted: HashSet<&ServiceAddress> = services.iter().flat_map(PlannedService::gained).collect();

    let mut holders = HashMap::new();
    let mut living = client.range(with_prefix(scope.selection.registry.key(SERVICES, "")), scope.now).await?;
    while let Some(change) = living.next().await? {
        for address in addresses(change.after.as_ref().map(|version| &version.value)) {
            if wanted.contains(&address) && !planned.contains(&change.key) {
                holders.insert(address, detached(&change.key));
            }
        }
    }
    Ok(holders)
}

/// The Services that cannot be written, each with an address and the key of its holder. A withheld Service keeps the
/// addresses that the plan would have freed, so the search repeats until it finds no further one.
fn clashes(
    services: &[PlannedService],
    others: &HashMap<ServiceAddress, Bytes>,
) -> HashMap<Bytes, (ServiceAddress, Bytes)> {
    let mut clashes = HashMap::new();
    loop {
        let mut holders = others.clone();
        for service in services {
            let stays =
                |address: &&ServiceAddress| clashes.contains_key(&service.key) || service.planned.contains(address);
            holders.extend(service.present.iter().filter(stays).map(|address| (address.clone(), service.key.clone())));
        }

        let known = clashes.len();
        for service in services {
            if clashes.contains_key(&service.key) {
                continue;
            }
            match service.gained().find_map(|address| Some((address.clone(), holders.get(address)?.clone()))) {
                Some(clash) => drop(clashes.insert(service.key.clone(), clash)),
                None => holders.extend(service.gained().map(|address| (address.clone(), service.key.clone()))),
            }
        }
        if clashes.len() == known {
            return clashes;
        }
    }
}
