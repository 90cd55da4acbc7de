//! `Settings`: every option of the server, with its unit, built here and nowhere else.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgMatches;
use compaction::Policy;
use rpc_auth::{Passwords, RootPassword, TokenSettings};
use rpc_members::{MemberSettings, NodeFlags};
use rpc_net::audit::AuditSettings;
use rpc_net::edge::{Endpoint, Limits, Serves, TlsSettings, WebSettings};
use rpc_net::meters::CallTiming;
use rpc_state::backup::BackupSettings;
use tools_migrate::AdoptionFlags;
use tools_web_ui::UiSettings;

use super::log::{self, LogSettings};
use super::obstacles::Obstacles;
use super::table::{EFFECTIVE, Flag, is_for_members};
use super::{access, adoption, history, members, tls, url};

/// The receive limit exceeds `--max-request-bytes` by this much, for the envelope of a message.
const ENVELOPE_BYTES: usize = 512 << 10;
/// A request goes into one frame of the log, where it may take a little more than on the wire.
const REQUEST_BYTES_MAX: usize = 128 << 20;
const _: () = assert!(REQUEST_BYTES_MAX / 3 * 4 <= storage::LARGE_COMMAND_BYTES_MAX);
const ELECTION_TIMEOUT_MS_MAX: u64 = 50_000;
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL_STANDARD: Duration = Duration::from_secs(600);
const QUOTA_BYTES_STANDARD: u64 = 2 << 30;

/// Every option of the server.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The member's name.
    pub(crate) name: String,
    /// Where the keyspace lives.
    pub(crate) data_dir: PathBuf,
    /// Whether this is a single node or a member.
    pub(crate) node: NodeFlags,
    /// The flags describe a cluster with other members, whatever `--replicated` says.
    pub(crate) needs_others: bool,
    /// Whether the data directory of an etcd is taken over.
    pub(crate) adoption: AdoptionFlags,
    /// The endpoints to listen on.
    pub(crate) listen: Vec<Endpoint>,
    /// `None` if no endpoint uses TLS.
    pub(crate) tls: Option<TlsSettings>,
    /// The kind and lifetime of tokens.
    pub(crate) tokens: TokenSettings,
    /// The cost of passwords.
    pub(crate) passwords: Passwords,
    /// With it, a start turns authentication on.
    pub(crate) root_password: Option<RootPassword>,
    /// The gateway, and the origins and hosts that are allowed.
    pub(crate) web: WebSettings,
    /// The client URLs that MemberList shows.
    pub(crate) advertise_client_urls: Vec<String>,
    /// The peer URLs that MemberList shows.
    pub(crate) advertise_peer_urls: Vec<String>,
    /// The limits of the keyspace.
    pub(crate) storage: storage::Options,
    /// No flag fixes `storage.memtable_bytes`, so the changes in memory grow with the data up to that size.
    pub(crate) memtable_follows_data: bool,
    /// The limits of connections.
    pub(crate) limits: Limits,
    /// The largest request that changes something, in bytes.
    pub(crate) max_request_bytes: usize,
    /// Operations allowed in each list of a transaction.
    pub(crate) max_txn_ops: usize,
    /// The shortest TTL of a lease.
    pub(crate) min_lease_ttl_seconds: i64,
    /// How often an idle watch is told its progress.
    pub(crate) progress_interval: Duration,
    /// The policy of automatic compaction.
    pub(crate) retention: Policy,
    /// Whether a nearly full store is compacted before its apiserver does that.
    pub(crate) compacts_early: bool,
    pub(crate) compresses_values: bool,
    /// The kept history, which outlives a compaction.
    pub(crate) history: Option<storage::HistoryPolicy>,
    pub(crate) version_rule: objects::KubernetesRule,
    /// The backup in a bucket; `None` if there is none.
    pub(crate) backup: Option<BackupSettings>,
    /// The operator has confirmed that there is none.
    pub(crate) wants_no_backup: bool,
    /// `None` unless the server follows an etcd.
    pub(crate) replica: Option<tools_replica::ReplicaSettings>,
    /// The web UI.
    pub(crate) ui: UiSettings,
    /// How often to see whether rewriting the database file is worth it; none: only when asked.
    pub(crate) defragment_interval: Option<Duration>,
    /// How often stored data is scrubbed; `None`: never.
    pub(crate) scrub_interval: Option<Duration>,
    /// How and where to log.
    pub(crate) logging: LogSettings,
    /// `None` without an audit log.
    pub(crate) audit: Option<AuditSettings>,
    /// How the durations of calls are reported.
    pub(crate) timing: CallTiming,
    /// The flags that differ from their defaults, for the log.
    pub(crate) summary: String,
    /// The flags in which all members must agree, with their values.
    pub(crate) shared_flags: BTreeMap<String, String>,
    /// Flags given that mean nothing here.
    pub(crate) without_effect: Vec<String>,
    /// Warnings about the chosen values, logged at the start.
    pub(crate) warnings: Vec<String>,
}

