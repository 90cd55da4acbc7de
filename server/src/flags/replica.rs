//! The flags of a replica, and what they rule out.

use clap::ArgMatches;
use compaction::Policy;
use rpc_net::edge::{Endpoint, Serves};
use tools_replica::ReplicaSettings;

use super::obstacles::Obstacles;
use super::settings::Settings;
use super::tls::{is_given, list, path};

/// The largest quota that etcd recommends, so that a replica takes what its source does.
const QUOTA_BYTES_STANDARD: u64 = 8 << 30;

/// Reads the flags, and turns off all that would make a replica differ from its source.
pub(super) fn apply(matches: &ArgMatches, settings: &mut Settings, obstacles: &mut Obstacles) {
    let urls: Vec<String> = list(matches, "replica-of").into_iter().map(str::to_owned).collect();
    if urls.is_empty() {
        let stray = ["replica-cacert", "replica-cert", "replica-key", "replica-user-file"];
        if matches.contains_id("replica-of") {
            obstacles.refuse("--replica-of names no URL");
        } else if let Some(flag) = stray.into_iter().find(|flag| is_given(matches, flag)) {
            obstacles.refuse(format!("--{flag} needs --replica-of"));
        }
        return;
    }

    let node = &settings.node;
    let conflicts = [
        (node.replicated == Some(true) || node.has_peer_urls || node.forces, "the flags for members: it has no peers"),
        (
            settings.adoption.is_typed && settings.adoption.is_wanted,
            "--adopt-etcd-data: it copies from the running etcd",
        ),
        (is_given(matches, "restore-if-missing"), "--restore-if-missing: it copies from etcd"),
        (settings.retention != Policy::KeepAll, "--auto-compaction-retention: it repeats etcd's compactions"),
        (settings.root_password.is_some(), "ETCD_ROOT_PASSWORD: it has etcd's users"),
        (settings.ui.may_write, "--ui-write: it never writes to etcd"),
    ];
    for (_, what) in conflicts.into_iter().filter(|(is_set, _)| *is_set) {
        obstacles.refuse(format!("a replica cannot have {what}"));
    }
    let cert = path(matches, "replica-cert");
    let key = path(matches, "replica-key");
    if cert.is_some() != key.is_some() {
        obstacles.refuse("--replica-cert and --replica-key need each other");
    }

    settings.node.replicated = Some(false);
    settings.adoption.is_wanted = false;
    settings.compacts_early = false;
    if matches.get_one::<i64>("quota-backend-bytes") == Some(&0) {
        settings.storage.quota_bytes = Some(QUOTA_BYTES_STANDARD);
    }

    let checks_clients = settings.tls.as_ref().is_some_and(|tls| tls.clients.is_some());
    let is_open = |door: &&Endpoint| door.serves != Serves::Probes && !(door.tls && checks_clients);
    let replica = ReplicaSettings {
        urls,
        cacert: path(matches, "replica-cacert"),
        certificate: cert.zip(key),
        user_file: path(matches, "replica-user-file"),
        open_door: settings.listen.iter().find(is_open).map(Endpoint::to_string),
    };
    obstacles.record(replica.check());
    settings.replica = Some(replica);
}
