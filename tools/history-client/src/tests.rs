//! The rules of an undo, as tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::{Value, json};

use crate::batches::WriteKind;
use crate::merge::reverse_edit;
use crate::reversal::KeyReversal;
use crate::update::{ObjectUpdate, TEMPLATE_GENERATION};
use crate::validation::{quantity, refusal};
use crate::verdict::VersionPair;
use crate::*;

/// An object with these members, which are JSON with single quotes.
fn object(members: &str) -> Value {
    let text = format!("{{'apiVersion':'v1','kind':'K',{members}}}").replace('\'', "\"").replace(",}", "}");
    let mut object: Value = serde_json::from_str(&text).expect(&text);
    object["metadata"]["name"] = "a".into();
    object
}

fn stored(members: &str) -> Vec<u8> {
    object(members).to_string().into_bytes()
}

/// `-` is a missing key, and a word without a quote is a plain value. `leased` has a lease.
fn version(text: &str) -> Option<KeyValue> {
    let value = if text.contains('\'') { stored(text) } else { text.into() };
    (text != "-").then(|| KeyValue {
        value: value.into(),
        version: 1,
        lease: (text == "leased").into(),
        ..KeyValue::default()
    })
}

fn change(key: &str, before: &str, after: &str) -> pb::Change {
    pb::Change {
        key: format!("/registry/{key}").into(),
        before: version(before),
        after: version(after),
        ..Default::default()
    }
}

fn columns<const N: usize>(row: &str) -> [&str; N] {
    row.split('|').map(str::trim).collect::<Vec<_>>().try_into().expect(row)
}

fn everything() -> KeySelection {
    KeySelection::prefix(KubeRegistry::new(KubeRegistry::STANDARD), "")
}

#[test]
fn only_the_fields_of_an_edit_go_back() {
    // Before, after, living, result, conflicts.
    for row in [
        "'a':1,'b':1 | 'a':2,'b':1 | 'a':2,'b':8 | 'a':1,'b':8 |",
        "'a':1 | 'a':2 | 'a':3 | 'a':1 | a",
        "'a':1 | 'a':2 | 'a':1 | 'a':1 |",
        "'a':1 | 'a':2 | | 'a':1 | a",
        "'a':null | | 'b':1 | 'a':null,'b':1 |",
        "'a':1,'status':1 | 'a':2,'status':2 | 'a':2,'status':2 | 'a':1,'status':2 |",
        "| 'data':{'a':1} | 'data':{'a':1,'b':1} | 'data':{'b':1} |",
        "'data':{'a':1} | 'data':{'a':1,'b':1} | 'data':{'b':1} | |",
        "| 'probe':{'a':1} | 'probe':{'a':1,'b':1} | | probe",
        "'l':[{'host':1}] | 'l':[{'host':2}] | 'l':[{'host':3}] | 'l':[{'host':1},{'host':3}] | l",
        "'l':[{'host':1}] | 'l':[{'host':2}] | 'l':[] | 'l':[{'host':1}] |",
        "'args':[1] | 'args':[1,2] | 'args':[1,2,3] | 'args':[1] | args",
        "| 'metadata':{'finalizers':['a']} | 'metadata':{'finalizers':['a','b']} | 'metadata':{'finalizers':['b']} |",
        "'l':[{'key':1},{'key':2}] | 'l':[{'key':1}] | 'l':[{'key':1},{'key':3}] | 'l':[{'key':1},{'key':2},{'key':3}] |",
        "'l':[{'key':1}] | 'l':[{'key':1,'a':1}] | 'l':[{'key':0},{'key':1,'a':1}] | 'l':[{'key':0},{'key':1}] |",
        "'l':[{'key':1}] | 'l':[{'key':1,'a':1}] | 'l':[] | 'l':[{'key':1}] | l[1]",
        "'l':[{'key':1},{'key':2}] | 'l':[{'key':2},{'key':1}] | 'l':[{'key':2}] | 'l':[{'key':1},{'key':2}] | l",
    ] {
        let [before, after, living, result, conflicts] = columns(row);
        let reversed = reverse_edit(&stored(before), &stored(after), &stored(living)).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&reversed.value).unwrap(), object(result), "{row}");
        assert_eq!(reversed.conflicts.iter().map(|field| field.path.as_str()).collect::<String>(), conflicts, "{row}");
    }
}

