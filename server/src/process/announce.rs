//! The log lines of a start, and the URLs that the server advertises.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Once;

use compaction::Policy;
use rpc_net::edge::{Address, Endpoint, Serves};
use rpc_state::metrics::build;
use rpc_wire::API_VERSION;
use storage::Keyspace;
use storage::fs::RealFs;
use storage::shell::quoted;
use tracing::{info, warn};

use crate::flags::Settings;

const GROUP_WRITES: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;

/// Logs the version and the settings.
pub(crate) fn starting(settings: &Settings) {
    info!(
        version = build::VERSION,
        commit = build::commit(),
        api = API_VERSION,
        name = settings.name,
        "sternpost starts"
    );
    info!("settings: {}", settings.summary);
    if let Some(line) = settings.without_effect_line() {
        info!("{line}");
    }
    settings.warnings.iter().for_each(|warning| warn!("{warning}"));
}

/// Logs the version now if the start will upgrade the directory, so that it comes before the lines of the upgrade.
pub(crate) async fn before_upgrade(settings: &Settings, announced: &Once) {
    let dir = settings.data_dir.clone();
    let is_due = tokio::task::spawn_blocking(move || storage::upgrade::is_due(&RealFs, &dir));
    if is_due.await.unwrap_or_default() {
        announced.call_once(|| starting(settings));
    }
}

/// Logs the state of the opened data directory.
pub(crate) fn opened(settings: &Settings, keyspace: &Keyspace) {
    let status = keyspace.status();
    let directory = &settings.data_dir;
    let path = directory.display();
    info!(%path, created = status.opened.created, size_bytes = status.size_bytes, "data directory");
    if let Some(mode) = mode_with(directory, GROUP_WRITES | OTHERS_WRITE) {
        warn!(%path, %mode, "other users may write to the data directory and replace its files; use chmod 700");
    }
    let frames_replayed = status.opened.frames_replayed;
    let bytes_read = status.opened.bytes_read;
    info!(revision = %status.revision, compacted = %status.compacted, frames_replayed, bytes_read, "recovered");
    for error in &status.opened.damage {
        warn!(%error, "the log is damaged where it is not needed any more: the database file has what was there");
    }
    let compacts_on_request = settings.retention == Policy::KeepAll && settings.replica.is_none();
    if compacts_on_request && keyspace.maintenance().has_apiserver_compactor() == Ok(false) {
        info!(
            "old revisions stay until a client compacts, as an apiserver or `sternpost compact` does; or set --auto-compaction-retention=1h"
        );
    }
}

/// Logs an endpoint that is being served.
pub(crate) fn listening(endpoint: &Endpoint) {
    info!(address = %endpoint, serves = %endpoint.serves, "listening");
    if endpoint.is_open_to_others() {
        warn!(address = %endpoint, "without TLS: everybody who reaches this address can read and write everything");
    }
    // Connecting needs write permission. A group with it is the usual way to admit chosen users.
    if let Address::Unix(path) = &endpoint.address
        && endpoint.serves != Serves::Probes
        && let Some(mode) = mode_with(path, OTHERS_WRITE)
    {
        warn!(address = %endpoint, %mode, "every user may open this socket; start the server with umask 007");
    }
}

/// Test harnesses wait for this line of etcd.
pub(crate) fn ready() {
    info!("ready to serve client requests");
}

/// A file's permissions in octal, if they include any of `bits`.
fn mode_with(path: &Path, bits: u32) -> Option<String> {
    let mode = path.metadata().ok()?.permissions().mode();
    (mode & bits != 0).then(|| format!("{:04o}", mode & 0o7777))
}

/// The client URLs to advertise. Each port 0 becomes the port of a client endpoint with the same scheme, in order, and ports that the
/// system chose come first. A URL without such an endpoint is left out. `bound` is in the order of `settings.listen`.
pub(crate) fn client_urls<'a>(settings: &Settings, bound: impl Iterator<Item = &'a Endpoint>) -> Vec<String> {
    let mut unused: Vec<(&Endpoint, &Endpoint)> = settings.listen.iter().zip(bound).collect();
    unused.retain(|(asked, _)| matches!(asked.serves, Serves::Everything | Serves::Grpc));
    unused.sort_by_key(|(asked, bound)| asked == bound);
    let with_port = |url: &String| {
        let Some(host) = url.strip_suffix(":0").filter(|_| url.starts_with("http")) else { return Some(url.clone()) };
        let (index, port) = unused.iter().enumerate().find_map(|(index, (_, bound))| match bound.address {
            Address::Tcp(address) if bound.tls == url.starts_with("https") => Some((index, address.port())),
            _ => None,
        })?;
        unused.remove(index);
        Some(format!("{host}:{port}"))
    };
    settings.advertise_client_urls.iter().filter_map(with_port).collect()
}

/// Warns if the program is a debug build, such as that of `cargo run`.
pub(crate) fn debug_build() {
    if cfg!(debug_assertions) {
        warn!("this build is unoptimised, and several times slower; `cargo build --release` builds the fast one");
    }
}

/// Logs the first command to try, and where the web UI is or how to turn it on.
pub(crate) fn first_steps<'a>(settings: &Settings, mut bound: impl Iterator<Item = &'a Endpoint> + Clone) {
    let web_ui = match bound.clone().find(|endpoint| endpoint.serves == Serves::Ui) {
        Some(endpoint) => format!("the web UI is at {endpoint}"),
        None if settings.tls.as_ref().is_some_and(|tls| tls.clients.is_some()) => {
            "--listen-ui-urls https://127.0.0.1:2378 turns the web UI on".to_owned()
        }
        None => "--listen-ui-urls http://127.0.0.1:2378 turns the web UI on".to_owned(),
    };

    let advertised = client_urls(settings, bound.clone());
    let Some(endpoint) = bound.find(|endpoint| matches!(endpoint.serves, Serves::Everything | Serves::Grpc)) else {
        return;
    };
    let without_wildcard = |url: String| url.replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//127.0.0.1:");
    let local_url = without_wildcard(endpoint.to_string());

    let flags = match settings.tls.as_ref().filter(|_| endpoint.tls) {
        Some(tls) => {
            // The certificate has the advertised name, and may lack the bound address.
            let url = advertised.into_iter().find(|url| url.starts_with("https:")).map_or(local_url, without_wildcard);
            let own = if tls.clients.is_some() { " --cert FILE --key FILE" } else { "" };
            format!(" --endpoints {} --cacert FILE{own}", quoted(&url))
        }
        None if local_url == "http://127.0.0.1:2379" => String::new(),
        None => format!(" --endpoints {}", quoted(&local_url)),
    };

    let command = if settings.replica.is_some() { "status" } else { "put colour blue" };
    info!("try `sternpost {command}{flags}`; {web_ui}");
}
