//! JSON both ways, against the generated messages.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use prost::Message;
use storage::fs::sim::Prng;

use super::*;
use crate::METHODS;
use crate::pb::etcdserverpb as pb;

const TXN: &str = concat!(
    r#"{"compare":[{"result":"LESS","target":"MOD","key":"YQ==","mod_revision":"-5"}],"success":["#,
    r#"{"request_put":{"key":"YQ==","value":"+/8=","lease":"9223372036854775807","prev_kv":true}},{"request_txn":{}}]}"#
);

fn request(path: &str) -> &'static MessageSchema {
    ROUTES.iter().find(|route| route.path == path).unwrap().request
}

#[test]
fn every_call_of_etcd_but_range_stream_has_a_path() {
    let calls =
        METHODS.iter().flat_map(|(service, methods)| methods.iter().map(move |method| format!("/{service}/{method}")));
    let unrouted = |call: &String| {
        !call.starts_with("/grpc.")
            && !call.starts_with("/sternpost.")
            && !ROUTES.iter().any(|route| route.call == call)
    };
    assert_eq!(calls.filter(unrouted).collect::<Vec<_>>(), ["/etcdserverpb.KV/RangeStream"]);
}

#[test]
fn a_message_comes_back_as_the_same_json_wherever_it_is_cut() {
    let schema = request("/kv/txn");
    let encoded = pb::TxnRequest::decode(&to_message(schema, TXN.as_bytes()).unwrap()[..]).unwrap().encode_to_vec();
    for cut in 0..encoded.len() {
        let mut out = String::new();
        let mut writer = ObjectWriter::begin(schema, &mut out);
        let used = writer.fields(&encoded[..cut], &mut out);
        writer.fields(&encoded[used..], &mut out);
        writer.end(&mut out);
        assert_eq!(out, TXN);
    }
}

#[test]
fn other_spellings_mean_the_same() {
    let read = |json: &str| to_message(request("/kv/range"), json.as_bytes()).unwrap();
    assert_eq!(
        read(r#"{"key":null,"rangeEnd":"-_\n8","limit":1e2,"new":[{"a":1}],"sort_order":2,"sort_target":"NEW"}"#),
        read(r#"{"range_end":"+/8=","limit":"100","sort_order":"DESCEND"}"#)
    );
}

#[test]
fn a_wrong_value_is_refused_and_not_repeated() {
    let deep = r#"{"success":[{"request_txn":"#.repeat(10_000);
    for (path, json) in [
        ("/auth/authenticate", r#"{"password":4711}"#),
        ("/auth/authenticate", r#""4711""#),
        ("/kv/range", r#"{"limit":4711.5}"#),
        ("/kv/range", r#"{"limit":"9223372036854775808"}"#),
        ("/kv/range", r#"{"key":"4711!"}"#),
        ("/kv/range", r#"{"key":["4711"]}"#),
        ("/kv/txn", r#"{"success":{}}"#),
        ("/kv/txn", r#"{"success":[{"request_put":{},"request_range":{}}]}"#),
        ("/kv/txn", &deep),
    ] {
        assert!(!to_message(request(path), json.as_bytes()).unwrap_err().to_string().contains("4711"));
    }
}

#[test]
fn objects_are_found_however_the_stream_is_cut() {
    let objects = [r#"{"a":"}\"{\\"}"#, "{}", TXN];
    for size in 1..40 {
        let (mut splitter, mut found) = (ValueSplitter::default(), Vec::new());
        for chunk in objects.join(" \r\n").as_bytes().chunks(size) {
            splitter.push(chunk);
            found.extend(std::iter::from_fn(|| splitter.next_value()));
        }
        assert_eq!(found, objects);
    }
}

#[test]
fn altered_json_is_refused_or_becomes_a_message() {
    let (mut random, mut accepted) = (Prng::new(1), 0);
    for _ in 0..20_000 {
        let mut json = TXN.as_bytes().to_vec();
        let mut index = || random.next_u64() as usize % TXN.len();
        json.swap(index(), index());
        json[index()] = index() as u8;
        let mut splitter = ValueSplitter::default();
        splitter.push(&json);
        if let Some(Ok(encoded)) = splitter.next_value().map(|value| to_message(request("/kv/txn"), &value)) {
            pb::TxnRequest::decode(&encoded[..]).unwrap();
            accepted += 1;
        }
    }
    assert!((100..19_000).contains(&accepted), "{accepted}");
}