#[test]
fn reversed_fields_return_to_their_managers() {
    let owns = |manager: &str, fields: &str| json!({"manager": manager, "fieldsV1": fields.chars().map(|name| (format!("f:{name}"), json!({}))).collect::<Value>()});
    let before = json!([owns("flux", "abc")]);
    let after = json!([owns("flux", "bc"), owns("kubectl", "a")]);
    let living = json!([owns("flux", "b"), owns("kubectl", "a"), owns("scaler", "c")]);
    assert_eq!(
        managers::reversed([&before, &after, &living].map(Some)),
        Some(json!([owns("flux", "ab"), owns("scaler", "c")]))
    );
}

#[test]
fn whole_values_go_back_unless_others_have_changed_them() {
    // Before, after, living, result, conflict.
    for row in [
        "a | b | b | a |",
        "a | b | c | a | changed the value (b -> c)",
        r#"- | {"status":1} | {"status":2} | - | changed status (1 -> 2)"#,
        "a | b | - | a | deleted it",
        "- | a | a | - |",
        "- | a | - | - |",
        "- | 'a':1 | 'a':1,'status':1 | - |",
        "- | 'a':1 | 'a':2 | - | changed a (1 -> 2)",
        "- | 'kind':'Secret','a':1 | 'kind':'Secret','a':2 | - | changed a",
        "a | - | - | a |",
        "a | - | b | a | created it anew",
        "'metadata':{'uid':'u'} | - | 'metadata':{'uid':'u'},'a':1 | 'metadata':{'uid':'u'},'a':1 |",
    ] {
        let [before, after, living, result, conflict] = columns(row);
        let mut reversal = KeyReversal { state: version(living), has_other_changes: true, conflicts: Vec::new() };
        reversal.reverse(&change("a", before, after)).unwrap();
        assert_eq!((reversal.state, reversal.conflicts.concat().as_str()), (version(result), conflict), "{row}");
    }
}

#[test]
fn two_versions_decide_about_a_key() {
    // Key, wanted, living, verdict, verdict with force.
    for row in [
        "plain | a | a | Same | Same",
        "plain | a | b | Write(Some | Write(Some",
        "plain | - | a | Write(None | Write(None",
        "plain | leased | - | Leased | Leased",
        "namespaces/a | - | 'a':1 | ContainsData | Write(None",
        "persistentvolumes/a | - | opaque | ContainsData | Write(None",
        "persistentvolumeclaims/n/a | - | 'a':1 | ContainsData | Write(None",
        "apiextensions.k8s.io/customresourcedefinitions/a | - | 'a':1 | ContainsData | Write(None",
        "events/n/a | 'a':1 | - | Event | Event",
        "jobs/n/a | opaque | - | MayBeRoutine | Write(Some",
        "deployments/n/a | opaque | other | Unreadable | Write(Some",
        "secrets/n/a | opaque | other | Write(Some | Write(Some",
        "secrets/n/a | 'kind':'Secret' | 'kind':'Secret','immutable':true | Refused | Write(Some",
        "services/specs/n/a | 'kind':'Service','spec':{'clusterIP':'a'} | 'kind':'Service','spec':{'clusterIP':'b'} | Same | Same",
        "services/specs/n/a | 'kind':'Service','spec':{'clusterIP':'a'},'metadata':{'managedFields':[{'fieldsV1':{'f:spec':{'f:clusterIP':{}}}}]} | 'kind':'Service','spec':{'clusterIP':'b'} | Refused | Write(Some",
        "deployments/n/a | 'status':1 | 'status':2 | Same | Same",
        "deployments/n/a | 'apiVersion':'v2' | 'a':1 | OtherVersion | OtherVersion",
        "deployments/n/a | 'a':1 | 'metadata':{'uid':'u','deletionTimestamp':'t'} | NameTaken | NameTaken",
        "services/endpoints/n/a | 'metadata':{'managedFields':[{'manager':'k3s'}]} | 'a':1 | Controlled | Controlled",
    ] {
        let [key, wanted, living, plain, forced] = columns(row);
        for (force, expected) in [(false, plain), (true, forced)] {
            let scope = UndoScope {
                selection: everything(),
                kind: UndoKind::Moment,
                changes: ChosenChanges::default(),
                to: 1,
                now: 2,
                changed: true,
                delete_new: true,
                dependents: Dependents::Warn,
                force,
            };
            let verdict = format!("{:?}", VersionPair::of(&scope, &change(key, wanted, living)).verdict());
            assert!(verdict.contains(expected), "{row}: {verdict}");
        }
    }
}

