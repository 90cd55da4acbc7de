//! Uses every public item that `rpc::measured` has released; written by `generate`.

const _: () = { fn call(event: &sternpost::Event) -> bytes::Bytes { rpc::measured::event(event) } };
const _: () = { fn call(keyspace: &sternpost::Keyspace, request: &sternpost::RangeRequest, out: &mut Vec<u8>) -> Result<(), sternpost::Error> { rpc::measured::range(keyspace, request, out) } };
