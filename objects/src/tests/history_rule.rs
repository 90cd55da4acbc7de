//! What a value is, and what a compaction keeps of it, in each encoding and under any prefix.

use ciborium::Value as Cbor;
use compaction::history::{Fate, VersionRule};
use kit::Rng;
use serde_json::json;

use crate::keys::{Ephemeral, KubeRegistry};
use crate::protobuf::bytes_field;
use crate::{KubernetesRule, ObjectIdentity, StoredValue};

/// The folder, `apiVersion`, `kind` and namespace of some types, with the fate of their plaintext.
const TYPES: [(&str, &str, &str, &str, Fate); 14] = [
    ("configmaps", "v1", "ConfigMap", "shop", Fate::Kept),
    ("configmaps", "v1", "ConfigMap", "secrets", Fate::Kept),
    ("deployments", "apps/v1", "Deployment", "events", Fate::Kept),
    ("minions", "v1", "Node", "", Fate::Kept),
    ("services/endpoints", "v1", "Endpoints", "masterleases", Fate::Kept),
    ("services/specs", "v1", "Service", "shop", Fate::Kept),
    ("example.com/widgets", "example.com/v1", "Widget", "", Fate::Kept),
    ("example.com/events", "example.com/v1", "Event", "shop", Fate::Kept),
    ("example.com/leases", "example.com/v1", "Lease", "shop", Fate::Kept),
    ("aws.example/secrets", "aws.example/v1", "Secret", "shop", Fate::Kept),
    ("secrets", "v1", "Secret", "shop", Fate::KeptWithoutValue),
    ("events", "v1", "Event", "shop", Fate::Dropped),
    ("events", "events.k8s.io/v1", "Event", "shop", Fate::Dropped),
    ("leases", "coordination.k8s.io/v1", "Lease", "shop", Fate::Dropped),
];
const SEGMENTS: [&str; 7] = ["registry", "kubernetes.io", "clusters", "tenant-7", "secrets", "events", "leases"];

fn identity(api_version: &str, kind: &str, namespace: &str, name: &str) -> ObjectIdentity {
    let [api_version, kind, namespace, name] = [api_version, kind, namespace, name].map(str::to_owned);
    ObjectIdentity { api_version, kind, namespace, name }
}

fn framed(content: &[u8], is_deflated: bool) -> Vec<u8> {
    let mut body = content.to_vec();
    if is_deflated {
        body.clear();
        prost::encoding::encode_varint(content.len() as u64, &mut body);
        let mut deflater = flate2::write::DeflateEncoder::new(body, flate2::Compression::fast());
        std::io::Write::write_all(&mut deflater, content).unwrap();
        body = deflater.finish().unwrap();
    }
    let head = [b"\0k8s".as_slice(), &[is_deflated.into()]].concat();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), &body);
    [head, checksum.to_le_bytes().to_vec(), body].concat()
}

/// The object in protobuf, JSON, YAML and CBOR, each plain and in both kinds of frame.
fn encodings(ObjectIdentity { api_version, kind, namespace, name }: &ObjectIdentity) -> Vec<Vec<u8>> {
    let type_meta = [bytes_field(1, api_version.as_bytes()), bytes_field(2, kind.as_bytes())].concat();
    let metadata = [bytes_field(1, name.as_bytes()), bytes_field(3, namespace.as_bytes())].concat();
    let protobuf = [b"k8s\0".to_vec(), bytes_field(1, &type_meta), bytes_field(2, &bytes_field(1, &metadata))].concat();

    let metadata = json!({"name": name, "namespace": namespace});
    let json = json!({"apiVersion": api_version, "data": {"kind": "Other"}, "kind": kind, "metadata": metadata});

    let bytes = |text: &str| Cbor::Bytes(text.into());
    let metadata = Cbor::Map(vec![(bytes("name"), bytes(name)), (bytes("namespace"), bytes(namespace))]);
    let members =
        [("spec", Cbor::Float(0.5)), ("kind", bytes(kind)), ("metadata", metadata), ("apiVersion", bytes(api_version))];
    let mut cbor = b"\xd9\xd9\xf7".to_vec();
    ciborium::into_writer(&Cbor::Map(members.map(|(name, value)| (bytes(name), value)).into()), &mut cbor).unwrap();

    let yaml = format!(
        "apiVersion: {api_version}\ndata:\n  kind: Other\n  name: other\nkind: {kind}\nmetadata:\n  labels:\n    name: other\n  \
         name: \"{name}\"\n  namespace: {namespace}\nspec:\n  name: other\n"
    );

    let plain = [protobuf, json.to_string().into_bytes(), yaml.into_bytes(), cbor];
    plain.into_iter().flat_map(|plain| [framed(&plain, false), framed(&plain, true), plain]).collect()
}

