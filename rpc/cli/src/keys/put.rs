//! `sternpost put`: writes one key, also as a compare-and-swap or with a time to live.

use std::io::{self, IsTerminal, Read};
use std::time::Duration;

use bytes::Bytes;
use clap::{Arg, ArgMatches, Command};
use objects::escaped_line;
use rpc_state::units::duration;
use rpc_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use rpc_wire::pb::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse,
    RangeRequest, RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};

use super::error::{KeyError, note};
use super::output::KeyPrinter;
use super::session::{self, Session};
use super::{command, number, switch};

/// Endless input fails here, far above the limit of any usual server.
const INPUT_BYTES_MAX: u64 = 256 << 20;

const HELP: &str = "--if-revision takes the mod_revision that `sternpost get KEY -o json` prints.
After a conflict nothing is written, the current revision is named, and the exit code is 3.";

/// Why the value of `--ttl` is refused.
#[derive(Debug, thiserror::Error)]
#[error("write a positive number of whole seconds, such as 30s or 2h")]
struct BadTtl;

pub(crate) fn arguments() -> Command {
    let lease = Arg::new("lease").long("lease").value_name("ID").value_parser(|id: &str| i64::from_str_radix(id, 16));
    let ttl = Arg::new("ttl").long("ttl").value_name("DURATION").value_parser(parse_ttl);
    let own = [
        Arg::new("KEY").required(true).help("The key"),
        Arg::new("VALUE").allow_negative_numbers(true).help("The value [default: all of standard input]"),
        number("if-revision", "Write only if the key was last changed at this revision; 0 means only if missing"),
        ttl.conflicts_with("lease").help("Let the key expire after this time, through a new lease"),
        lease.help("Attach the key to this lease, in hexadecimal"),
        switch("prev-kv", "Print the previous key and value too"),
        switch("ignore-value", "Keep the key's value").conflicts_with("VALUE"),
        switch("ignore-lease", "Keep the key's lease").conflicts_with_all(["lease", "ttl"]),
    ];
    command("put", own).about("Write a key").after_help(HELP)
}

fn parse_ttl(text: &str) -> Result<i64, BadTtl> {
    let seconds = duration::in_units(text, Duration::from_secs(1)).map_err(|_| BadTtl)?;
    i64::try_from(seconds).ok().filter(|seconds| *seconds > 0).ok_or(BadTtl)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), KeyError> {
    let ignore_value = matches.get_flag("ignore-value");
    let value = match matches.get_one::<String>("VALUE") {
        Some(value) => value.clone().into(),
        None if ignore_value => Bytes::new(),
        None => read_value()?,
    };
    let put = PutRequest {
        key: matches.get_one::<String>("KEY").cloned().unwrap_or_default().into(),
        value,
        lease: matches.get_one("lease").copied().unwrap_or_default(),
        prev_kv: matches.get_flag("prev-kv"),
        ignore_value,
        ignore_lease: matches.get_flag("ignore-lease"),
    };

    session::run(matches, async |session| {
        let written = match matches.get_one("ttl") {
            Some(seconds) => write_with_ttl(session, put, *seconds).await?,
            None => write(session, put).await?,
        };

        let mut printer = KeyPrinter::new();
        printer.line("OK")?;
        if let Some(previous) = &written.prev_kv {
            printer.key_and_value(previous)?;
        }
        printer.flush()
    })
}

/// Empty input is refused, as in etcdctl: a failed command before a pipe must not blank the key.
fn read_value() -> Result<Bytes, KeyError> {
    if io::stdin().is_terminal() {
        note("reading the value from the terminal; Ctrl-D ends it");
    }

    let mut value = Vec::new();
    io::stdin().take(INPUT_BYTES_MAX + 1).read_to_end(&mut value).map_err(KeyError::Input)?;
    match value.len() as u64 {
        0 => Err(KeyError::NoValue),
        1..=INPUT_BYTES_MAX => Ok(value.into()),
        _ => Err(KeyError::ValueTooLong(INPUT_BYTES_MAX)),
    }
}

async fn write_with_ttl(session: &Session<'_>, put: PutRequest, seconds: i64) -> Result<PutResponse, KeyError> {
    let grant = session.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { ttl: seconds, id: 0 }).await;
    let lease: LeaseGrantResponse = grant.map_err(|refusal| session.failure(refusal))?;

    let written = write(session, PutRequest { lease: lease.id, ..put }).await;
    match &written {
        Ok(_) if lease.ttl > seconds => note(format_args!("the server raised the TTL to {} seconds", lease.ttl)),
        // A revocation would delete the key, if the write was applied.
        Ok(_) | Err(KeyError::OutcomeUnknown(_)) => {}
        // If this fails too, the unused lease expires by itself.
        Err(_) => {
            let revoke = LeaseRevokeRequest { id: lease.id };
            drop(session.call::<_, LeaseRevokeResponse>("/etcdserverpb.Lease/LeaseRevoke", revoke).await);
        }
    }
    written
}

async fn write(session: &Session<'_>, put: PutRequest) -> Result<PutResponse, KeyError> {
    let Some(expected) = session.matches.get_one("if-revision").copied() else {
        return session.call("/etcdserverpb.KV/Put", put).await.map_err(|refusal| session.write_failure(refusal));
    };

    let key = escaped_line(&put.key);
    let answer = session.call("/etcdserverpb.KV/Txn", compare_and_swap(put, expected)).await;
    let answer: TxnResponse = answer.map_err(|refusal| session.write_failure(refusal))?;

    match answer.responses.into_iter().next().and_then(|only| only.response) {
        Some(response_op::Response::ResponsePut(written)) => Ok(written),
        Some(response_op::Response::ResponseRange(found)) => Err(match found.kvs.first() {
            Some(stored) => KeyError::Conflict { key, current: stored.mod_revision },
            None => KeyError::ConflictWithMissing { key },
        }),
        _ => Err(KeyError::OutcomeUnknown("the server's reply lacks the result".to_owned())),
    }
}

/// A missing key compares as revision 0. After a conflict, the same transaction reads the current revision.
fn compare_and_swap(put: PutRequest, expected: i64) -> TxnRequest {
    let compare = Compare {
        key: put.key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(expected)),
        ..Compare::default()
    };
    let read = RangeRequest { key: put.key.clone(), keys_only: true, ..RangeRequest::default() };

    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
        failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(read)) }],
    }
}
