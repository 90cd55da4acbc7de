//! `sternpost put`: writes one key, also as a compare-and-swap or with a time to live.

use std::io::{self, IsTerminal, Read};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use rpc_wire::pb::etcdserverpb::{
    Compare, PutRequest, PutResponse, RangeRequest, RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};
use serde_json::json;
use text::duration;

use super::KeyFlags;
use super::json::KeyJson;
use super::output::{KeyPrinter, Shown};
use crate::arguments::natural;
use crate::client::{self, Client};
use crate::console::{self, OutputStyle};
use crate::error::{CommandError, note};
use crate::etcdctl_json;
use crate::lease::{self, HexLeaseId};

/// Endless input fails here, far above the limit of any usual server.
const INPUT_BYTES_MAX: u64 = 256 << 20;

const HELP: &str = "--if-revision takes the mod_revision that `sternpost get KEY -o json` or --print-revision prints.
After a conflict nothing is written, the current revision is named, and the exit code is 3.";

/// Why the value of `--ttl` is refused.
#[derive(Debug, thiserror::Error)]
#[error("write a positive number of whole seconds, such as 30s or 2h")]
struct BadTtl;

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct PutArgs {
    /// The key
    key: String,
    /// The value [default: all of standard input]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Write only if the key was last changed at this revision; 0 means only if missing
    #[arg(long, value_name = "N", value_parser = natural())]
    if_revision: Option<i64>,
    /// Let the key expire after this time, through a new lease
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl, conflicts_with = "lease")]
    ttl: Option<i64>,
    /// Attach the key to this lease, in hexadecimal
    #[arg(long, value_name = "ID")]
    lease: Option<HexLeaseId>,
    /// Print the revision of the write in place of OK
    #[arg(long)]
    print_revision: bool,
    /// Print the previous key and value too
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's value
    #[arg(long, conflicts_with = "value")]
    ignore_value: bool,
    /// Keep the key's lease
    #[arg(long, conflicts_with_all = ["lease", "ttl"])]
    ignore_lease: bool,
    #[command(flatten)]
    common: KeyFlags,
}

fn parse_ttl(text: &str) -> Result<i64, BadTtl> {
    let seconds = duration::in_units(text, Duration::from_secs(1)).map_err(|_| BadTtl)?;
    i64::try_from(seconds).ok().filter(|seconds| *seconds > 0).ok_or(BadTtl)
}

pub(crate) fn run(args: &PutArgs) -> Result<(), CommandError> {
    let value = match &args.value {
        Some(value) => value.clone().into(),
        None if args.ignore_value => Bytes::new(),
        None => read_value()?,
    };
    let put = PutRequest {
        key: args.key.clone().into(),
        value,
        lease: args.lease.map_or(0, |lease| lease.0),
        prev_kv: args.prev_kv,
        ignore_value: args.ignore_value,
        ignore_lease: args.ignore_lease,
    };

    client::run(&args.common.connection, async |client| {
        let written = match args.ttl {
            Some(seconds) => write_with_ttl(client, put, args.if_revision, seconds).await?,
            None => write(client, put, args.if_revision).await?,
        };

        let mut printer = KeyPrinter::new();
        let revision = written.header.unwrap_or_default().revision;
        match console::style() {
            OutputStyle::Text => {
                printer.line(if args.print_revision { revision.to_string() } else { "OK".to_owned() })?;
                written.prev_kv.iter().try_for_each(|previous| printer.key_and_value(previous))?;
            }
            OutputStyle::Json => {
                let mut object = KeyJson::default();
                object.insert("revision", revision);
                if let Some(previous) = &written.prev_kv {
                    object.insert_object("prev_kv", &KeyJson::of(previous, Shown::KeysAndValues));
                }
                printer.line(object.text())?;
            }
            OutputStyle::EtcdctlJson => {
                let previous = written.prev_kv.as_ref().map(etcdctl_json::key_value);
                printer.line(etcdctl_json::reply(written.header, json!({"prev_kv": previous})).to_string())?;
            }
        }
        printer.flush()
    })
}

/// Empty input is refused, as in etcdctl: a failed command before a pipe must not blank the key.
fn read_value() -> Result<Bytes, CommandError> {
    if io::stdin().is_terminal() {
        note("reading the value from the terminal; Ctrl-D ends it");
    }

    let mut value = Vec::new();
    io::stdin().take(INPUT_BYTES_MAX + 1).read_to_end(&mut value).map_err(CommandError::Input)?;
    match value.len() as u64 {
        0 => Err(CommandError::NoValue),
        1..=INPUT_BYTES_MAX => Ok(value.into()),
        _ => Err(CommandError::ValueTooLong(INPUT_BYTES_MAX)),
    }
}

async fn write_with_ttl(
    client: &Client,
    put: PutRequest,
    expected: Option<i64>,
    seconds: i64,
) -> Result<PutResponse, CommandError> {
    let lease = lease::grant(client, seconds).await?;

    let written = write(client, PutRequest { lease: lease.id, ..put }, expected).await;
    match &written {
        Ok(_) if lease.ttl > seconds => note(format_args!("the server raised the TTL to {} seconds", lease.ttl)),
        // A revocation would delete the key, if the write was applied.
        Ok(_) | Err(CommandError::OutcomeUnknown(_)) => {}
        // If this fails too, the unused lease expires by itself.
        Err(_) => drop(lease::revoke(client, HexLeaseId(lease.id)).await),
    }
    written
}

async fn write(client: &Client, put: PutRequest, expected: Option<i64>) -> Result<PutResponse, CommandError> {
    let Some(expected) = expected else {
        return client.change("/etcdserverpb.KV/Put", put).await;
    };

    let key = escaped_line(&put.key);
    let answer: TxnResponse = client.change("/etcdserverpb.KV/Txn", compare_and_swap(put, expected)).await?;

    match answer.responses.into_iter().next().and_then(|only| only.response) {
        Some(response_op::Response::ResponsePut(written)) => Ok(PutResponse { header: answer.header, ..written }),
        Some(response_op::Response::ResponseRange(found)) => Err(match found.kvs.first() {
            Some(stored) => CommandError::Conflict { key, current: stored.mod_revision },
            None => CommandError::ConflictWithMissing { key },
        }),
        _ => Err(CommandError::OutcomeUnknown("the server's reply lacks the result".to_owned())),
    }
}

/// A missing key compares as revision 0.
pub(super) fn revision_is(key: Bytes, mod_revision: i64) -> Compare {
    Compare {
        key,
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}

/// After a conflict, the same transaction reads the current revision.
fn compare_and_swap(put: PutRequest, expected: i64) -> TxnRequest {
    let compare = revision_is(put.key.clone(), expected);
    let read = RangeRequest { key: put.key.clone(), keys_only: true, ..RangeRequest::default() };

    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
        failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(read)) }],
    }
}
