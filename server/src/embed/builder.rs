//! The choices that a program has before its server starts.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::Options;
use storage::fs::RealFs;
use tools_cli::Stop;

use super::process::{Ending, Host, ServerProcess};
use super::{Server, StartError};
use crate::flags::{self, Settings};

/// The description of a server that is about to start; see [`Server::builder`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `start`"]
pub struct ServerBuilder {
    data_dir: PathBuf,
    flags: Vec<String>,
}

impl ServerBuilder {
    pub(super) fn new(data_dir: &Path) -> ServerBuilder {
        ServerBuilder { data_dir: data_dir.to_owned(), flags: Vec::new() }
    }

    /// Sets `--listen-client-urls`. The default is `http://localhost:2379`; port 0 takes a free port.
    pub fn listen(self, urls: impl AsRef<str>) -> ServerBuilder {
        self.flag(format!("--listen-client-urls={}", urls.as_ref()))
    }

    /// Adds a flag of the program, such as `--auto-compaction-retention=1h`.
    ///
    /// The start refuses flags that change the data directory or name other members. The flags for logging have no
    /// effect.
    pub fn flag(mut self, flag: impl Into<String>) -> ServerBuilder {
        self.flags.push(flag.into());
        self
    }

    /// Starts the server. It accepts calls when this returns.
    ///
    /// Dropping the future cancels the start, and does not block. A replay that has begun runs to its end in the
    /// background, and the next start on that directory waits for it.
    pub async fn start(self) -> Result<Server, StartError> {
        // The program may change its working directory later.
        let data_dir = std::path::absolute(&self.data_dir).unwrap_or(self.data_dir);
        let options = Options::for_directory(&RealFs, &data_dir);
        let connections_max = rpc_net::edge::connections_max_embedded();
        let settings = single_node_settings(&data_dir, &self.flags, connections_max, &options)?;
        if settings.needs_others {
            let why =
                "an embedded server is a single node; leave out --rejoin and the other members of --initial-cluster";
            return Err(StartError::Settings(why.to_owned()));
        }

        let host = Host { fs: Arc::new(RealFs), simulated_disk: None, at_drop: Ending::InOrder };
        let (process, started) = ServerProcess::start(settings, host).await?;
        Ok(Server { process, started })
    }
}

/// The settings of a single node on this directory. `options` are the defaults that the flags change.
pub(crate) fn single_node_settings(
    data_dir: &Path,
    flags: &[String],
    connections_max: usize,
    options: &Options,
) -> Result<Settings, StartError> {
    let path = data_dir.to_str().filter(|path| !path.is_empty());
    let path = path.ok_or_else(|| StartError::Settings(format!("the path {data_dir:?} is empty, or not UTF-8")))?;

    let arguments = [&[format!("--data-dir={path}"), "--replicated=false".to_owned()], flags].concat();
    let settings = flags::parse(&arguments, &[], || Ok(connections_max), &|_| options.clone());
    let settings = settings.map_err(|stop| match stop {
        Stop::Print(_) => StartError::Settings("--help and --version start no server".to_owned()),
        Stop::Usage(text) | Stop::Refused(text) => StartError::Settings(cause_in(&text).to_owned()),
    })?;

    let has_file = flags.iter().any(|flag| flag.trim_start_matches('-').starts_with("config-file"));
    if settings.replica.is_some() {
        return Err(StartError::Settings("only the program runs a replica; leave out --replica-of".to_owned()));
    }
    if has_file || settings.data_dir != data_dir || settings.node.replicated != Some(false) {
        let why =
            "it is a single node with a directory of its own; leave out --data-dir, --replicated and --config-file";
        return Err(StartError::Settings(why.to_owned()));
    }
    Ok(settings)
}

/// The program's complaint, without its name and its usage.
fn cause_in(complaint: &str) -> &str {
    let line = complaint.lines().next().unwrap_or_default();
    line.trim_start_matches("sternpost: ").trim_start_matches("error: ").trim_end_matches("; see --help")
}
