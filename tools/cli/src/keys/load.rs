//! `sternpost load`: writes the keys of a file.
//!
//! Only the last of four steps writes, and each reads the keys from a temporary file:
//!
//! 1. Read the file, and check it.
//! 2. Compare it with the store, and print the changes.
//! 3. Rehearse each transaction with a condition that fails. The server still checks its size and the user's rights.
//! 4. Raise the revision for a Kubernetes cluster, and write. Each put is guarded by the `mod_revision` of step 2.

use std::fs::File;
use std::io::{self, IsTerminal, stdin};
use std::path::PathBuf;

use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::request_op::Request;
use rpc_wire::pb::etcdserverpb::response_op::Response;
use rpc_wire::pb::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::status;
use serde_json::error::Category;
use serde_json::json;
use tonic::Status;
use tools_undo::LeasedKeys;

use super::bump::{self, BumpRefusal, SYSTEM_NAMESPACE};
use super::cluster_prefixes::ClusterPrefixes;
use super::json::KeyJson;
use super::output::KeyPrinter;
use super::pages::PAGE_BYTES_MAX;
use super::put::revision_is;
use super::spool::KeySpool;
use super::{KeyFlags, file, misplaced};
use crate::client::{self, Client};
use crate::console::{conclude, confirm, counted, print_reply, prints_json};
use crate::error::{CommandError, note};
use crate::interruption::CaughtSignals;
use crate::progress::ProgressLine;

/// The limits of one transaction, unless the server has lower ones. A larger value has a transaction of its own.
const TXN_KEYS: usize = 128;
const TXN_BYTES: usize = 1 << 20;
/// No key has this `mod_revision`.
const NO_REVISION: i64 = -1;
/// The providers of Kubernetes whose values can be decrypted under any key.
const MOVABLE_ENCRYPTION: [&[u8]; 2] = [b"aescbc:", b"secretbox:"];

const HELP: &str = "Checks the whole file and the user's rights, and prints each key that it creates or overwrites.
If a key has another value, it asks at a terminal, and otherwise writes nothing. It deletes no key.
A key that has or had a lease needs --leased or --skip-leased; Kubernetes' events and master leases are left out unasked.
It refuses a Kubernetes object under a key that contradicts its namespace or name.
For a Kubernetes cluster, it raises the revision above that of the dump.
A large file takes several transactions. After a failure, the same command writes the rest.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct LoadArgs {
    /// The output of `sternpost dump` or `etcdctl get -w json`; - is standard input
    file: PathBuf,
    /// Write the keys under this prefix, in place of the old one
    #[arg(long)]
    prefix: Option<String>,
    /// The part of each key that --prefix replaces [default: the prefix of the dump]
    #[arg(long, value_name = "PREFIX", requires = "prefix")]
    old_prefix: Option<String>,
    /// Overwrite keys that have another value, without asking
    #[arg(short = 'y', long, visible_alias = "yes")]
    overwrite: bool,
    /// Keep keys that have another value, and create only the missing ones
    #[arg(long, conflicts_with = "overwrite")]
    skip_existing: bool,
    /// Also write keys that have or had a lease; a created one never expires
    #[arg(long)]
    leased: bool,
    /// Leave out keys that have or had a lease
    #[arg(long, conflicts_with = "leased")]
    skip_leased: bool,
    /// Leave the store's revision as it is; then restart the controllers and kubelets of a loaded cluster
    #[arg(long)]
    no_bump: bool,
    /// Raise the revision even beyond the clock's; earlier snapshots then restore below what clients have seen
    #[arg(long, conflicts_with = "no_bump")]
    force_bump: bool,
    /// Only print the changes; needs no right to write
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: KeyFlags,
}

