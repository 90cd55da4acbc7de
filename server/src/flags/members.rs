//! The flags for several members. Wrong values do not stop a single node, as start scripts for etcd pass them.
//!
//! The exception is a member list that names other servers: it begins no single node.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use rpc_members::{MemberSettings, NodeFlags, PeerTrust};
use rpc_net::edge::member_url::{
    InitialCluster, InitialClusterError, MemberUrl, parse_initial_cluster, read_initial_cluster,
};
use rpc_net::edge::{Allowed, ClientCertificates, Endpoint, Limits, Serves, TlsSettings, peer_urls};
use text::duration;

use super::obstacles::Obstacles;
use super::settings::{count, text};
use super::tls::{self, is_given, list, path};
use super::url;

/// Each member needs two connections, and one for a state.
const CONNECTIONS_MAX: usize = 64;
const CALLER_FLAGS: [&str; 2] = ["peer-client-cert-file", "peer-client-key-file"];

/// etcd's default for `--initial-cluster`. It stands for this member, whatever its name.
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";

/// The second result has substitutes for wrong values, and serves only `check-migration`.
pub(super) fn node_flags(matches: &ArgMatches, data_dir: &Path, limits: Limits) -> (NodeFlags, MemberSettings) {
    let mut obstacles = Obstacles::default();
    let member = build(matches, data_dir, limits, &mut obstacles);

    let is_set = |flag| matches.value_source(flag) == Some(ValueSource::CommandLine);
    let has_peer_urls = is_set("listen-peer-urls") || is_set("initial-advertise-peer-urls");
    let flags = NodeFlags {
        replicated: matches.get_one("replicated").copied().or(needs_others(matches).then_some(true)),
        must_exist: text(matches, "initial-cluster-state") == "existing",
        forces: member.force_new_cluster,
        has_peer_urls,
        unlisted: unlisted(matches).filter(|_| has_peer_urls),
        stray_peers: stray_peers(matches, &member.peer_urls),
        member: obstacles.joined().map_or_else(|| Ok(member.clone()), Err),
    };
    (flags, member)
}

pub(super) fn needs_others(matches: &ArgMatches) -> bool {
    initial_cluster(matches).0.len() > 1 || is_given(matches, "rejoin")
}

/// The refusal of a list that names members, but not this one.
fn unlisted(matches: &ArgMatches) -> Option<String> {
    let name = text(matches, "name");
    let (listed, _) = initial_cluster(matches);
    let entries = list(matches, "initial-cluster").join(",");
    (!listed.is_empty() && !listed.contains_key(name) && entries != DEFAULT_CLUSTER).then(|| {
        format!(
            "--initial-cluster={entries} lacks this member, which --name calls {name:?}; \
             to join those members, list it too and add --initial-cluster-state=existing"
        )
    })
}

/// What is wrong with a list that names several peers, if the server would run without them.
fn stray_peers(matches: &ArgMatches, advertised: &[String]) -> Option<String> {
    let entries = list(matches, "initial-cluster");
    let whole = entries.join(",");
    // A wrong separator makes one entry of several peers.
    let addresses = whole.split([',', ';', ' ', '\t', '\n']).filter(|word| word.contains(':')).count();
    let counts = [entries.len(), addresses, whole.matches("://").count(), whole.matches('=').count()];
    if counts.iter().all(|count| *count < 2) {
        return None;
    }

    let (listed, _) = initial_cluster(matches);
    let is_entry = |entry: &&str| entry.split_once('=').is_some_and(|(_, url)| MemberUrl::is_for_peers(url));
    let cause = if listed.len() > 1 {
        if matches.get_one("replicated") != Some(&false) {
            return None;
        }
        "--replicated=false rules a cluster out; remove that flag, or the other members".to_owned()
    } else if let Some(entry) = entries.iter().find(|entry| !is_entry(entry) || entry.matches("://").count() > 1) {
        format!("{entry:?} is not NAME=URL; write a list such as a=https://10.0.0.1:2380,b=https://10.0.0.2:2380")
    } else {
        let (name, urls) = listed.first_key_value()?;
        // One server may have several addresses.
        if peer_urls::are_same(urls, advertised, Duration::ZERO) == Ok(true) {
            return None;
        }
        format!(
            "all have the name {name:?}, and --initial-advertise-peer-urls is {}; give each member its own --name, \
             and list it under that name",
            advertised.join(",")
        )
    };
    Some(format!("--initial-cluster={} names several peers, but {cause}", whole.escape_debug()))
}

