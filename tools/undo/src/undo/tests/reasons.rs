//! An example of each reason to leave a key out. No row needs a server.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use objects::EncryptionKey;

use super::whole_scope;
use crate::tests::{change, columns, version};
use crate::undo::addresses::{AddressUsers, UniqueAddress};
use crate::undo::claims::{DoomedVolume, GoneClaim};
use crate::undo::deletion::KeyDeletion;
use crate::undo::reversal::KeyReversal;
use crate::undo::surroundings::Surroundings;
use crate::{RevisionSet, UndoPlan, UndoScope};

/// Reason, key, wanted version, living version, and a circumstance that `reasons` sets up.
const ROWS: [&str; 32] = [
    "Event | events/n/a | 'a':1 | - |",
    "Lease | leases/n/a | 'a':1 | - |",
    "Repaired | ipaddresses/a | 'a':1 | - |",
    "Leased | plain | leased | - |",
    "Finished | jobs/n/a | 'kind':'Pod','status':{'phase':'Failed'} | - | --deleted meets it",
    "Owned | secrets/n/a | 'metadata':{'ownerReferences':[{'uid':'u'}]} | - | --deleted meets it",
    "Orphan | secrets/n/a | 'metadata':{'ownerReferences':[{'uid':'u'}]} | - | it is chosen",
    "Excepted | secrets/n/a | 'a':1 | - | it is an exception",
    "Controlled | pods/n/a | 'metadata':{'ownerReferences':[{'controller':true}]} | - |",
    "OwnerGone | secrets/n/a | 'metadata':{'ownerReferences':[{'uid':'u'}]} | - |",
    "ContainerGone | secrets/n/a | 'a':1 | - | its namespace is deleted",
    "Unreadable | deployments/n/a | opaque | other |",
    "NameTaken | deployments/n/a | 'a':1 | 'metadata':{'uid':'u','deletionTimestamp':'t'} |",
    "OtherVersion | deployments/n/a | 'apiVersion':'v2' | 'a':1 |",
    "MayBeRoutine | jobs/n/a | opaque | - |",
    "MayBeTerminating | secrets/n/a | opaque | - | its opaque namespace was written",
    "Spared | secrets/n/a | 'data':1 | 'metadata':{'uid':'u'},'data':2 | only missing keys are asked for",
    "ClaimMadeAgain | persistentvolumeclaims/n/a | 'a':1 | 'metadata':{'uid':'u'} |",
    "Rebound | persistentvolumes/a | 'spec':{'claimRef':{'uid':'u'}} | 'a':1 |",
    "AddressTaken | services/specs/n/a | 'spec':{'clusterIP':'ip'} | - | another Service has its address",
    "RetiredKey | secrets/n/a | k8s:enc:aescbc:v1:old:x | - | the key is new",
    "Plaintext | secrets/n/a | 'a':1 | - | the key is new",
    "Conflict | secrets/n/a | 'a':1 | 'a':[3] | the undone edit wrote 2",
    "Refused | secrets/n/a | 'kind':'Secret' | 'kind':'Secret','immutable':true |",
    "ContainsData | statefulsets/n/a | - | 'a':1 | it owns a claim",
    "NewerRelease | secrets/n/sh.helm.release.v1.a.v1 | 'a':1 | 'a':2 | a second record stays",
    "UnfinishedRelease | secrets/n/sh.helm.release.v1.a.v1 | 'metadata':{'labels':{'status':'uninstalling'}} | 'a':2 |",
    "MayBeNeeded | configmaps/n/a | - | 'a':1 | another chosen change stays",
    "ClaimGone | statefulsets/n/a | 'a':1 | - | its claim is deleted",
    "Reclaimed | persistentvolumeclaims/n/a | 'a':1 | - | its volume was deleted with it",
    "InUse | secrets/n/a | - | 'a':1 | a workload names it",
    "UnknownStart | secrets/n/a | opaque | - | it was written before its deletion",
];

