//! Counts the elements of a request's lists before any of them is decoded.
//!
//! Two bytes on the wire can become an operation of over a hundred bytes, so the limit of a message's size does not
//! bound its memory. The count follows the schema of the .proto files, at any depth, and allocates nothing for an
//! element. The JSON gateway only translates text to wire bytes, so its requests are counted here too.

use std::task::{Context, Poll};

use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use tokio::task::futures::TaskLocalFuture;
use tonic::Status;
use tonic::server::NamedService;
use tower::Service;

use super::nested::take_length;
use crate::json::schema::{FieldKind, MessageSchema};
use crate::status;

/// The limit for all lists of a request together, except for a transaction.
const ELEMENTS_MAX: usize = 1024;

/// The limit for all lists of a transaction together, as a multiple of the limit for one list. etcd limits only each
/// path through nested transactions, and there can be tens of thousands of paths.
const LISTS: usize = 8;

tokio::task_local! {
    /// tonic makes a codec without arguments, so the server's setting reaches it through the call's task.
    static TXN_ELEMENTS_MAX: usize;
}

/// A service whose transactions are decoded within the limit that follows from `--max-txn-ops`.
#[derive(Clone, Debug)]
pub struct TxnLimit<S> {
    service: S,
    elements_max: usize,
}

impl<S> TxnLimit<S> {
    pub fn new(service: S, ops_max: usize) -> TxnLimit<S> {
        TxnLimit { service, elements_max: ops_max.saturating_mul(LISTS) }
    }
}

impl<S: NamedService> NamedService for TxnLimit<S> {
    const NAME: &'static str = S::NAME;
}

impl<R, S: Service<R>> Service<R> for TxnLimit<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = TaskLocalFuture<usize, S::Future>;

    fn poll_ready(&mut self, task: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(task)
    }

    fn call(&mut self, request: R) -> Self::Future {
        TXN_ELEMENTS_MAX.scope(self.elements_max, self.service.call(request))
    }
}

/// Refuses a message of the type `U` if it is a request with too many elements. A reply may have any number.
pub(super) fn check<U: 'static>(message: &[u8], is_txn: bool) -> Result<(), Status> {
    let Some(schema) = MessageSchema::of_request_with_lists::<U>() else { return Ok(()) };
    let limit = TXN_ELEMENTS_MAX.try_with(|limit| *limit).unwrap_or(ELEMENTS_MAX);

    if !has_more_elements(schema, message, limit)? {
        return Ok(());
    }
    Err(if is_txn { status::too_many_ops(limit) } else { status::lists_too_long(limit) })
}

/// True if all lists together have more than `limit` elements. A field that comes twice counts twice.
fn has_more_elements(mut schema: &'static MessageSchema, mut rest: &[u8], limit: usize) -> Result<bool, Status> {
    // An element takes at least one byte.
    if rest.len() <= limit {
        return Ok(false);
    }

    // What is left of the enclosing messages. Messages nest without end only through lists, so the limit bounds it.
    let mut outer = Vec::new();
    let mut count = 0;
    while count <= limit {
        if rest.is_empty() {
            let Some(enclosing) = outer.pop() else { return Ok(false) };
            (schema, rest) = enclosing;
            continue;
        }

        let (number, wire) = decode_key(&mut rest).map_err(status::unreadable)?;
        let field = schema.0.iter().find(|field| field.number == number);
        let elements = usize::from(field.is_some_and(|field| field.repeated));
        if wire != WireType::LengthDelimited {
            skip_field(wire, number, &mut rest, DecodeContext::default()).map_err(status::unreadable)?;
            count += elements;
            continue;
        }

        let length = take_length(&mut rest)?;
        let (content, after) = rest.split_at(length);
        rest = after;
        count += match field.map(|field| field.kind) {
            Some(FieldKind::Message(inner)) => {
                outer.push((schema, rest));
                schema = inner;
                rest = content;
                elements
            }
            None | Some(FieldKind::Bytes | FieldKind::String) => elements,
            // Packed numbers: each ends with a byte below 128.
            Some(_) => content.iter().filter(|byte| **byte < 0x80).count(),
        };
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::pb::etcdserverpb::request_op::Request;
    use crate::pb::etcdserverpb::{Compare, MemberAddRequest, RequestOp, TxnRequest, TxnResponse, WatchRequest};

    #[track_caller]
    fn check_count<U: 'static>(message: &[u8], count: usize) {
        let schema = MessageSchema::of_request_with_lists::<U>().expect("it has lists");
        let has_more = |limit| has_more_elements(schema, message, limit).expect("well formed");
        assert_eq!([has_more(count - 1), has_more(count)], [true, false]);
    }

    #[test]
    fn elements_are_counted_at_any_depth_in_any_encoding_and_across_duplicates() {
        let compare = vec![Compare { key: "a key".into(), ..Compare::default() }; 2];
        let inner = TxnRequest { compare, failure: vec![RequestOp::default()], ..TxnRequest::default() };
        let op = RequestOp { request: Some(Request::RequestTxn(inner)) };
        let txn = TxnRequest { success: vec![op; 2], ..TxnRequest::default() }.encode_to_vec();
        check_count::<TxnRequest>(&txn, 8);
        check_count::<TxnRequest>(&txn.repeat(2), 16);

        // `create_request` with two packed filters, of which one takes two bytes, and one filter that is not packed.
        let watch = [0x0a, 7, 0x2a, 3, 0, 0x81, 1, 0x28, 1];
        check_count::<WatchRequest>(&watch.repeat(2), 6);
        // Two peer URLs, and an unknown field.
        check_count::<MemberAddRequest>(&[0x0a, 0, 0x0a, 1, b'a', 0x7a, 2, 0x0a, 0], 2);
    }

    #[test]
    fn a_reply_is_not_limited() {
        assert!(check::<TxnResponse>(&[0x1a, 0].repeat(ELEMENTS_MAX + 1), false).is_ok());
    }
}