fn initial_cluster(matches: &ArgMatches) -> (InitialCluster, Vec<InitialClusterError>) {
    read_initial_cluster(&list(matches, "initial-cluster").join(","))
}

/// The obstacles count only for a member.
fn build(matches: &ArgMatches, data_dir: &Path, limits: Limits, obstacles: &mut Obstacles) -> MemberSettings {
    let name = text(matches, "name").to_owned();
    let mut peer_urls = url::advertised(text(matches, "initial-advertise-peer-urls")).unwrap_or_default();
    peer_urls.sort();
    let (mut initial_cluster, mut faults) = initial_cluster(matches);
    if initial_cluster.is_empty() {
        initial_cluster.insert(name.clone(), peer_urls.clone());
        let own: Vec<String> = peer_urls.iter().map(|url| format!("={url}")).collect();
        faults.extend(parse_initial_cluster(&own.join(",")).err());
    }
    for fault in faults {
        obstacles.refuse(format!("--initial-cluster: {fault}"));
    }
    let listen = obstacles.record(url::listen(text(matches, "listen-peer-urls"), Serves::Http));
    let tls = listen.as_ref().and_then(|listen| listener_tls(matches, data_dir, listen, &peer_urls, obstacles));
    let [heartbeat, election] =
        ["heartbeat-interval", "election-timeout"].map(|flag| Duration::from_millis(count(matches, flag).max(1)));
    let compare_interval =
        duration::parse(text(matches, "corrupt-check-time")).map_err(|why| format!("--corrupt-check-time: {why}"));
    let compare_interval = obstacles.record(compare_interval);
    MemberSettings {
        bootstrap_refusal: None,
        tls,
        trust: PeerTrust {
            ca_file: path(matches, "peer-trusted-ca-file"),
            accepts_any: is_given(matches, "peer-auto-tls"),
            own: key_pair(matches, CALLER_FLAGS).or_else(|| key_pair(matches, ["peer-cert-file", "peer-key-file"])),
            source: source_address(matches),
            rules: None,
        },
        force_new_cluster: is_given(matches, "force-new-cluster") || list(matches, "force-new-cluster-on") == [&name],
        name,
        initial_cluster,
        peer_urls,
        are_peer_urls_given: matches.value_source("initial-advertise-peer-urls") == Some(ValueSource::CommandLine),
        token: text(matches, "initial-cluster-token").to_owned(),
        joins: text(matches, "initial-cluster-state") == "existing",
        rejoins: is_given(matches, "rejoin") && matches.get_one("replicated") != Some(&false),
        member_entry: None,
        listen: listen.unwrap_or_default(),
        limits: Limits {
            connections_max: CONNECTIONS_MAX,
            streams_max: 1024,
            stream_window_bytes: 8 << 20,
            keepalive_interval: 10 * election,
            ..limits
        },
        heartbeat,
        election,
        avoids_leadership: is_given(matches, "avoid-leadership"),
        checkpoints_leases: is_given(matches, "enable-lease-checkpoint")
            || has_feature_gate(matches, "LeaseCheckpoint"),
        sizes_log_by_volume: !matches.contains_id("recent-bytes"),
        compare_interval: compare_interval.filter(|interval| !interval.is_zero()),
    }
}