/// Builds the settings from checked values, with a substitute for each part that is an obstacle. The second result is
/// `Survey::member`.
pub(super) fn build(
    matches: &ArgMatches,
    connections_max: usize,
    mut warnings: Vec<String>,
    own: &dyn Fn(&Path) -> storage::Options,
    obstacles: &mut Obstacles,
) -> (Settings, MemberSettings) {
    let name = text(matches, "name").to_owned();
    let data_dir =
        obstacles.record(adoption::data_dir(matches, &name)).unwrap_or_else(|| format!("{name}.etcd").into());
    let listen = endpoints(matches, obstacles);
    // The listen URLs are advertised by default.
    let advertise_client_urls = match matches.get_one::<String>("advertise-client-urls") {
        Some(urls) => obstacles.record(url::advertised(urls)).unwrap_or_default(),
        None => url::advertised(text(matches, "listen-client-urls")).unwrap_or_default(),
    };

    let max_request_bytes = max_request_bytes(matches, &mut warnings);
    let limits = limits(matches, connections_max, max_request_bytes, obstacles);
    let (node, member) = members::node_flags(matches, &data_dir, limits.clone());
    let level = text(matches, "log-level");
    let format = text(matches, "log-format");

    let settings = Settings {
        storage: storage_options(matches, own(&data_dir), obstacles),
        memtable_follows_data: matches.get_one::<u64>("recent-bytes").is_none(),
        compresses_values: *matches.get_one("compress-values").expect("the table gives this flag a default"),
        history: history::policy(matches),
        version_rule: history::version_rule(matches),
        backup: obstacles.record(super::backup::settings(matches)).flatten(),
        wants_no_backup: super::tls::is_given(matches, "no-backup"),
        ui: history::ui(matches, &listen, &advertise_client_urls, obstacles),
        tls: tls::build(matches, &data_dir, &listen, &advertise_client_urls, &mut warnings, obstacles),
        node,
        needs_others: members::needs_others(matches),
        adoption: adoption::flags(matches),
        data_dir,
        tokens: access::tokens(matches, &mut warnings, obstacles),
        passwords: access::passwords(matches, &mut warnings),
        root_password: None,
        replica: None,
        web: access::web(matches),
        name,
        listen,
        advertise_client_urls,
        advertise_peer_urls: obstacles
            .record(url::advertised(text(matches, "initial-advertise-peer-urls")))
            .unwrap_or_default(),
        limits,
        max_request_bytes,
        max_txn_ops: obstacles.record(narrow("max-txn-ops", count(matches, "max-txn-ops"))).unwrap_or_default(),
        min_lease_ttl_seconds: obstacles.record(min_lease_ttl_seconds(matches)).unwrap_or_default(),
        progress_interval: progress_interval(matches, &mut warnings),
        retention: obstacles.record(retention(matches, &mut warnings)).unwrap_or(Policy::KeepAll),
        compacts_early: *matches.get_one("early-compaction").expect("the table gives this flag a default"),
        defragment_interval: Some(duration(matches, "shrink-interval")).filter(|interval| !interval.is_zero()),
        scrub_interval: Some(duration(matches, "scrub-interval")).filter(|interval| !interval.is_zero()),
        logging: log::build(level, format, text(matches, "log-outputs"), obstacles),
        audit: log::audit(matches, obstacles),
        timing: CallTiming {
            slow_after: positive(duration(matches, "warning-apply-duration"), CallTiming::STANDARD.slow_after),
            histograms: text(matches, "metrics") == "extensive",
        },
        summary: summary(matches),
        shared_flags: BTreeMap::new(),
        without_effect: Vec::new(),
        warnings,
    };
    (settings, member)
}

pub(super) fn text<'a>(matches: &'a ArgMatches, name: &str) -> &'a str {
    matches.get_one::<String>(name).expect("the table gives this flag a default")
}

pub(super) fn count(matches: &ArgMatches, name: &str) -> u64 {
    *matches.get_one(name).expect("the table gives this flag a default")
}