/// Why a file is not loaded.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("it is not plain JSON, without comments, in UTF-8, or in UTF-16 with a byte order mark: {0}")]
    Syntax(serde_json::Error),
    #[error("it is empty or cut off: {0}")]
    Cut(serde_json::Error),
    #[error("{0}")]
    Content(serde_json::Error),
    #[error("the key {0} stands twice in the file")]
    Repeated(String),
    #[error(
        "the key {key} does not begin with the prefix '{prefix}'; correct the key, the file's prefix or --old-prefix"
    )]
    Outside { key: String, prefix: String },
    #[error("it names no prefix that --prefix could replace; add --old-prefix, which may be empty")]
    NoPrefix,
    #[error("only one of the prefixes '{old}' and '{new}' ends with a slash; give --old-prefix and --prefix alike")]
    OneSlash { old: String, new: String },
    #[error(
        "the value of {0} is encrypted for its key, so no apiserver could read it under another; keep the prefix, or \
         leave such keys out with `dump --except` and copy their objects with kubectl"
    )]
    Encrypted(String),
    #[error(
        "{key} would hold {object}, and an apiserver would take it for the original; copy objects to another \
         namespace or name with kubectl, or leave this one out with `dump --except`"
    )]
    Misplaced { key: String, object: String },
    #[error(
        "its Kubernetes cluster was at revision {seen}, and would miss changes at the store's revision {current}: \
         {cause}; or give --no-bump, and restart the cluster's controllers and kubelets"
    )]
    LowerRevision { seen: i64, current: i64, cause: BumpRefusal },
    #[error("the key {0} would become empty")]
    Emptied(String),
    #[error("{0} would be overwritten: give --overwrite, or --skip-existing to create only the missing keys")]
    Unconfirmed(String),
    #[error(
        "it has no values, as after etcdctl's --keys-only, and would write {0} without one; --skip-existing creates \
         the missing keys all the same"
    )]
    NoValues(String),
    #[error("{0} with a lease would be left out: give --leased to write such keys without one, or --skip-leased")]
    Leased(String),
    #[error("{0} has changed since it was compared")]
    Conflict(String),
    #[error("interrupted")]
    Interrupted,
    #[error("{keys}: {cause}")]
    Refused { keys: String, cause: CommandError },
    #[error(transparent)]
    Command(#[from] CommandError),
}

impl LoadError {
    /// True if the server may still commit a transaction.
    fn leaves_doubt(&self) -> bool {
        matches!(self, LoadError::Interrupted | LoadError::Refused { cause: CommandError::OutcomeUnknown(_), .. })
    }
}

impl From<serde_json::Error> for LoadError {
    fn from(error: serde_json::Error) -> LoadError {
        match error.classify() {
            Category::Syntax => LoadError::Syntax(error),
            Category::Eof => LoadError::Cut(error),
            Category::Data | Category::Io => LoadError::Content(error),
        }
    }
}

/// The keys of a checked file.
struct WantedKeys {
    given: KeySpool,
    old_prefix: String,
    new_prefix: String,
    lack_values: bool,
    has_cluster: bool,
    clusters: ClusterPrefixes,
    revision: Option<i64>,
}

impl WantedKeys {
    /// The keys under their new prefix.
    fn all(&mut self) -> io::Result<impl Iterator<Item = io::Result<KeyValue>>> {
        let renamed = |stored: KeyValue| KeyValue {
            key: moved(&stored.key, &self.old_prefix, &self.new_prefix).into(),
            ..stored
        };
        Ok(self.given.keys()?.map(move |stored| stored.map(renamed)))
    }

    /// The keys of `changes`, which has them in the same order, with their values.
    fn changed(&mut self, changes: &mut KeySpool) -> io::Result<impl Iterator<Item = io::Result<KeyValue>>> {
        let mut all = self.all()?;
        Ok(changes.keys()?.map(move |change| {
            let change = change?;
            let wanted = all.find(|wanted| !wanted.as_ref().is_ok_and(|wanted| wanted.key != change.key));
            Ok(KeyValue { value: wanted.expect("each change is of a wanted key")?.value, ..change })
        }))
    }
}

/// What differs between the file and the store.
struct Comparison {
    /// The keys to write, without values, each with the `mod_revision` and lease that it has now.
    changes: KeySpool,
    overwrites: u64,
    /// The keys that are left out for a lease, and that nobody renews by routine.
    leased: u64,
    creates_cluster: bool,
    /// The store's revision.
    revision: i64,
}

/// What the transactions of a step do with their keys.
#[derive(Clone, Copy, PartialEq)]
enum LoadStep {
    Compare,
    Rehearse,
    Write,
}

