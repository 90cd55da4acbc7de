//! `sternpost ls`: prints one level of the tree of keys, from the call that gives the web UI its folders.

use clap::Args;
use rpc_wire::pb::sternpost::v1::{LevelRequest, LevelResponse};

use super::KeyFlags;
use super::json::KeyJson;
use super::output::KeyPrinter;
use crate::client;
use crate::console::prints_json;
use crate::error::CommandError;

const HELP: &str = "Prints whole names, one per line. A folder ends with a slash, and stands for all keys below it.
The user needs the right to read all keys that begin with PREFIX. An etcd cannot answer this command.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct LsArgs {
    /// The folder to list [default: the top level]
    prefix: Option<String>,
    #[command(flatten)]
    common: KeyFlags,
}

pub(crate) fn run(args: &LsArgs) -> Result<(), CommandError> {
    let mut request =
        LevelRequest { prefix: args.prefix.clone().unwrap_or_default().into(), ..LevelRequest::default() };

    client::run(&args.common.connection, async |client| {
        let mut printer = KeyPrinter::new();
        loop {
            let level: LevelResponse = client.ask("/sternpost.v1.History/Level", request.clone()).await?;
            for name in &level.names {
                if prints_json() {
                    let mut object = KeyJson::default();
                    object.insert_key(&name.path);
                    printer.line(object.text())?;
                } else {
                    printer.key(&name.path)?;
                }
            }
            if level.next.is_empty() {
                return printer.flush();
            }
            request.from = level.next;
        }
    })
}