#[test]
fn the_value_decides_under_any_prefix_and_in_any_encoding() {
    let rule = KubernetesRule::default();
    let mut rng = Rng::new(1);
    for _ in 0..20 {
        let prefix: String = (0..=rng.below(3)).map(|_| format!("/{}", SEGMENTS[rng.below(7)])).collect();
        for (folder, api_version, kind, namespace, fate) in TYPES {
            let object = identity(api_version, kind, namespace, "web");
            let key = format!("{prefix}/{folder}/{namespace}/web").replace("//", "/");
            assert_eq!(KubeRegistry::of_object(key.as_bytes(), &object), Some(KubeRegistry::new(&prefix)), "{key}");

            for value in encodings(&object) {
                assert_eq!(StoredValue::of(&value), StoredValue::Object(object.clone()), "{value:?}");
                assert_eq!(rule.fate(key.as_bytes(), &value, false), fate, "{key}");
                let before_encryption = if fate == Fate::Kept { Fate::KeptWithoutValue } else { fate };
                assert_eq!(rule.fate(key.as_bytes(), &value, true), before_encryption, "{key}");
            }

            // The key alone must never cost an object its history.
            let encrypted = rule.fate(key.as_bytes(), b"k8s:enc:aescbc:v1:key1:...", true);
            assert!(encrypted == Fate::Kept || encrypted == Fate::Dropped && fate == Fate::Dropped, "{key}");
        }
    }
}

#[test]
fn a_key_decides_only_for_a_value_that_names_no_kind() {
    let encrypted = b"k8s:enc:kms:v2:plugin:...".as_slice();
    let unreadable = b"\0k8s\x07....".as_slice();
    let secret = &encodings(&identity("v1", "Secret", "shop", "db"))[2][..];
    let master_lease = &encodings(&identity("v1", "Endpoints", "", ""))[2][..];
    for (key, value, fate) in [
        ("/registry/core/secrets/root/shop/db", secret, Fate::KeptWithoutValue),
        ("anywhere", secret, Fate::KeptWithoutValue),
        ("/a/b", br#"{"apiVersion": "v1", "kind": "Secret", "data": {}}"#, Fate::KeptWithoutValue),
        ("/registry/peerserverleases/apiserver-a", master_lease, Fate::Dropped),
        ("/registry/secrets/shop/db", encrypted, Fate::Kept),
        ("/registry/secrets/shop/db", unreadable, Fate::KeptWithoutValue),
        ("/registry/pods/shop/web", unreadable, Fate::Kept),
        ("/a/b/events/shop/web.1", encrypted, Fate::Dropped),
        ("/kubernetes.io/leases/shop/lock", encrypted, Fate::Dropped),
        ("/a/masterleases/fe80::1", encrypted, Fate::Dropped),
        ("/a/events/clusterrolebindings/admin", encrypted, Fate::Kept),
        ("/registry/pods/shop/web", b"text", Fate::Dropped),
        ("/app/kubeconfig", br#"{"apiVersion": "v1", "kind": "Config", "users": []}"#, Fate::Dropped),
        ("/app/nested", br#"{"a": {"apiVersion": "v1", "kind": "Pod", "metadata": {}}}"#, Fate::Dropped),
        ("/app/empty", b"", Fate::Dropped),
    ] {
        assert_eq!(KubernetesRule::default().fate(key.as_bytes(), value, false), fate, "{key}");
    }
}

#[test]
fn each_flag_makes_one_exception_and_has_its_own_id() {
    let [secret, lease] = [("v1", "Secret"), ("coordination.k8s.io/v1", "Lease")]
        .map(|(api_version, kind)| encodings(&identity(api_version, kind, "shop", "a")).remove(2));
    let fates = |rule: &dyn VersionRule| [b"text", &secret[..], &lease].map(|value| rule.fate(b"/a", value, false));
    let standard = KubernetesRule::default();
    let rules = [
        KubernetesRule { keeps_other_values: true, ..standard.clone() },
        KubernetesRule { keeps_plaintext_secrets: true, ..standard.clone() },
        KubernetesRule { kept_ephemeral: vec![Ephemeral::Lease], ..standard.clone() },
    ];

    for (nth, rule) in rules.iter().enumerate() {
        let mut expected = fates(&standard);
        expected[nth] = Fate::Kept;
        assert_eq!([fates(rule), fates(&*standard.earlier(rule.id()))], [expected; 2]);
        assert_eq!(rule.fate(b"/a", &secret, true), Fate::KeptWithoutValue);
    }
    assert_eq!(rules.map(|rule| rule.id()), [257, 258, 264], "ids are stored");
}

#[test]
fn no_damaged_secret_keeps_its_value_under_its_own_key() {
    let mut rng = Rng::new(2);
    for value in encodings(&identity("v1", "Secret", "shop", "db")) {
        for _ in 0..300 {
            let damaged = &value[..rng.below(value.len())];
            assert_ne!(KubernetesRule::default().fate(b"/registry/secrets/shop/db", damaged, false), Fate::Kept);
        }
    }
}