pub(crate) fn run(args: &LoadArgs) -> Result<(), CommandError> {
    let mut written = 0;
    let outcome = read_file(args).and_then(|keys| {
        client::run(&args.common.connection, async |client| Ok(load(client, keys, args, &mut written).await))?
    });

    outcome.map_err(|error| match error {
        LoadError::Command(error) => error,
        error if written > 0 || error.leaves_doubt() => {
            let at_least = if error.leaves_doubt() { "at least " } else { "" };
            format!(
                "{error}; wrote {at_least}{} before that: run the command again for the rest",
                counted(written, "key")
            )
            .into()
        }
        error => format!("nothing was loaded from {}: {error}", args.file.display()).into(),
    })
}

fn read_file(args: &LoadArgs) -> Result<WantedKeys, LoadError> {
    let mut given = KeySpool::new()?;
    let sink = &mut |stored| given.push(&stored);
    let facts = if args.file.as_os_str() == "-" {
        file::read(stdin().lock(), sink)?
    } else {
        file::read(File::open(&args.file)?, sink)?
    };
    if let Some(key) = given.repeated_key()? {
        return Err(LoadError::Repeated(escaped_line(key)));
    }

    let old_prefix = old_prefix(args, facts.prefix)?;
    let new_prefix = args.prefix.as_ref().unwrap_or(&old_prefix).clone();
    let mut has_cluster = false;
    let mut clusters = ClusterPrefixes::default();
    for stored in given.keys()? {
        let stored = stored?;
        let key = match stored.key.strip_prefix(old_prefix.as_bytes()) {
            None => return Err(LoadError::Outside { key: escaped_line(stored.key), prefix: old_prefix }),
            Some([]) if new_prefix.is_empty() => return Err(LoadError::Emptied(escaped_line(stored.key))),
            Some(rest) => [new_prefix.as_bytes(), rest].concat(),
        };
        if new_prefix != old_prefix && is_encrypted_for_key(&stored.value) {
            return Err(LoadError::Encrypted(escaped_line(stored.key)));
        }
        has_cluster |= key.ends_with(SYSTEM_NAMESPACE);
        clusters.learn(&key);
    }
    // This needs all clusters of the file.
    for stored in given.keys()? {
        let stored = stored?;
        let key = moved(&stored.key, &old_prefix, &new_prefix);
        if let Some(object) = misplaced::object(&stored, &key, &clusters) {
            return Err(LoadError::Misplaced { key: escaped_line(key), object });
        }
    }

    if facts.is_partial {
        note("the file has only a part of its range: etcdctl ran with --limit");
    }
    if facts.lacks_values {
        note("all values in the file are empty, as after etcdctl's --keys-only");
    }
    Ok(WantedKeys {
        given,
        old_prefix,
        new_prefix,
        lack_values: facts.lacks_values,
        has_cluster,
        clusters,
        revision: facts.revision,
    })
}

fn moved(key: &[u8], old_prefix: &str, new_prefix: &str) -> Vec<u8> {
    [new_prefix.as_bytes(), key.get(old_prefix.len()..).expect("each key has the old prefix")].concat()
}

fn is_encrypted_for_key(value: &[u8]) -> bool {
    let provider = value.strip_prefix(b"k8s:enc:");
    provider.is_some_and(|provider| !MOVABLE_ENCRYPTION.iter().any(|movable| provider.starts_with(movable)))
}

/// Refuses the usual slips with `--prefix`, since `load` creates keys without asking.
fn old_prefix(args: &LoadArgs, of_file: Option<String>) -> Result<String, LoadError> {
    let old = args.old_prefix.clone().or(of_file);
    let Some(new) = &args.prefix else { return Ok(old.unwrap_or_default()) };
    let old = old.ok_or(LoadError::NoPrefix)?;
    if !old.is_empty() && !new.is_empty() && old.ends_with('/') != new.ends_with('/') {
        return Err(LoadError::OneSlash { old: escaped_line(old), new: escaped_line(new) });
    }
    Ok(old)
}

