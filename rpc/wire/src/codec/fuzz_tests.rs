//! The fuzz targets of the gateway's JSON and of gRPC's transactions. `tests/simulation/fuzz/README.md` has their rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use bytes::Bytes;
use prost::Message;

use crate::convert;
use crate::json::{ObjectWriter, ROUTES, ValueSplitter, to_message};
use crate::pb::etcdserverpb::TxnRequest;

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 2] = [("gateway", gateway, gateway_seeds), ("grpc-txn", txn, txn_seeds)];

const TXN: &str = concat!(
    r#"{"compare":[{"result":"LESS","target":"MOD","key":"YQ==","mod_revision":"-5"}],"success":["#,
    r#"{"request_put":{"key":"YQ==","value":"+/8=","lease":1e3,"prevKv":true}},"#,
    r#"{"request_txn":{"failure":[{"request_range":{"key":"YQ","limit":5}},{"request_delete_range":{"key":"YQ"}}]}}]}"#
);

/// The input is the number of a route and the length of the body's pieces, each as a u8, and then the body.
fn gateway(input: &[u8]) -> bool {
    let [route, piece_bytes, body @ ..] = input else { return false };
    let schema = ROUTES[usize::from(*route) % ROUTES.len()].request;
    let values = split(body, usize::from(*piece_bytes) + 1);
    assert_eq!(values, split(body, usize::MAX), "the pieces of a body change its meaning");

    let mut is_accepted = false;
    for message in values.iter().filter_map(|value| to_message(schema, value).ok()) {
        let mut json = String::new();
        let mut writer = ObjectWriter::begin(schema, &mut json);
        assert_eq!(writer.fields(&message, &mut json), message.len());
        writer.end(&mut json);
        assert_eq!(to_message(schema, json.as_bytes()).unwrap(), message);
        is_accepted = true;
    }
    is_accepted
}

fn split(body: &[u8], piece_bytes: usize) -> Vec<Bytes> {
    let mut splitter = ValueSplitter::default();
    let mut values = Vec::new();
    for piece in body.chunks(piece_bytes) {
        splitter.push(piece);
        values.extend(std::iter::from_fn(|| splitter.next_value().map(Bytes::from)));
    }
    values
}

fn route_number(path: &str) -> usize {
    ROUTES.iter().position(|route| route.path == path).unwrap()
}

fn gateway_seeds() -> Vec<Vec<u8>> {
    let requests = [
        ("/kv/txn", TXN),
        ("/watch", r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1]}} {"cancel_request":{"watch_id":"1"}}"#),
        ("/auth/user/add", r#"{"name":"a\"}\u00e9","password":null,"options":{"no_password":true},"other":[{}]}"#),
    ];
    requests.map(|(path, body)| [&[route_number(path) as u8, 6], body.as_bytes()].concat()).into()
}

/// The input is a `TxnRequest`. Our decoder must agree with prost's wherever both accept it.
fn txn(input: &[u8]) -> bool {
    let Ok(request) = super::decode::<TxnRequest>(Bytes::copy_from_slice(input)) else { return false };
    if let Ok(expected) = TxnRequest::decode(input) {
        assert_eq!(request, expected);
    }
    convert::txn(request, 128).is_ok()
}

fn txn_seeds() -> Vec<Vec<u8>> {
    vec![to_message(ROUTES[route_number("/kv/txn")].request, TXN.as_bytes()).unwrap()]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 1000));
}