#[test]
fn generations_count_on_as_in_an_apiserver() {
    let agent = |number: u8, rest: &str| {
        let annotations = format!("'annotations':{{'deprecated.daemonset.template.generation':'{number}'}}");
        stored(&format!("'metadata':{{'generation':{number},{annotations}}},{rest}"))
    };
    for (spec, expected) in
        [("'template':1", json!([5, "5"])), ("'template':1,'a':1", json!([6, "5"])), ("'template':2", json!([6, "6"]))]
    {
        let update = ObjectUpdate::of(&agent(5, "'spec':{'template':1}"), agent(1, &format!("'spec':{{{spec}}}")));
        let written: Value = serde_json::from_slice(&update.value).unwrap();
        assert_eq!(
            json!([written["metadata"]["generation"], written.pointer(TEMPLATE_GENERATION)]),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn updates_that_an_apiserver_refuses_are_named() {
    // Kind, living, new, refusal.
    for row in [
        "Deployment | 'spec':{'selector':1} | 'spec':{'selector':2} | spec.selector is immutable",
        "Deployment | 'apiVersion':'a.com/v1','spec':{'selector':1} | 'spec':{'selector':2} | None",
        "Deployment | | 'spec':{'template':{'spec':{'containers':[{'volumeMounts':[{'name':'v'}]}]}}} | mount",
        "ConfigMap | 'immutable':true,'data':1 | 'immutable':true,'data':2 | data is immutable",
        "ConfigMap | 'data':1 | 'immutable':true,'data':2 | None",
        "Node | 'spec':{'podCIDR':'a'} | | spec.podCIDR",
        "Node | | 'spec':{'podCIDR':'a'} | None",
        "Service | 'spec':{'clusterIP':'a'} | 'spec':{'clusterIP':'b'} | spec.clusterIP",
        "Service | 'spec':{'clusterIP':'a'} | 'spec':{'type':'ExternalName'} | None",
        "Pod | 'spec':{'tolerations':[1]} | 'spec':{} | spec is immutable",
        "Pod | 'spec':{'containers':[{'image':1}]} | 'spec':{'containers':[{'image':2}]} | None",
        "HorizontalPodAutoscaler | | 'spec':{'minReplicas':3,'maxReplicas':2} | exceed",
        "CustomResourceDefinition | 'status':{'storedVersions':['a','b']} | 'spec':{'versions':[{'name':'a'}]} | version b",
    ] {
        let [kind, old, new, expected] = columns(row);
        let [old, new] = [old, new].map(|members| object(&format!("'kind':'{kind}',{members}")));
        let found = format!("{:?}", refusal(&old, &new).map(|why| why.to_string()));
        assert!(found.contains(expected), "{row}: {found}");
    }
    assert_eq!(["500m", "2Ki", "1e3", "1x"].map(quantity), [Some(0.5), Some(2048.0), Some(1000.0), None]);
}

#[test]
fn the_writes_of_kubernetes_are_not_listed() {
    for row in [
        "plain | a | b | listed",
        "plain | a | a | listed",
        "events/n/a | - | 'a':1 | hidden",
        "pods/n/a | - | 'a':1 | listed",
        "pods/n/a | - | opaque | hidden",
        "pods/n/a | 'metadata':{'ownerReferences':[{'controller':true}]} | - | hidden",
        "pods/n/a | 'kind':'Pod','status':{'phase':'Succeeded'} | - | hidden",
        "pods/n/a | 'status':1 | 'status':2 | hidden",
        "pods/n/a | 'a':1 | 'metadata':{'deletionTimestamp':'t'} | listed",
        "pods/n/a | 'metadata':{'deletionTimestamp':'t'} | - | hidden",
        "secrets/n/a | opaque | other | listed",
        "serviceaccounts/n/default | - | 'a':1 | hidden",
        "serviceaccounts/n/default | 'a':1 | 'a':2 | listed",
        "minions/a | - | 'metadata':{'managedFields':[{'manager':'kubelet'}]} | hidden",
        "minions/a | 'metadata':{'managedFields':[{'manager':'kubelet'}]} | - | listed",
    ] {
        let [key, before, after, expected] = columns(row);
        assert_eq!(
            ChangeStory::new(change(key, before, after)).seems_by_user(&everything()),
            expected == "listed",
            "{row}"
        );
    }
}

#[test]
fn a_batch_is_one_run_of_a_tool() {
    // Each change is second:tool:verb:key. A number is the key of a Helm release's record.
    for row in [
        "1:apply:~:a 1::-:b 2:apply:+:c | 1..3",
        "1:apply:~:a 1:apply:~:b 1:apply:~:a | 1..2 3..3",
        "1:apply:~:a 60:apply:~:b | 1..1 2..2",
        "1:apply:~:a 1:edit:~:x 1:apply:~:b | 2..2 1..1,3..3",
        "1::-:a 1::-:b 2:replace:+:a 2:replace:+:b | 1..4",
        "1:create:+:a 2::-:a 60:create:+:a | 1..1 2..3",
        "1:helm:+:1 1:helm:~:1 2:helm:+:2 2:helm:~:a 9:edit:~:x 99:helm:~:1 99:helm:~:2 | 1..2 5..5 3..4,6..7",
        "1::+:2 1:helm:~:a 9:edit:~:x 99::~:1 99::~:2 | 3..3 1..2,4..5",
        "1::+:2 2:edit:~:x 3:helm:~:a | 2..2 1..1,3..3",
        "1:helm:+:2 2:helm:~:a 9000::-:b | 1..2 3..3",
        "1:helm:+:1 1:helm:~:1 2:helm:~:1 2::-:a 99::-:1 | 1..2 3..5",
        "1::-:a 2:edit:~:x 3:create:+:a | 2..2 1..1,3..3",
        "1::?:a 3::-:a 60::~:b 61::-:b | 1..2 3..3 4..4",
        "1:helm:+:2 1:helm:>:2 30:helm:~:a 30:helm:~:1 30:helm:~:2 31:helm:>:2 90::-:a 90::-:2 | 1..5 6..8",
        "1::+:2 1::?:2 30:helm:~:a 30::?:1 30::?:2 31::?:2 | 1..5 6..6",
        "1:helm:+:2 2::-:theirs 3:helm:~:2 | 2..2 1..1,3..3",
        "1:apply:+:/n/a 2::-:/namespaces/n 3:edit:~:x 40::-:/n/a | 1..1 3..3 2..2,4..4",
        "1::-:/namespaces/n 6::-:/n/a 20:sternpost-undo:+:/n/a 60::-:/n/a | 1..2 3..3 4..4",
        "1::-:a 20:helm:+:2 20:helm:+:a 20:helm:~:b 20:helm:~:2 | 1..1 2..5",
        "1:helm:+:2 1:helm:~:1 1:helm:~:2 20::-:1 20::-:2 | 1..3 4..5",
        "1::-:/namespaces/n 30:create:+:/namespaces/n 31:create:+:/n/a 60::-:/n/a | 1..1 2..3 4..4",
        "1::-:/namespaces/n 9:apply:~:/n/a 40::-:/n/a | 2..2 1..1,3..3",
        "1::+:a 1:apply:+:b 7::-:c | 1..2 3..3",
    ] {
        let [changes, expected] = columns(row);
        let mut batches = ChangeBatches::default();
        for (revision, word) in (1..).zip(changes.replace(':', "|").split(' ')) {
            let [second, tool, sign, key] = columns(word);
            batches.add(BatchEntry {
                key: format!("/sh.helm.release.v1.web.v{key}").into(),
                moment: pb::Moment { revision, time_ms: second.parse::<u64>().unwrap() * 1000 },
                managers: Vec::from_iter((key == "theirs").then(|| "other".to_owned())),
                kind: [
                    WriteKind::Creation,
                    WriteKind::Edit,
                    WriteKind::Deletion,
                    WriteKind::OpaqueEdit,
                    WriteKind::Progress,
                ]["+~-?>".find(sign).unwrap()],
                tool: tool.to_owned(),
            });
        }
        assert_eq!(batches.0.iter().map(|batch| batch.revisions.to_string()).collect::<Vec<_>>().join(" "), expected);
    }
}

#[test]
fn random_words_are_refused_or_read_back() {
    let parts = ["1", "27", "0", "..", "..", ".", ",", "-", "é", "Ki", "99999999999999999999"];
    let mut rng = kit::Rng::new(kit::seed());
    let mut accepted = 0;
    for _ in 0..20_000 {
        let word: String = (0..rng.below(8)).map(|_| parts[rng.below(parts.len())]).collect();
        assert!(quantity(&word).is_none() || !word.contains(['é', ',']), "{word}");
        if let Ok(set) = word.parse::<RevisionSet>() {
            assert!(set.first() >= 1 && set.contains(set.last()) && !set.contains(set.first() - 1), "{word}");
            assert_eq!(set.to_string().parse(), Ok(set));
            accepted += 1;
        }
    }
    assert!(accepted > 0);
}