async fn load(
    client: &mut Client,
    mut wanted: WantedKeys,
    args: &LoadArgs,
    written: &mut u64,
) -> Result<(), LoadError> {
    let WantedKeys { lack_values, has_cluster, revision: seen, .. } = wanted;
    let Comparison { mut changes, overwrites, leased, creates_cluster, revision: current } =
        compare(client, &mut wanted, args).await?;
    let creations = changes.count - overwrites;
    let kept = wanted.given.count - changes.count;
    let plan = json!({"create": creations, "overwrite": overwrites, "leave": kept});
    print_reply(format_args!("{creations} to create, {overwrites} to overwrite, {kept} to leave"), &plan, &plan)?;
    let must_raise = has_cluster && !args.no_bump && seen.map_or(creates_cluster, |seen| current < seen);
    if leased > 0 && !args.skip_leased {
        return Err(LoadError::Leased(counted(leased, "key")));
    }
    if args.dry_run {
        if must_raise {
            if let Some(seen) = seen
                && !args.force_bump
            {
                bump::check_clock(seen).map_err(|cause| LoadError::LowerRevision { seen, current, cause })?;
            }
            note("would raise the store's revision beyond 32 bits, which cannot be undone; --no-bump keeps it");
        }
        return Ok(());
    }

    if lack_values && changes.count > 0 && !args.skip_existing {
        return Err(LoadError::NoValues(counted(changes.count, "key")));
    }
    let must_ask = overwrites > 0 && !args.overwrite;
    if must_ask && !stdin().is_terminal() {
        return Err(LoadError::Unconfirmed(counted(overwrites, "key")));
    }

    let count = changes.count;
    in_transactions(client, wanted.changed(&mut changes)?, count, LoadStep::Rehearse, |_, _| Ok(())).await?;
    if must_ask {
        confirm(&format!("Overwrite {}?", counted(overwrites, "key")), "nothing was written").await?;
    }

    match seen {
        _ if !must_raise => {}
        Some(seen) => {
            let raised = bump::raise_above(client, seen, args.force_bump).await;
            raised.map_err(|cause| LoadError::LowerRevision { seen, current, cause })?;
        }
        None => bump::raise_blindly(client, current).await,
    }

    let mut signals = CaughtSignals::catch()?;
    let writing = in_transactions(client, wanted.changed(&mut changes)?, count, LoadStep::Write, |batch, reply| {
        if !reply.succeeded {
            return Err(LoadError::Conflict(named(batch)));
        }
        *written += batch.len() as u64;
        Ok(())
    });
    signals.unless_interrupted(writing).await.ok_or(LoadError::Interrupted)??;
    if has_cluster && creations > 0 {
        note(
            "if this brings deleted objects back, restart the cluster's controller managers before its apiservers: a \
             garbage collector remembers deleted owners, and would delete their ReplicaSets and pods",
        );
    }
    conclude(format!("wrote {}", counted(*written, "key")), &json!({"result": "wrote", "keys": written}));
    Ok(())
}

async fn compare(client: &mut Client, keys: &mut WantedKeys, args: &LoadArgs) -> Result<Comparison, LoadError> {
    let mut compared =
        Comparison { changes: KeySpool::new()?, overwrites: 0, leased: 0, creates_cluster: false, revision: 0 };
    let mut printer = KeyPrinter::new();
    let leased = if args.leased { LeasedKeys::Write } else { LeasedKeys::Withhold };

    let count = keys.given.count;
    let clusters = std::mem::take(&mut keys.clusters);
    in_transactions(client, keys.all()?, count, LoadStep::Compare, |batch, reply| {
        compared.revision = reply.header.map_or(0, |header| header.revision);
        for (wanted, found) in batch.iter().zip(reply.responses) {
            let Some(Response::ResponseRange(mut found)) = found.response else {
                return Err(CommandError::from("the server's reply lacks a result").into());
            };
            let found = found.kvs.pop();
            if found.as_ref().is_some_and(|stored| stored.value == wanted.value) {
                continue;
            }

            let exists = found.is_some();
            let KeyValue { mod_revision, lease, .. } = found.unwrap_or_default();
            if exists && args.skip_existing {
                printer.line(plan_line("skip", &wanted.key, None))?;
            } else if let Some(objection) = leased.objection(wanted.lease, lease) {
                printer.line(plan_line("skip", &wanted.key, Some(objection.to_string())))?;
                compared.leased += u64::from(!clusters.is_routine(wanted));
            } else {
                printer.line(plan_line(if exists { "overwrite" } else { "create" }, &wanted.key, None))?;
                compared.overwrites += u64::from(exists);
                compared.creates_cluster |= !exists && wanted.key.ends_with(SYSTEM_NAMESPACE);
                compared.changes.push(&KeyValue {
                    key: wanted.key.clone(),
                    mod_revision,
                    lease,
                    ..KeyValue::default()
                })?;
            }
        }
        Ok(printer.flush()?)
    })
    .await?;
    Ok(compared)
}

