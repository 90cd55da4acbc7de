//! Decoding, editing, comparing and printing values.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

mod bounds;
mod encodings;
mod history_rule;
mod scanning;

use kit::Rng;
use serde_json::{Value, json};

use crate::protobuf::{MAGIC, bytes_field as field, integer_field as integer};
use crate::*;

fn stored(api_version: &str, kind: &str, object: &[u8]) -> Vec<u8> {
    [MAGIC, &field(1, &[field(1, api_version.as_bytes()), field(2, kind.as_bytes())].concat()), &field(2, object)]
        .concat()
}

/// A terminating Deployment with `number` as generation, replicas and status, and with a field of a later release.
fn deployment(uid: &str, number: i64) -> Vec<u8> {
    let metadata =
        [field(1, b"web"), field(2, b""), field(5, uid.as_bytes()), integer(7, number), field(9, &integer(1, 60))];
    let spec = [integer(1, number), integer(7, 0), integer(99, 1)];
    stored(
        "apps/v1",
        "Deployment",
        &[field(1, &metadata.concat()), field(2, &spec.concat()), field(3, &integer(2, number))].concat(),
    )
}

fn readable(json: &Value) -> ReadableValue {
    ReadableValue::of(json.to_string().as_bytes())
}

fn lines(old: &ReadableValue, new: &ReadableValue) -> Vec<String> {
    ValueChanges::between(Some(old), new).fields.iter().flat_map(FieldChange::lines).collect()
}

fn encoded_again(stored: &[u8]) -> Vec<u8> {
    internal::encoded_like(&internal::exact_tree(stored).unwrap(), stored).unwrap()
}

#[test]
fn encoding_keeps_long_numbers_and_unknown_fields_also_zero_and_embedded_ones() {
    let volume = [field(1, b"v"), field(2, &field(99, b"")), integer(99, 0)].concat();
    let pod = stored("v1", "Pod", &[field(1, &field(1, b"p")), field(2, &field(1, &volume))].concat());
    let json = b"{\"apiVersion\":\"v1\",\"kind\":\"K\",\"metadata\":{\"name\":\"a\"},\"n\":123456789012345678901234}\n";
    assert_eq!(encoded_again(&pod), pod);
    assert_eq!(encoded_again(json), json);
}

#[test]
fn a_zero_is_shown_only_where_it_was_set() {
    let object = ReadableValue::of(&deployment("a", 0)).json();
    assert_eq!(object["metadata"], json!({"name": "web", "uid": "a", "deletionTimestamp": "1970-01-01T00:01:00Z"}));
    assert_eq!(object["spec"], json!({"replicas": 0, "selector": null, "template": {}, "unknownField99": ["mAYB"]}));
    assert_eq!(ReadableValue::of(&stored("rbac.authorization.k8s.io/v1", "Role", b"")).json()["rules"], json!([]));
    assert_eq!(
        [0, 1500, -90_000_000_000, 3_600_500_000_000].map(decode::duration),
        ["0s", "1.5µs", "-1m30s", "1h0m0.5s"]
    );
}

#[test]
fn an_edit_keeps_the_living_identity_and_status_and_unknown_fields() {
    let as_json = |stored: Vec<u8>| ReadableValue::of(&stored).json().to_string().into_bytes();
    let both = [deployment("old", 2), deployment("new", 5)];
    for [old, living] in [both.clone(), both.clone().map(as_json)] {
        let written = edited(&old, ObjectEdit { generation: Some(6), living: Some(&living) }).unwrap();
        let object = ReadableValue::of(&written).json();
        assert_eq!(object["metadata"], json!({"name": "web", "uid": "new", "generation": 6}));
        assert_eq!(
            [&object["spec"], &object["status"]],
            [&ReadableValue::of(&old).json()["spec"], &json!({"replicas": 5})]
        );
        assert_eq!(edited(&written, ObjectEdit::default()), Some(written));
        assert_eq!(edited(&old, ObjectEdit { generation: None, living: Some(&stored("v1", "Pod", b"")) }), None);
    }
}

