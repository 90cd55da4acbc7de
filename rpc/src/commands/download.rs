//! Logs in at a running server, and fetches a snapshot.

use std::path::Path;

use clap::{Arg, ArgMatches};
use storage::SnapshotInfo;
use tonic::Status;

use crate::commands::dial::{Trust, dial, runtime};
use crate::commands::snapshot_file;
use crate::past::PastClient;
use crate::wire::pb::etcdserverpb as pb;

/// A user's name and password.
pub(super) struct Login(pb::AuthenticateRequest);

impl Login {
    /// The flags, with etcdctl's names and variables.
    pub(super) fn arguments() -> [Arg; 2] {
        let flag =
            |name: &'static str, variable: &'static str| Arg::new(name).long(name).env(variable).hide_env_values(true);
        [
            flag("user", "ETCDCTL_USER").value_name("NAME[:PASSWORD]").help("The user, if the server has users"),
            flag("password", "ETCDCTL_PASSWORD")
                .value_name("PASSWORD")
                .help("The password; all of --user is then the name"),
        ]
    }

    pub(super) fn of(matches: &ArgMatches) -> Result<Option<Login>, String> {
        let text = |name: &str| matches.get_one::<String>(name).map(String::as_str).filter(|text| !text.is_empty());
        let Some(user) = text("user") else { return Ok(None) };
        let login = text("password").map(|password| (user, password)).or_else(|| user.split_once(':'));
        let (name, password) = login.ok_or("--user needs NAME:PASSWORD, --password or ETCDCTL_PASSWORD")?;
        Ok(Some(Login(pb::AuthenticateRequest { name: name.into(), password: password.into() })))
    }
}

/// Saves the server's snapshot as `file`.
pub(super) fn snapshot(
    endpoint: &str,
    trust: &Trust,
    login: Option<Login>,
    file: &Path,
) -> Result<SnapshotInfo, String> {
    let runtime = runtime()?;
    let client = runtime.block_on(connect(endpoint, trust, login))?;
    let refused = |status| refusal(endpoint, &status);
    snapshot_file::write(file, |append| {
        runtime.block_on(async {
            let mut messages =
                client.stream("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {}).await.map_err(refused)?;
            while let Some(pb::SnapshotResponse { blob, .. }) = messages.message().await.map_err(refused)? {
                append(&blob)?;
            }
            Ok(())
        })
    })
}

/// Connects to the first of the comma-separated endpoints that answers, and logs in. The error is one line.
pub(super) async fn connect(endpoints: &str, trust: &Trust, login: Option<Login>) -> Result<PastClient, String> {
    let mut failures = Vec::new();
    for endpoint in endpoints.split(',') {
        let Ok(channel) = dial(endpoint, trust).await.map_err(|failure| failures.push(failure)) else { continue };
        let mut client = PastClient::new(channel);
        if let Some(Login(login)) = login {
            client.log_in(login).await.map_err(|status| refusal(endpoint, &status))?;
        }
        return Ok(client);
    }
    Err(failures.join("; "))
}

fn refusal(endpoint: &str, status: &Status) -> String {
    format!("{endpoint}: {}", status.message().escape_debug())
}
