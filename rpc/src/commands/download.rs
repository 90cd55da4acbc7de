//! Fetches a snapshot from a running server.

use std::error::Error;
use std::path::Path;

use clap::{Arg, ArgMatches};
use http::uri::PathAndQuery;
use storage::SnapshotInfo;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::commands::dial::{Trust, dial, runtime};
use crate::commands::snapshot_file::{self, AppendBytes};
use crate::wire::codec::EtcdCodec;
use crate::wire::pb::etcdserverpb as pb;

/// A user's name and password.
pub(super) struct Login(pb::AuthenticateRequest);

impl Login {
    /// The flags, with etcdctl's names and variables.
    pub(super) fn arguments() -> [Arg; 2] {
        let flag =
            |name: &'static str, variable: &'static str| Arg::new(name).long(name).env(variable).hide_env_values(true);
        [
            flag("user", "ETCDCTL_USER").value_name("NAME[:PASSWORD]").help("A user with the role root"),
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
    let grpc = Grpc::new(runtime.block_on(dial(endpoint, trust))?);
    snapshot_file::write(file, |append| {
        runtime.block_on(receive(grpc, login, append)).map_err(|error| match error.downcast_ref::<Status>() {
            Some(status) => format!("{endpoint}: {}", status.message().escape_debug()),
            None => error.to_string(),
        })
    })
}

async fn receive(mut grpc: Grpc<Channel>, login: Option<Login>, append: AppendBytes<'_>) -> Result<(), Box<dyn Error>> {
    let mut request = Request::new(pb::SnapshotRequest {});
    if let Some(Login(login)) = login {
        grpc.ready().await?;
        let method = PathAndQuery::from_static("/etcdserverpb.Auth/Authenticate");
        match grpc.unary(Request::new(login), method, EtcdCodec::<_, pb::AuthenticateResponse>::default()).await {
            Err(status) if status.message().ends_with("authentication is not enabled") => {}
            reply => drop(request.metadata_mut().insert("token", reply?.into_inner().token.parse()?)),
        }
    }
    grpc.ready().await?;
    let method = PathAndQuery::from_static("/etcdserverpb.Maintenance/Snapshot");
    let codec = EtcdCodec::<_, pb::SnapshotResponse>::default();
    let mut messages = grpc.server_streaming(request, method, codec).await?.into_inner();
    while let Some(message) = messages.message().await? {
        append(&message.blob)?;
    }
    Ok(())
}