#[test]
fn the_owner_of_the_changed_field_is_the_author() {
    let pod = |image: &str, managers: Value| {
        let containers = json!([{"name": "side", "image": "x"}, {"name": "web", "image": image}]);
        let metadata = json!({"name": "p", "generation": image.len(), "managedFields": managers});
        readable(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": containers}}))
    };
    let owns = |manager: &str, fields: Value| json!({"manager": manager, "fieldsV1": {"f:spec": {"f:containers": {r#"k:{"name":"web"}"#: fields}}}});
    let old = pod("v9", json!([owns("create", json!({"f:image": {}}))]));
    let new = pod(
        "v10",
        json!([owns("create", json!({})), owns("set", json!({"f:image": {}})), owns("other", json!({"f:env": {}}))]),
    );
    assert_eq!(lines(&old, &new), ["spec.containers[web].image: v9 -> v10"]);
    assert_eq!(ValueChanges::between(Some(&old), &new).authors, ["set"]);
    assert_eq!(ValueChanges::between(None, &old).authors, ["create"]);
    assert_eq!(ValueChanges::between(Some(&old), &pod("v8", Value::Null)).authors, [""; 0]);
}

#[test]
fn skipping_the_status_keeps_the_other_fields() {
    let widget = |number| readable(&json!({"spec": number, "status": {"seen": number}, "statusText": number}));
    let mut changes = ValueChanges::between(Some(&widget(1)), &widget(2));
    changes.skip_status();
    assert_eq!(changes.fields.iter().map(|field| field.path.as_str()).collect::<Vec<_>>(), ["spec", "statusText"]);
}

#[test]
fn every_difference_has_a_line() {
    for (old, new, expected) in [
        ("red", "\x1b[2J\u{202e}", r"red -> \x1b[2J\xe2\x80\xae"),
        ("a\nb\nc\n", "a\nb\nd\n", "  @@ -2,2 +2,2 @@|   b|  -c|  +d"),
        (r#"{"a":1,"b":[1]}"#, r#"{"a":"1","c":{}}"#, r#"a: 1 -> "1"|b: [1] -> (none)|c: (none) -> {}"#),
        (r#"[{"name":"a"},{"name":"b"}]"#, r#"[{"name":"b"},{"name":"a"}]"#, "[0].name: a -> b|[1].name: b -> a"),
        ("[1]", "[ 1]", "[1] -> [ 1]"),
    ] {
        assert_eq!(lines(&ReadableValue::of(old.as_bytes()), &ReadableValue::of(new.as_bytes())).join("|"), expected);
    }
    assert!(ReadableValue::of(b"k8s:enc:\xff").text().starts_with("(encrypted, 9 bytes, sha256 "));
}

#[test]
fn yaml_reads_back_as_the_same_text() {
    let parts = [
        "a", "no", "1", "\n", "\n", " ", ":", "#", "- ", "---", "\t", "\r", "\x1b", "\u{85}", "\u{2028}", "\"", "\\",
        "*", "é",
    ];
    let mut rng = Rng::new(kit::seed());
    for _ in 0..5000 {
        let text: String = (0..rng.below(6)).map(|_| *rng.pick(&parts)).collect();
        let value = json!({"list": [text, [text], {&text: text}, {}], "map": {"text": text}});
        let yaml = readable(&value).yaml() + "\n";
        assert_eq!(escaped_text(&yaml), yaml);
        assert_eq!(serde_saphyr::from_str::<Value>(&yaml).unwrap(), value, "{yaml}");
    }
}

#[test]
fn damaged_and_deep_objects_are_still_printed() {
    let mut rng = Rng::new(2);
    let sound = deployment("a", 3);
    let mut objects = 0;
    for _ in 0..30_000 {
        let mut bytes = sound.clone();
        (0..=rng.below(3)).for_each(|_| bytes[rng.below(sound.len())] = rng.below(256) as u8);
        let value = ReadableValue::of(&bytes);
        objects += usize::from(value.object().is_some() && edited(&bytes, ObjectEdit::default()).is_some());
        assert_eq!(escaped_text(value.text()), value.text());
    }
    assert!(objects > 1000, "{objects}");
    let nested = |depth| {
        let schema = (0..depth).fold(Vec::new(), |inner, _| field(28, &inner));
        ReadableValue::of(&stored("apiextensions.k8s.io/v1", "JSONSchemaProps", &schema))
    };
    assert_eq!((&nested(2).json()["not"], nested(5000).object()), (&json!({"not": {}}), None));
}

#[test]
#[ignore = "needs the Go module k8s.io/api: objects/schema/run check"]
fn the_sample_of_every_kind_decodes_to_its_json() {
    let (mut kinds, mut wrong) = (0, Vec::new());
    for entry in std::fs::read_dir(std::env::var("STERNPOST_TEST_SAMPLES").unwrap() + "/HEAD").unwrap() {
        let path = entry.unwrap().path();
        let expected = ReadableValue::of(&std::fs::read(path.with_extension("json")).unwrap());
        if path.extension().unwrap() == "pb" && expected.object().is_some() {
            let found = ReadableValue::of(&std::fs::read(&path).unwrap());
            assert_eq!(ReadableValue::of(&encoded_again(&std::fs::read(&path).unwrap())), found, "{path:?}");
            wrong.extend((found != expected).then(|| (path, lines(&expected, &found))));
            assert_eq!(serde_saphyr::from_str::<Value>(&found.yaml()).unwrap(), *found.tree_without_managers());
            kinds += 1;
        }
    }
    println!("{kinds} kinds");
    assert!(kinds >= 150 && wrong.is_empty(), "{wrong:#?}");
}