/// The names of the reasons that a plan for one key gives.
fn reasons(key: &str, wanted: &str, living: &str, circumstance: &str) -> Vec<String> {
    let in_registry = |rest: &str| Bytes::from(format!("/registry/{rest}"));
    let mut scope = whole_scope();
    let mut pair = change(key, wanted, living);
    pair.after.iter_mut().for_each(|living| living.mod_revision = 2);
    let key = pair.key.clone();
    let mut plan = UndoPlan::default();
    let mut found = Surroundings::default();
    match circumstance {
        "" => {}
        "--deleted meets it" => {
            let deletion = KeyDeletion::of(&scope.selection, key.clone(), &std::mem::take(&mut pair)).unwrap();
            plan.left_out.extend(deletion.cleanup(&scope.selection).map(|why| (key, why)));
        }
        "it is chosen" => choose(&mut scope, &key),
        "it is an exception" => scope.except.extend([key]),
        "its namespace is deleted" => found.gone_containers.extend([in_registry("namespaces/n")]),
        "its opaque namespace was written" => found.opaque_namespaces.push((in_registry("namespaces/n"), 0)),
        "only missing keys are asked for" => {
            scope.changed = false;
            pair.after.as_mut().unwrap().create_revision = 2;
        }
        "another Service has its address" => {
            let user = (UniqueAddress::ClusterIp("ip".to_owned()), in_registry("services/specs/n/b"));
            found.address_users.push(AddressUsers { folder: "services/specs", living: Some(vec![user]) });
        }
        "the key is new" => {
            let newest = (2, EncryptionKey::of(b"k8s:enc:aescbc:v1:new:x"));
            found.encryption.entry("secrets".to_owned()).or_default().newest = newest;
        }
        "the undone edit wrote 2" => {
            let mut reversal = KeyReversal { state: version(living), ..KeyReversal::default() };
            reversal.reverse(&change("", wanted, "'a':2"));
            plan.add_finding(&scope, reversal.finding(&scope, key, std::mem::take(&mut pair).after, None));
        }
        "it owns a claim" => found.data_owners.keys.extend([key]),
        "a second record stays" => found.helm_records.push(in_registry("secrets/n/sh.helm.release.v1.a.v2")),
        "another chosen change stays" => {
            choose(&mut scope, &in_registry("deployments/n/a"));
            plan.add(&scope, change("deployments/n/a", "opaque", "other"));
        }
        "its claim is deleted" => {
            let claim = change("persistentvolumeclaims/n/a", "'a':1", "-");
            found.gone_claims.push(GoneClaim { workload: key, claim, went_with_pod: false });
        }
        "its volume was deleted with it" => {
            found.doomed_volumes.push(DoomedVolume { key, name: "v".to_owned(), is_reclaimed: true })
        }
        "a workload names it" => found.object_users.workloads.extend([(key, vec![in_registry("deployments/n/a")])]),
        "it was written before its deletion" => {
            Arc::make_mut(&mut scope.changes).unknown_starts.insert(key, RevisionSet::span(3, 3));
        }
        unknown => panic!("{unknown}"),
    }

    plan.add(&scope, pair);
    plan.review_revived(&scope);
    plan.withhold_harm(&scope, found);
    plan.left_out.iter().map(|(_, why)| first_word(&format!("{why:?}")).to_owned()).collect()
}

fn choose(scope: &mut UndoScope, key: &Bytes) {
    Arc::make_mut(&mut scope.changes).imply(key, 2).is_implied = false;
}

fn first_word(text: &str) -> &str {
    text.trim().split(|letter: char| !letter.is_alphabetic()).next().unwrap()
}

#[test]
fn each_row_leaves_a_key_out_for_its_reason() {
    for row in ROWS {
        let [expected, key, wanted, living, circumstance] = columns(row);
        assert_eq!(reasons(key, wanted, living, circumstance).last().map(String::as_str), Some(expected), "{row}");
        if !circumstance.is_empty() {
            assert!(
                !reasons(key, wanted, living, "").contains(&expected.to_owned()),
                "without its circumstance: {row}"
            );
        }
    }
}

#[test]
fn each_reason_has_a_row() {
    let declaration = include_str!("../left_out.rs").split("pub enum LeftOutReason {").nth(1).unwrap();
    let variants = declaration.lines().take_while(|line| *line != "}").map(first_word).filter(|name| !name.is_empty());
    // These two are read from the store, so the tests of the command have their examples.
    let of_strays = ["Elsewhere", "MayBeOfRelease"];
    assert_eq!(variants.collect::<BTreeSet<_>>(), ROWS.map(first_word).into_iter().chain(of_strays).collect());
}