pub(super) fn duration(matches: &ArgMatches, name: &str) -> Duration {
    *matches.get_one(name).expect("the table gives this flag a default")
}

fn narrow<N: TryFrom<u64>>(name: &str, value: u64) -> Result<N, String> {
    N::try_from(value).map_err(|_| format!("--{name}={value} is too large"))
}

/// With `--listen-client-http-urls`, the client URLs serve only gRPC. Empty only if a URL is an obstacle.
fn endpoints(matches: &ArgMatches, obstacles: &mut Obstacles) -> Vec<Endpoint> {
    let mut read = |name: &str, serves: Serves| {
        obstacles.record(url::listen(matches.get_one::<String>(name).map_or("", String::as_str), serves))
    };
    let http = read("listen-client-http-urls", Serves::Http);
    let serves = if http.as_ref().is_none_or(Vec::is_empty) { Serves::Everything } else { Serves::Grpc };
    let clients = read("listen-client-urls", serves);
    let probes = read("listen-metrics-urls", Serves::Probes);
    let ui = read("listen-ui-urls", Serves::Ui);
    if clients.as_ref().is_some_and(Vec::is_empty) {
        obstacles.refuse("--listen-client-urls names no address to listen on");
    }

    let lists: Option<Vec<Vec<Endpoint>>> = [clients, http, probes, ui].into_iter().collect();
    let endpoints = lists.unwrap_or_default().concat();
    obstacles.record(url::check_apart(&endpoints));
    endpoints
}

fn storage_options(matches: &ArgMatches, mut options: storage::Options, obstacles: &mut Obstacles) -> storage::Options {
    let own = |name: &str| matches.get_one::<u64>(name).copied();
    let mut size = |name: &str| obstacles.record(narrow::<usize>(name, own(name)?));
    // Clients list once and then watch, so the pages need the memory more.
    options.caches_values = false;
    if let Some(bytes) = size("cache-bytes") {
        options.cache_bytes = bytes;
    }
    if let Some(bytes) = size("recent-bytes") {
        options.memtable_bytes = bytes;
    }
    if let Some(changes) = size("recent-changes") {
        options.memtable_changes = changes;
    }
    if let Some(bytes) = own("segment-bytes") {
        options = options.with_segment_bytes(bytes);
    }
    if let Some(bytes) = own("ballast-bytes") {
        options.ballast_bytes = bytes;
    }
    options.sticky_no_space = *matches.get_one("sticky-nospace-alarm").expect("the table gives this flag a default");
    options.quota_bytes =
        match *matches.get_one::<i64>("quota-backend-bytes").expect("the table gives this flag a default") {
            0 => Some(QUOTA_BYTES_STANDARD),
            bytes => u64::try_from(bytes).ok(),
        };
    options
}

fn limits(matches: &ArgMatches, connections_max: usize, request_bytes: usize, obstacles: &mut Obstacles) -> Limits {
    Limits {
        connections_max,
        handshake_timeout: Duration::from_secs(10),
        head_timeout: Duration::from_secs(300),
        // The limit of Go's HTTP server, with its slack.
        header_bytes_max: (1 << 20) + 4096,
        streams_max: obstacles.record(streams_max(matches)).unwrap_or_default(),
        // A burst of requests that time out together must not cost a client its connection, and all its watches.
        pending_resets_max: 16_384,
        local_resets_max: 1_024,
        stream_window_bytes: 1 << 20,
        connection_window_bytes: 8 << 20,
        send_buffer_bytes: 1 << 20,
        keepalive_interval: positive(duration(matches, "grpc-keepalive-interval"), Duration::from_secs(2 * 3600)),
        keepalive_timeout: positive(duration(matches, "grpc-keepalive-timeout"), Duration::from_secs(20)),
        message_bytes_max: request_bytes + ENVELOPE_BYTES,
    }
}

/// 0 means no limit, as in etcd.
fn streams_max(matches: &ArgMatches) -> Result<u32, String> {
    match narrow("max-concurrent-streams", count(matches, "max-concurrent-streams"))? {
        0 => Ok(u32::MAX),
        limit => Ok(limit),
    }
}

fn positive(duration: Duration, standard: Duration) -> Duration {
    if duration.is_zero() { standard } else { duration }
}

/// etcd takes any limit. A client whose request exceeds ours gets an error, so the lower limit loses nothing in silence.
fn max_request_bytes(matches: &ArgMatches, warnings: &mut Vec<String>) -> usize {
    let asked = count(matches, "max-request-bytes");
    usize::try_from(asked).ok().filter(|bytes| *bytes <= REQUEST_BYTES_MAX).unwrap_or_else(|| {
        warnings.push(format!("--max-request-bytes={asked} is lowered to {REQUEST_BYTES_MAX}"));
        REQUEST_BYTES_MAX
    })
}