/// The first advertised address; one of loopback only if there is no other.
fn source_address(matches: &ArgMatches) -> Option<IpAddr> {
    if !is_given(matches, "set-member-localaddr") && !has_feature_gate(matches, "SetMemberLocalAddr") {
        return None;
    }

    let urls = list(matches, "initial-advertise-peer-urls");
    let addresses = urls.iter().filter_map(|url| MemberUrl::parse(url)?.socket_address());
    addresses.map(|address| address.ip()).filter(|ip| !ip.is_unspecified()).min_by_key(IpAddr::is_loopback)
}

/// etcd 3.6 has feature gates in place of some flags.
fn has_feature_gate(matches: &ArgMatches, gate: &str) -> bool {
    let gates = matches.get_one::<String>("feature-gates").into_iter().flat_map(|gates| gates.split(','));
    let mut values = gates.filter_map(|gate| gate.split_once('=')).filter(|(name, _)| name.trim() == gate);
    values.next_back().is_some_and(|(_, value)| super::grammar::switch(value.trim()) == Ok(true))
}

fn key_pair(matches: &ArgMatches, [cert, key]: [&'static str; 2]) -> Option<[(&'static str, PathBuf); 2]> {
    Some([(cert, path(matches, cert)?), (key, path(matches, key)?)])
}

fn listener_tls(
    matches: &ArgMatches,
    data_dir: &Path,
    listen: &[Endpoint],
    advertised: &[String],
    obstacles: &mut Obstacles,
) -> Option<TlsSettings> {
    let needs_ca = ["peer-client-cert-auth", "peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"];
    let given = |flags: &[&'static str]| flags.iter().copied().find(|flag| is_given(matches, flag));
    if !listen.iter().any(|endpoint| endpoint.tls) {
        let promised =
            given(&["peer-cert-file", "peer-key-file", "peer-auto-tls", "peer-trusted-ca-file"]).or(given(&needs_ca));
        if let Some(flag) = promised {
            obstacles.refuse(format!("--{flag} is given, but no peer URL to listen on begins with https://"));
        }
        return None;
    }

    let allowed = tls::allowed(matches, ("peer-cert-allowed-cn", "peer-cert-allowed-hostname"));
    let allowed = obstacles.record(allowed).unwrap_or(Allowed::Anyone);
    let trusted_ca_file = path(matches, "peer-trusted-ca-file");
    if let (None, Some(flag)) = (&trusted_ca_file, given(&needs_ca)) {
        obstacles.refuse(format!("--{flag} needs --peer-trusted-ca-file"));
    }
    let clients = trusted_ca_file.map(|trusted_ca_file| ClientCertificates {
        trusted_ca_file,
        crl_file: path(matches, "peer-crl-file"),
        allowed,
        names_the_user: false,
        checks_host: !is_given(matches, "peer-skip-client-san-verification"),
    });

    let certificate = match (path(matches, "peer-cert-file"), path(matches, "peer-key-file")) {
        (Some(cert), Some(key)) => Ok((cert, key, None)),
        (None, None) if is_given(matches, "peer-auto-tls") && clients.is_none() => {
            let folder = data_dir.join("fixtures/peer");
            tls::self_signed(matches, listen, advertised)
                .map(|own| (folder.join("cert.pem"), folder.join("key.pem"), Some(own)))
        }
        _ => {
            Err("a peer URL with https:// needs --peer-cert-file and --peer-key-file, or --peer-auto-tls alone".into())
        }
    };
    let (cert_file, key_file, self_signed) = obstacles.record(certificate)?;
    // Wrong ones are an obstacle of the whole server.
    let (versions, suites) = tls::versions_and_suites(matches, &mut Vec::new()).unwrap_or_else(|_| tls::all_versions());
    Some(TlsSettings {
        flags: TlsSettings::PEER_FLAGS,
        cert_file,
        key_file,
        caller: key_pair(matches, CALLER_FLAGS),
        self_signed,
        clients,
        versions,
        suites,
    })
}