fn plan_line(action: &str, key: &[u8], reason: Option<String>) -> String {
    if !prints_json() {
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        return format!("{action:<10}{}{reason}", escaped_line(key));
    }

    let mut object = KeyJson::default();
    object.insert("action", action);
    object.insert_key(key);
    object.insert("reason", reason);
    object.text()
}

/// Sends the keys in transactions that the server accepts, and gives each with its reply to `answered`.
async fn in_transactions(
    client: &mut Client,
    mut unread: impl Iterator<Item = io::Result<KeyValue>>,
    key_count: u64,
    step: LoadStep,
    mut answered: impl FnMut(&[KeyValue], TxnResponse) -> Result<(), LoadError>,
) -> Result<(), LoadError> {
    let all = usize::try_from(key_count).ok();
    let mut progress = ProgressLine::new(if step == LoadStep::Write { "wrote" } else { "checked" }, "keys");
    let mut waiting = Vec::<KeyValue>::new();
    let mut keys_max = TXN_KEYS;
    let mut done = 0;

    loop {
        let mut bytes: usize = waiting.iter().map(|stored| stored.value.len()).sum();
        while waiting.len() < keys_max
            && bytes < TXN_BYTES
            && let Some(stored) = unread.next().transpose()?
        {
            bytes += stored.value.len();
            waiting.push(stored);
        }
        if waiting.is_empty() {
            return Ok(());
        }

        let batch = waiting.get(..keys_max).unwrap_or(&waiting);
        let count = batch.len();
        // Only a comparison has a large reply: the stored values.
        client.calls.limit_replies(if count > 1 { PAGE_BYTES_MAX } else { usize::MAX });
        match client.ask("/etcdserverpb.KV/Txn", transaction(batch, step)).await {
            Ok(reply) => answered(batch, reply)?,
            Err(refusal) if count > 1 && is_too_large(&refusal) => {
                keys_max = count / 2;
                continue;
            }
            Err(refusal) => {
                let cause =
                    if step == LoadStep::Write { client.write_failure(refusal) } else { client.explain(refusal) };
                return Err(LoadError::Refused { keys: named(batch), cause });
            }
        }

        waiting.drain(..count);
        // One large value must not leave all later transactions small.
        keys_max = TXN_KEYS.min(keys_max + 1);
        done += count;
        // The comparison prints its keys.
        if step != LoadStep::Compare {
            progress.show(done, all);
        }
    }
}

fn is_too_large(refusal: &Status) -> bool {
    status::is_request_too_large(refusal) || status::has_too_many_ops(refusal) || status::is_reply_too_large(refusal)
}

fn transaction(batch: &[KeyValue], step: LoadStep) -> TxnRequest {
    let mut txn = TxnRequest::default();
    for KeyValue { key, value, mod_revision, lease, .. } in batch.iter().cloned() {
        let request = if step == LoadStep::Compare {
            Request::RequestRange(RangeRequest { key, ..RangeRequest::default() })
        } else {
            txn.compare
                .push(revision_is(key.clone(), if step == LoadStep::Write { mod_revision } else { NO_REVISION }));
            Request::RequestPut(PutRequest { key, value, ignore_lease: lease != 0, ..PutRequest::default() })
        };
        txn.success.push(RequestOp { request: Some(request) });
    }
    txn
}

fn named(batch: &[KeyValue]) -> String {
    match batch {
        [first, .., last] => format!("a key from {} to {}", escaped_line(&first.key), escaped_line(&last.key)),
        _ => batch.iter().map(|only| escaped_line(&only.key)).collect(),
    }
}