/// A lease must outlive an election, so etcd's shortest TTL is 1.5 election timeouts, rounded up to seconds.
fn min_lease_ttl_seconds(matches: &ArgMatches) -> Result<i64, String> {
    let heartbeat_ms = count(matches, "heartbeat-interval");
    let election_ms = count(matches, "election-timeout");
    if heartbeat_ms == 0 {
        return Err("--heartbeat-interval must be above 0".to_owned());
    }
    if election_ms < heartbeat_ms.saturating_mul(5) {
        return Err(format!(
            "--election-timeout={election_ms} must be at least five times --heartbeat-interval={heartbeat_ms}"
        ));
    }
    if election_ms > ELECTION_TIMEOUT_MS_MAX {
        return Err(format!("--election-timeout={election_ms} must not be above {ELECTION_TIMEOUT_MS_MAX}"));
    }
    narrow("election-timeout", (election_ms * 3).div_ceil(2_000))
}

/// A plain number is hours, or revisions in that mode.
fn retention(matches: &ArgMatches, warnings: &mut Vec<String>) -> Result<Policy, String> {
    let mode = text(matches, "auto-compaction-mode");
    let keep = text(matches, "auto-compaction-retention");
    let refused = || format!("--auto-compaction-retention={keep}: not what --auto-compaction-mode={mode} counts");
    let number = keep.parse::<u32>().ok();
    if number == Some(0) || keep.is_empty() {
        return Ok(Policy::KeepAll);
    }
    if let Some(number) = number {
        let hours = Duration::from_secs(3600 * u64::from(number));
        return Ok(if mode == "revision" { Policy::Revisions(number.into()) } else { Policy::Age(hours) });
    }

    let period = text::duration::parse(keep).map_err(|_| refused())?;
    if period.is_zero() {
        return Ok(Policy::KeepAll);
    }
    // etcd keeps as many revisions as the duration has nanoseconds.
    if mode == "revision" {
        warnings.push(format!(
            "--auto-compaction-retention={keep} compacts nothing, as in etcd: give a number of revisions, or \
             --auto-compaction-mode=periodic"
        ));
        return Ok(Policy::KeepAll);
    }
    Ok(Policy::Age(period))
}

fn progress_interval(matches: &ArgMatches, warnings: &mut Vec<String>) -> Duration {
    let asked = positive(duration(matches, "watch-progress-notify-interval"), PROGRESS_INTERVAL_STANDARD);
    if asked < PROGRESS_INTERVAL_MIN {
        warnings.push(format!("--watch-progress-notify-interval={asked:?} is raised to {PROGRESS_INTERVAL_MIN:?}"));
    }
    asked.max(PROGRESS_INTERVAL_MIN)
}

/// No flag with an effect contains a secret. Ignored flags such as `--discovery-password` do, and are left out.
fn summary(matches: &ArgMatches) -> String {
    let changed = |flag: &Flag| {
        // Given at all, even with its default value, this flag keeps the history of more keys.
        let always_counts = flag.name == "history-retention" && history::is_retention_given(matches);
        let value = matches.get_raw(flag.name)?.next()?.to_str();
        let value = value.filter(|value| always_counts || *value != flag.default)?;
        Some(format!("--{}={}", flag.name, value.escape_debug()))
    };
    let changed: Vec<String> = EFFECTIVE.iter().filter_map(changed).collect();
    if changed.is_empty() { "all defaults".to_owned() } else { changed.join(" ") }
}

impl Settings {
    /// The folder that has the store's files now: the data directory, or its folder `member`.
    pub(crate) fn store_dir(&self) -> PathBuf {
        storage::dir::locate(&storage::fs::RealFs, &self.data_dir)
    }

    /// Corrects `without_effect` if the flags or the directory make this a member, or a node that can grow.
    pub(crate) fn learn_directory(&mut self, is_member: bool) {
        if self.node.replicated.unwrap_or(is_member) || self.node.listens_alone() {
            self.without_effect.retain(|flag| !is_for_members(flag.trim_start_matches('-')));
        }
    }

    /// One line that names the ignored flags; `None` if there are none.
    pub(crate) fn without_effect_line(&self) -> Option<String> {
        (!self.without_effect.is_empty())
            .then(|| format!("accepted, without effect: {}", self.without_effect.join(", ")))
    }
}
