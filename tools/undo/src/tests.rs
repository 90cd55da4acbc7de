//! The notation that the tables of the tests share.

#![allow(clippy::indexing_slicing, reason = "tests")]

use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;

use crate::{KeySelection, KubeRegistry, pb};

/// An object with these members, which are JSON with single quotes.
pub(crate) fn object(members: &str) -> Value {
    let text = format!("{{'apiVersion':'v1','kind':'K',{members}}}").replace('\'', "\"").replace(",}", "}");
    let mut object: Value = serde_json::from_str(&text).expect(&text);
    object["metadata"]["name"] = "a".into();
    object
}

pub(crate) fn stored(members: &str) -> Vec<u8> {
    object(members).to_string().into_bytes()
}

/// `-` is a missing key, and a word without a quote is a plain value. `leased` has a lease.
pub(crate) fn version(text: &str) -> Option<KeyValue> {
    let value = if text.contains('\'') { stored(text) } else { text.into() };
    (text != "-").then(|| KeyValue {
        value: value.into(),
        version: 1,
        lease: (text == "leased").into(),
        ..KeyValue::default()
    })
}

pub(crate) fn change(key: &str, before: &str, after: &str) -> pb::Change {
    pb::Change {
        key: format!("/registry/{key}").into(),
        before: version(before),
        after: version(after),
        ..Default::default()
    }
}

pub(crate) fn columns<const N: usize>(row: &str) -> [&str; N] {
    row.split('|').map(str::trim).collect::<Vec<_>>().try_into().expect(row)
}

pub(crate) fn everything() -> KeySelection {
    KeySelection::prefix(KubeRegistry::new(KubeRegistry::STANDARD), "")
}
