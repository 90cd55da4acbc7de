//! The rules of an undo, as tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod reasons;

use serde_json::{Value, json};

use super::findings::KeyFinding;
use super::managers;
use super::merge::{Scaler, reverse_edit};
use super::reversal::KeyReversal;
use super::update::{ObjectUpdate, TEMPLATE_GENERATION};
use super::validation::{quantity, refusal};
use super::verdict::VersionPair;
use crate::tests::{change, columns, everything, object, stored, version};
use crate::{RevisionSet, UndoScope};

/// Puts all keys back.
fn whole_scope() -> UndoScope {
    UndoScope { changed: true, delete_new: true, ..UndoScope::of_moment(everything(), 1, 2) }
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
        let reversed = reverse_edit(&stored(before), &stored(after), &stored(living), None).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&reversed.value).unwrap(), object(result), "{row}");
        assert_eq!(reversed.conflicts.iter().map(|field| field.path.as_str()).collect::<String>(), conflicts, "{row}");
    }
}

#[test]
fn only_an_autoscalers_replicas_stay() {
    let web = |image: u8, replicas: u8| stored(&format!("'spec':{{'image':{image},'replicas':{replicas}}}"));
    for (scaler, living, result, conflicts) in
        [(Scaler::Autoscaler, 8, 8, 0), (Scaler::Autoscaler, 2, 2, 0), (Scaler::User, 8, 5, 1)]
    {
        let reversed = reverse_edit(&web(1, 5), &web(2, 2), &web(2, living), Some(scaler)).unwrap();
        assert_eq!(
            (reversed.value.trim_ascii(), reversed.conflicts.len()),
            (&web(1, result)[..], conflicts),
            "{living}"
        );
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
        "'kind':'Namespace','metadata':{'uid':'u'} | - | 'kind':'Namespace','a':1 | 'kind':'Namespace','a':1 |",
        "'kind':'Namespace','a':1 | - | 'kind':'Namespace' | 'kind':'Namespace','a':1 | created it anew",
        "'metadata':{'uid':'u'} | - | 'metadata':{'uid':'u'},'a':1 | 'metadata':{'uid':'u'},'a':1 |",
    ] {
        let [before, after, living, result, conflict] = columns(row);
        let mut reversal = KeyReversal { state: version(living), has_other_changes: true, ..KeyReversal::default() };
        reversal.reverse(&change("a", before, after));
        assert_eq!((reversal.state, reversal.conflicts.concat().as_str()), (version(result), conflict), "{row}");
    }
}

#[test]
fn a_key_is_spared_only_if_nothing_of_its_change_can_be_left() {
    // Before, after, living, reason.
    for row in [
        "a | - | b | Spared",
        "a | b | - | Spared",
        "a | b | c | Spared",
        "- | a | b | Spared",
        "1000 | 900 | 1005 | Spared",
        "5000 | 0 | 57 | Conflict",
        "a=1,b=1 | a=1,b=2 | a=2,b=2 | Conflict",
        "a\nb | a\nc | d\nc | Conflict",
        r#"{"a":1,"b":1} | {"a":2,"b":1} | {"a":2,"b":2} | Conflict"#,
        r#"{"a":1,"b":1} | {"a":2,"b":1} | {"a":3,"b":1} | Spared"#,
        "'a':'x' | 'a':'y' | 'a':'z' | Spared",
        "'a':'x','b':'x' | 'a':'y','b':'y' | 'a':'z','b':'y' | Conflict",
        "- | 'a':'x' | 'a':'y' | Conflict",
        "k8s:enc:a | k8s:enc:b | k8s:enc:c | Conflict",
        "k8s:enc:a | - | k8s:enc:c | Spared",
    ] {
        let [before, after, living, expected] = columns(row);
        let mut reversal = KeyReversal { state: version(living), has_other_changes: true, ..KeyReversal::default() };
        reversal.reverse(&change("a", before, after));
        let finding = reversal.finding(&whole_scope(), "a".into(), version(living), None);
        assert!(matches!(finding, KeyFinding::LeftOut(_, why) if format!("{why:?}").starts_with(expected)), "{row}");
    }
}

#[test]
fn two_versions_decide_about_a_key() {
    // Key, wanted, living, verdict, verdict with force.
    for row in [
        "plain | a | a | Same | Same",
        "plain | a | b | Write(Some | Write(Some",
        "plain | - | a | Write(None | Write(None",
        "plain | leased | - | Leased(Had | Leased(Had",
        "plain | leased | a | Leased(Had | Leased(Had",
        "plain | a | leased | Leased(Has | Leased(Has",
        "plain | - | leased | Leased(Has | Leased(Has",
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
            let scope = UndoScope { force, ..whole_scope() };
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
