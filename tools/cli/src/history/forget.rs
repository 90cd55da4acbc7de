//! `sternpost forget`: removes the old versions of keys.

use std::io::{IsTerminal, stdin};

use clap::{ArgGroup, Args};
use serde_json::json;
use tools_undo::pb;

use super::HistoryRequest;
use super::arguments::{KeyChoice, OneKey, ServerFlags};
use crate::console::{conclude, confirm, print};
use crate::error::{CommandError, note};

const HELP: &str =
    "An existing key keeps its current value. If the etcd API could still read an old version, the store is compacted past it;
other keys keep their history. Every member then replaces its write-ahead log (WAL) and its database file; the command fails and names
the files if one cannot. It also fails while a member has a set-aside folder, such as etcd-member/, which it does not erase.
Snapshots that were saved before still have the value. Needs the role root.";

const IN_BACKUP: &str = "note: the backup in the bucket keeps the old values; `sternpost backup now --full` and then \
                         `sternpost backup prune URL --before now` remove them, with all earlier moments";

#[derive(Args)]
#[command(after_help = HELP, group = ArgGroup::new("keys").args(["key", "prefix"]).multiple(true).required(true))]
pub(crate) struct ForgetArgs {
    #[command(flatten)]
    keys: OneKey,
    /// All keys that begin with PREFIX, or with KEY
    #[arg(long, conflicts_with_all = ["name", "namespace"])]
    prefix: Option<Option<String>>,
    /// Accept an empty prefix, which means all keys
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    server: ServerFlags,
}

pub(crate) fn run(args: &ForgetArgs) -> Result<(), CommandError> {
    let keys = KeyChoice { may_have_vanished: true, ..args.keys.choice() }.with_prefix(args.prefix.as_ref())?;
    HistoryRequest::new(keys, &args.server, None).run(async |inquiry| {
        // An unset shell variable makes an empty prefix. The selection does not tell, since `--etcd-prefix` narrows it.
        if inquiry.question.keys.prefix == Some("") && !args.yes {
            if !stdin().is_terminal() {
                return Err(
                    "the prefix is empty, so nothing was forgotten; --yes forgets all keys' old versions".into()
                );
            }
            confirm("The prefix is empty. Forget the old versions of all keys?", "nothing was forgotten").await?;
        }
        let pb::Keys { key, range_end, .. } = inquiry.selection.keys.clone();
        let label = inquiry.selection.label();
        // Asked in any case: another member may keep more than this one.
        let reply: pb::ForgetResponse =
            inquiry.client.call("/sternpost.v1.History/Forget", pb::ForgetRequest { key, range_end }).await?;
        if reply.is_backed_up {
            print(inquiry.client.advise(IN_BACKUP))?;
        }
        let below = inquiry.question.note_on_keys_below(inquiry.client).await?;
        if let Some(below) = &below
            && !reply.had_versions
            && !inquiry.selection.is_known(inquiry.client).await?
        {
            return Err(format!("{label} has no history; {below}").into());
        }
        let outcome = match (reply.had_versions, reply.compacted) {
            (true, 0) => format!("forgot the old versions of {label}"),
            (true, to) => format!("forgot the old versions of {label}; compacted the store to revision {to} for that"),
            _ if inquiry.selection.is_known(inquiry.client).await? => format!("{label} has no old versions"),
            // Most likely a typing error, which must not pass for a success. A deleted and compacted key looks the same.
            _ if reply.erased => {
                return Err(format!("{label} has no history; if it ever had a value, no file has it any more").into());
            }
            _ => format!("{label} has no history"),
        };
        if !reply.erased {
            return Err(format!(
                "{outcome}, but old values may still be in base.redb and the log: the server runs an earlier \
                 release; upgrade it and run forget again"
            )
            .into());
        }
        let pb::ForgetResponse { had_versions, compacted, is_backed_up, .. } = reply;
        let json = json!({"had_versions": had_versions, "compacted": compacted, "is_backed_up": is_backed_up});
        conclude(format!("{outcome}; no file has an old value of it any more"), &json);
        below.iter().for_each(|below| note(format_args!("note: {below}")));
        Ok(())
    })
}
