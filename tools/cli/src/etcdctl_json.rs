//! The parts of replies as `etcdctl -w json` prints them: bytes in base64, and IDs as decimal numbers.

use base64::prelude::{BASE64_STANDARD, Engine};
use rpc_wire::pb::etcdserverpb::{Member, ResponseHeader};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::{Value, json};

/// Go leaves the empty fields of a protobuf message out.
pub(crate) fn message(mut fields: Value) -> Value {
    let empty = [json!(null), json!(0), json!(false), json!(""), json!([])];
    if let Some(fields) = fields.as_object_mut() {
        fields.retain(|_, value| !empty.contains(value));
    }
    fields
}

pub(crate) fn header(header: Option<ResponseHeader>) -> Value {
    let ResponseHeader { cluster_id, member_id, revision, raft_term } = header.unwrap_or_default();
    message(json!({"cluster_id": cluster_id, "member_id": member_id, "revision": revision, "raft_term": raft_term}))
}

/// A reply with its header.
pub(crate) fn reply(of: Option<ResponseHeader>, fields: Value) -> Value {
    joined(json!({"header": header(of)}), message(fields))
}

/// The client's own types for leases have the fields of the header beside the others.
pub(crate) fn lease_reply(of: Option<ResponseHeader>, fields: Value) -> Value {
    joined(header(of), fields)
}

fn joined(mut object: Value, more: Value) -> Value {
    if let (Some(fields), Value::Object(more)) = (object.as_object_mut(), more) {
        fields.extend(more);
    }
    object
}

pub(crate) fn bytes(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

pub(crate) fn key_value(stored: &KeyValue) -> Value {
    message(json!({
        "key": bytes(&stored.key),
        "create_revision": stored.create_revision,
        "mod_revision": stored.mod_revision,
        "version": stored.version,
        "value": bytes(&stored.value),
        "lease": stored.lease,
    }))
}

pub(crate) fn member(member: &Member) -> Value {
    message(json!({
        "ID": member.id,
        "name": member.name,
        "peerURLs": member.peer_ur_ls,
        "clientURLs": member.client_ur_ls,
        "isLearner": member.is_learner,
    }))
}
