//! Command lines and environments, and the settings or refusals that come of them.

use std::path::Path;
use std::time::Duration;

use compaction::Policy;
use rpc_net::edge::{Address, Endpoint, Serves};
use tracing::level_filters::LevelFilter;

use super::*;

const CONNECTIONS: usize = 100;

pub(super) fn read(line: &str, variables: &[(&str, &str)]) -> Result<Settings, Stop> {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    parse(&arguments, &variables, || Ok(CONNECTIONS), &|_| storage::Options::standard())
}

#[track_caller]
pub(super) fn accepted(line: &str) -> Settings {
    read(line, &[]).unwrap_or_else(|stop| panic!("{line}: {stop:?}"))
}

/// Expects exit code 1 and `part` in its one line.
#[track_caller]
fn check_refused(line: &str, variables: &[(&str, &str)], part: &str) {
    match read(line, variables) {
        Err(Stop::Refused(text)) => {
            assert!(text.contains(part), "{line}: {text}");
            assert_eq!(text.lines().count(), 1, "{line}: {text}");
        }
        other => panic!("{line}: {other:?}"),
    }
}

/// Expects exit code 2 and `part` in the text.
#[track_caller]
fn check_usage(line: &str, part: &str) {
    match read(line, &[]) {
        Err(Stop::Usage(text)) => assert!(text.contains(part), "{line}: {text}"),
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn without_flags_every_option_has_its_default() {
    let settings = accepted("");
    assert_eq!(settings.name, "default");
    assert_eq!(settings.data_dir, Path::new("default.sternpost"));
    let address = Address::Tcp("127.0.0.1:2379".parse().expect("an address"));
    assert_eq!(settings.listen, [Endpoint { address, tls: false, localhost: true, serves: Serves::Everything }]);
    assert!(settings.tls.is_none());
    assert_eq!(settings.advertise_client_urls, ["http://localhost:2379"]);
    assert_eq!(settings.advertise_peer_urls, ["http://localhost:2380"]);
    let storage = storage::Options { caches_values: false, ..storage::Options::standard() };
    assert_eq!(format!("{:?}", settings.storage), format!("{storage:?}"));
    assert_eq!((settings.max_request_bytes, settings.max_txn_ops), (1_572_864, 128));
    assert_eq!(settings.min_lease_ttl_seconds, 2);
    assert_eq!(settings.progress_interval, Duration::from_secs(600));
    assert_eq!(settings.limits.message_bytes_max, 2_097_152);
    assert_eq!(settings.limits.streams_max, u32::MAX);
    assert_eq!(settings.limits.keepalive_interval, Duration::from_secs(7_200));
    assert_eq!(settings.limits.keepalive_timeout, Duration::from_secs(20));
    assert_eq!(settings.limits.connections_max, CONNECTIONS);
    let logging = LogSettings {
        level: LevelFilter::INFO,
        format: LogFormat::Console,
        to_stderr: true,
        to_stdout: false,
        files: Vec::new(),
    };
    assert_eq!(settings.logging, logging);
    assert_eq!((settings.without_effect_line(), settings.warnings.len()), (None, 0));
}

/// One row per flag with an effect: the arguments, and a text expected in the printed settings.
const EFFECTS: &[(&str, &str)] = &[
    ("--name=a", "name: \"a\", data_dir: \"a.sternpost\""),
    ("--data-dir=/d", "data_dir: \"/d\""),
    ("--listen-client-urls=http://127.0.0.1:1", "advertise_client_urls: [\"http://127.0.0.1:1\"]"),
    ("--advertise-client-urls=http://a:1,https://b:2", "advertise_client_urls: [\"http://a:1\", \"https://b:2\"]"),
    ("--initial-advertise-peer-urls=http://c:3", "advertise_peer_urls: [\"http://c:3\"]"),
    ("--initial-cluster-state=new", "must_exist: false"),
    ("--initial-cluster-state=existing", "must_exist: true"),
    ("--heartbeat-interval=10 --election-timeout=50", "min_lease_ttl_seconds: 1"),
    ("--initial-cluster=a=http://a:1,b=http://b:1", "replicated: Some(true)"),
    ("--initial-cluster=a=http://a:1,a=http://b:1", "replicated: None"),
    ("--initial-cluster=a=http://a:1,b=http://a:1", "comes twice"),
    ("--replicated=false", "replicated: Some(false)"),
    ("--listen-peer-urls=http://127.0.0.1:77", "127.0.0.1:77"),
    ("--initial-cluster-token=t", "token: \"t\""),
    ("--force-new-cluster", "force_new_cluster: true"),
    ("--force-new-cluster-on=default", "force_new_cluster: true"),
    ("--rejoin", "rejoins: true"),
    ("--avoid-leadership", "avoids_leadership: true"),
    (
        "--set-member-localaddr --initial-advertise-peer-urls=http://127.0.0.1:1,http://192.0.2.1:1",
        "source: Some(192.0.2.1)",
    ),
    (
        "--feature-gates=SetMemberLocalAddr=true --initial-advertise-peer-urls=http://192.0.2.1:1",
        "source: Some(192.0.2.1)",
    ),
    ("--enable-lease-checkpoint", "checkpoints_leases: true"),
    ("--feature-gates=A=true,LeaseCheckpoint=true", "checkpoints_leases: true"),
    ("--adopt-etcd-data --wal-dir=/wal", "is_wanted: true, wal_dir: Some(\"/wal\"), drops_v2_keys: false"),
    ("--v2-deprecation=write-only-drop-data", "drops_v2_keys: true"),
    ("--corrupt-check-time=1m", "compare_interval: Some(60s)"),
    (
        "--peer-client-cert-file=/c --peer-client-key-file=/k",
        r#"own: Some([("peer-client-cert-file", "/c"), ("peer-client-key-file", "/k")])"#,
    ),
    ("--peer-cert-file=/c", "no peer URL to listen on begins with https://"),
    ("--listen-peer-urls=https://localhost:1 --peer-auto-tls", "fixtures/peer/cert.pem"),
    (
        "--listen-peer-urls=https://localhost:1 --peer-cert-file=/c --peer-key-file=/k --peer-trusted-ca-file=/a \
         --peer-skip-client-san-verification",
        "checks_host: false",
    ),
    ("--listen-peer-urls=https://localhost:1 --peer-client-cert-auth", "needs --peer-trusted-ca-file"),
    ("--listen-peer-urls=https://localhost:1 --peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "exclude each"),
    (
        "--listen-peer-urls=https://localhost:1 --peer-cert-file=/c --peer-key-file=/k --peer-trusted-ca-file=/a --peer-crl-file=/r",
        "trusted_ca_file: \"/a\", crl_file: Some(\"/r\")",
    ),
    ("--election-timeout=5000", "min_lease_ttl_seconds: 8"),
    ("--quota-backend-bytes=8589934592", "quota_bytes: Some(8589934592)"),
    ("--warning-apply-duration=2s", "slow_after: 2s"),
    ("--metrics=extensive", "histograms: true"),
    ("--quota-backend-bytes=0", "quota_bytes: Some(2147483648)"),
    ("--quota-backend-bytes -1", "quota_bytes: None"),
    ("--max-request-bytes=1000", "message_bytes_max: 525288"),
    ("--max-txn-ops=7", "max_txn_ops: 7"),
    ("--max-concurrent-streams=9", "streams_max: 9"),
    ("--max-concurrent-streams=0", "streams_max: 4294967295"),
    ("--grpc-keepalive-interval=1h2m", "keepalive_interval: 3720s"),
    ("--grpc-keepalive-timeout=3s", "keepalive_timeout: 3s"),
    ("--watch-progress-notify-interval=5s", "progress_interval: 5s"),
    ("--watch-progress-notify-interval=0", "progress_interval: 600s"),
    ("--watch-progress-notify-interval=1ms", "progress_interval: 100ms"),
    ("--experimental-watch-progress-notify-interval=6s", "progress_interval: 6s"),
    ("--auto-compaction-mode=revision --auto-compaction-retention=5", "retention: Revisions(5)"),
    ("--auto-compaction-mode=periodic --auto-compaction-retention=5", "retention: Age(18000s)"),
    ("--log-level=debug", "level: LevelFilter::DEBUG"),
    ("--log-level=fatal", "level: LevelFilter::ERROR"),
    ("--log-format=json", "format: Json"),
    ("--log-outputs=stdout", "to_stderr: false, to_stdout: true"),
    ("--log-outputs=default,stdout", "to_stderr: true, to_stdout: true"),
    ("--audit-log=/a", "path: \"/a\""),
    ("--audit-log-skip-users=a,b --audit-log=/a", "skipped_users: [\"a\", \"b\"]"),
    ("--history-retention=2h", "retention: 7200s, bytes_max: None"),
    ("--history-retention=0", "history: None"),
    ("--history-retention=24h", "keeps_other_values: true"),
    ("--history-plaintext-secrets", "keeps_other_values: false, keeps_plaintext_secrets: true"),
    ("--history-max-bytes=9 --history-skip=", "bytes_max: Some(9), skip: []"),
    ("--history-skip=a,b", "skip: [Key(b\"a\"), Key(b\"b\")]"),
    ("--listen-ui-urls=http://127.0.0.2:9 --ui-write", "\"127.0.0.2\"], may_write: true"),
    ("--cache-bytes=11", "cache_bytes: 11"),
    ("--recent-bytes=12", "memtable_bytes: 12"),
    ("--recent-changes=13", "memtable_changes: 13"),
    ("--segment-bytes=14", "segment_bytes: 14"),
    ("--ballast-bytes=15", "ballast_bytes: 15"),
    ("--early-compaction=false", "compacts_early: false"),
    ("--compress-values=false", "compresses_values: false"),
    ("--sticky-nospace-alarm", "sticky_no_space: true"),
    ("--sticky-nospace-alarm=false", "sticky_no_space: false"),
    ("--shrink-interval=1m", "defragment_interval: Some(60s)"),
    ("--shrink-interval=0", "defragment_interval: None"),
    ("--scrub-interval=1m", "scrub_interval: Some(60s)"),
    ("--scrub-interval=0", "scrub_interval: None"),
    ("--auth-token=jwt,sign-method=HS256,priv-key=Cargo.toml,ttl=7s", "method: \"HS256\", .. }), ttl: 7s"),
    ("--auth-token-ttl=9", "jwt: None, ttl: 9s"),
    ("--bcrypt-cost=5", "cost: 5"),
    ("--bcrypt-cost=3", "cost: 10"),
    ("--enable-grpc-gateway=false", "gateway: false"),
    ("--cors=https://a.example/", "origins: [\"https://a.example\"]"),
    ("--host-whitelist=a", "hosts: [\"a\"]"),
];

#[test]
fn every_flag_with_an_effect_takes_effect() {
    let files = tempfile::tempdir().expect("a directory");
    replica_tests::write_files(files.path());
    let rows = || EFFECTS.iter().chain(tls_tests::EFFECTS).chain(backup_tests::EFFECTS).chain(replica_tests::EFFECTS);
    let effects = || rows().map(|(line, part)| (backup_tests::in_full(&tls_tests::in_full(line)), part));
    for (line, part) in effects() {
        let found = format!("{:?}", accepted(&line.replace("FILES", &files.path().display().to_string())));
        assert!(found.contains(part), "{line}: {part} is not in {found}");
    }
    for flag in table::EFFECTIVE {
        assert!(effects().any(|(line, _)| line.contains(&format!("--{}", flag.name))), "--{} is not tested", flag.name);
    }
}

#[test]
fn dashes_and_values_follow_gos_grammar() {
    for line in ["--name a", "-name a", "-name=a", "--name=a", "--name=b -name a", "--name=b --pre-vote --name=a"] {
        assert_eq!(accepted(line).name, "a", "{line}");
    }
    // A switch never takes the next argument.
    check_usage("--pre-vote false", "\"false\" is not a flag");
    check_usage("--name=a stray", "\"stray\" is not a flag");
    check_usage("--name=a -- stray", "\"stray\" is not a flag");
    check_usage("---name=a", "is not a flag");
    check_usage("--=a", "is not a flag");
    check_usage("-", "is not a flag");
    check_usage("--name", "--name needs a value");
}

#[test]
fn an_unknown_flag_is_answered_with_the_nearest_one() {
    check_usage("--listen-client-url=http://localhost:1", "--listen-client-urls");
    check_usage("-data-dirr /d", "--data-dir");
    check_usage("--nothing-like-it", "--nothing-like-it");
}

#[test]
fn a_value_of_the_wrong_kind_is_a_usage_error() {
    check_usage("--max-txn-ops=many", "many");
    check_usage("--max-txn-ops=-1", "-1");
    check_usage("--log-level=loud", "loud");
    check_usage("--initial-cluster-state=old", "old");
    check_usage("--grpc-keepalive-timeout=5", "is not a duration");
    check_usage("--auto-tls=perhaps", "perhaps");
}

#[test]
fn values_that_do_not_fit_together_are_refused() {
    check_refused("--election-timeout=400", &[], "five times");
    check_refused("--election-timeout=50001", &[], "50000");
    check_refused("--heartbeat-interval=0", &[], "above 0");
    check_refused("--max-concurrent-streams=4294967296", &[], "too large");
    check_refused("--advertise-client-urls=localhost", &[], "is not a URL");
    check_refused("--audit-log-skip-users=a", &[], "needs --audit-log");
    check_refused("--log-outputs=tcp://logs:514", &[], "tcp://logs:514");
}

#[test]
fn flags_of_etcd_without_effect_are_accepted_and_named() {
    for name in ignored::INERT {
        assert_eq!(accepted(&format!("--{name}=x")).without_effect, [format!("--{name}")]);
    }
    for name in ignored::INERT_SWITCHES {
        assert_eq!(accepted(&format!("-{name}")).without_effect, [format!("--{name}")]);
    }
    let line = accepted("--snapshot-count=10000 --pre-vote=false").without_effect_line();
    assert_eq!(line.as_deref(), Some("accepted, without effect: --pre-vote, --snapshot-count"));
}

#[test]
fn discovery_has_no_effect_on_a_directory_with_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let line = format!("--discovery-srv=example.com --data-dir={}", dir.path().display());
    check_refused(&line, &[], "there is no discovery");

    std::fs::create_dir_all(dir.path().join("member/snap")).expect("a folder");
    std::fs::write(dir.path().join("member/snap/db"), "").expect("a file");
    assert_eq!(accepted(&line).without_effect, ["--discovery-srv"]);
}

#[test]
fn what_must_not_be_ignored_is_refused() {
    for name in ["discovery-endpoints", "discovery-token"] {
        check_refused(&format!("--{name}=x"), &[], &format!("--{name}=x: "));
    }
    check_refused("--auth-token=jwt,sign-method=RS256", &[], "priv-key and pub-key are missing");
    check_refused("--auto-compaction-retention=soon", &[], "not what");
    let harmless =
        "--auth-token=simple --auto-compaction-retention=0 --initial-cluster=a=http://a:1,a=http://b:1 --config-file=";
    assert!(accepted(harmless).warnings.is_empty());
}

#[test]
fn a_list_of_several_peers_that_makes_no_cluster_has_its_cause() {
    let own = "--initial-advertise-peer-urls=http://10.0.0.1:1";
    for (list, more, cause) in [
        ("a=http://10.0.0.1:1,a=http://10.0.0.2:1", own, Some("all have the name \"a\"")),
        ("a=http://10.0.0.1:1,a=http://10.0.0.2:1", "", Some("all have the name")),
        ("a=http://10.0.0.1:1,a=http://10.0.0.1:1", own, Some("all have the name")),
        ("http://10.0.0.1:1,http://10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=http://10.0.0.1:1,http://10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=http://10.0.0.1:1 b=http://10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=http://10.0.0.1:1;b=http://10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=http://10.0.0.1:1|b=http://10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=10.0.0.1:1\nb=10.0.0.2:1", own, Some("is not NAME=URL")),
        ("a=10.0.0.1 b=10.0.0.2", own, Some("is not NAME=URL")),
        ("a,b,c", own, Some("is not NAME=URL")),
        ("a=http://10.0.0.1:1,b=http://10.0.0.2:1", "--replicated=false", Some("--replicated=false")),
        ("a=http://10.0.0.1:1,b=http://10.0.0.2:1", own, None),
        ("a=http://10.0.0.2:1,a=http://10.0.0.1:1", &format!("{own},http://10.0.0.2:1"), None),
        ("a = http://10.0.0.2:1,", own, None),
        ("http://10.0.0.1:1", own, None),
    ] {
        let settings = read(&format!("--name=a {more}"), &[("ETCD_INITIAL_CLUSTER", list)]).expect("it is read");
        let found = settings.node.stray_peers;
        assert_eq!(found.is_some(), cause.is_some(), "{list}: {found:?}");
        assert!(found.unwrap_or_default().contains(cause.unwrap_or_default()), "{list}");
    }
}

#[test]
fn the_help_shows_a_switch_as_it_must_be_written() {
    let help = super::grammar::command().render_long_help().to_string();
    assert!(help.contains("--rejoin[=<BOOL>]") && !help.contains(" <BOOL>"), "{help}");
}

#[test]
fn flags_that_etcd_has_dropped_are_accepted_where_they_ask_for_nothing() {
    let line = "--proxy=off --proxy-failure-wait=5000 --enable-v2=false --experimental-enable-lease-checkpoint --debug \
                --experimental-warning-apply-duration=100ms --quota-backend-bytes=0x10 --log-level=INFO";
    let settings = read(line, &[]).expect("all are known");
    assert_eq!(settings.storage.quota_bytes, Some(16));
    check_refused("--proxy=on", &[], "there is no proxy here");
    assert!(settings.warnings.is_empty(), "{:?}", settings.warnings);
    let warnings = read("", &[("ETCD_ENABLE_V2", "true")]).expect("it starts").warnings;
    assert_eq!(warnings, ["--enable-v2=true has no effect: version 2 of the API is not served"]);
    check_usage("--port=2379", "--listen-client-urls");
    check_usage("--initial-cluster-state=EXISTING", "existing");
    check_usage("--quota-backend-bytes=8X", "is not a size");
    check_usage("--grpc-keepalive-interval=1y", "is not a duration");
}

#[test]
fn a_flag_that_somebody_may_count_on_is_a_warning_of_its_own() {
    let settings = read("--wal-dir=/fast --host-whitelist=* --cors=https://a.example", &[]).expect("all are known");
    assert_eq!(settings.warnings.len(), 1, "{:?}", settings.warnings);
}

#[test]
fn a_value_that_is_safe_to_ignore_is_a_warning_and_stops_no_member() {
    for (line, part) in [
        ("--strict-reconfig-check=false", "is always refused"),
        ("--pre-vote=false", "begins with a pre-vote"),
        ("--unsafe-no-fsync", "is fsynced"),
        ("--enable-log-rotation", "use logrotate"),
        ("--max-request-bytes=1073741824", "is lowered to 134217728"),
        ("--auto-compaction-mode=revision --auto-compaction-retention=30m", "compacts nothing"),
    ] {
        let settings = accepted(&format!("{line} --name=a --initial-cluster=a=http://a:1,b=http://b:1"));
        assert!(settings.node.member.is_ok(), "{line}");
        assert!(matches!(settings.warnings.as_slice(), [only] if only.contains(part)), "{:?}", settings.warnings);
        assert_eq!(settings.retention, Policy::KeepAll);
        assert!(settings.max_request_bytes <= 128 << 20 && settings.limits.message_bytes_max < 129 << 20);
    }

    let as_here = "--strict-reconfig-check --pre-vote=1 --unsafe-no-fsync=false --enable-log-rotation=f \
                   --auto-compaction-mode= --log-format= --log-outputs= --log-level=warning";
    let settings = accepted(as_here);
    assert_eq!((settings.warnings.len(), settings.logging.level), (0, LevelFilter::WARN));
}

#[test]
fn one_refusal_names_every_fault() {
    let (_file, path) = file(
        "data_dir: /d\nmax-txn-ops: many\nlog-level: loud\nproxy: 'on'\nelection-timeout: 400\nauth-token: none\n\
         listen-client-urls: https://127.0.0.1:1\ntls-min-version: TLS1.1\n\
         client-transport-security: {cert-file: /c, client-cert-auth: true}\n",
    );
    for part in [
        "data_dir",
        "'many'",
        "'loud'",
        "no proxy",
        "five times",
        "--auth-token",
        "TLS1.1",
        "without --key-file",
        "needs --trusted-ca-file",
    ] {
        check_refused(&format!("--config-file={path}"), &[], part);
    }

    let member = accepted("--initial-cluster=a --peer-cert-file=/c --corrupt-check-time=soon").node.member;
    let refusal = member.expect_err("a member cannot start");
    assert!(["NAME=URL", "--peer-cert-file", "soon"].iter().all(|part| refusal.contains(part)), "{refusal}");
}

#[test]
fn a_wrong_url_causes_no_false_fault() {
    let Err(Stop::Refused(text)) = read("--listen-client-urls=https://host:1 --cert-file=/c --key-file=/k", &[]) else {
        panic!("it is not refused")
    };
    assert_eq!(
        text,
        "sternpost: cannot listen on \"https://host:1\": an IP address or localhost is needed, and a port"
    );
}

#[test]
fn retention_counts_hours_durations_or_revisions() {
    let check = |line: &str, expected: Policy| assert_eq!(accepted(line).retention, expected, "{line}");
    check("", Policy::KeepAll);
    check("--auto-compaction-retention=0s", Policy::KeepAll);
    check("--auto-compaction-retention=2", Policy::Age(Duration::from_secs(7200)));
    check("--auto-compaction-retention=30m", Policy::Age(Duration::from_secs(1800)));
    check("--auto-compaction-mode=revision --auto-compaction-retention=1000", Policy::Revisions(1000));
}

#[test]
fn variables_count_like_flags() {
    let settings =
        read("--data-dir=/d", &[("ETCD_NAME", "a"), ("ETCD_QUOTA_BACKEND_BYTES", "-1"), ("ETCD_PRE_VOTE", "true")]);
    let settings = settings.expect("known variables");
    assert_eq!((settings.name.as_str(), settings.storage.quota_bytes), ("a", None));
    assert_eq!(settings.without_effect, ["--pre-vote"]);
    assert_eq!(read("", &[("ETCD_NAME", "")]).expect("an empty variable is unset").name, "default");
}

#[test]
fn a_flag_and_its_variable_together_are_refused() {
    check_refused(
        "--name=a",
        &[("ETCD_NAME", "a")],
        "conflicting environment variable ETCD_NAME is shadowed by the flag --name",
    );
    assert_eq!(read("--name=a", &[("ETCD_NAME", "")]).expect("an empty variable is unset").name, "a");
}

/// A file with this content, and its path.
fn file(text: &str) -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), text).expect("a temporary file");
    let path = file.path().display().to_string();
    (file, path)
}

#[test]
fn a_configuration_file_counts_alone() {
    let (_file, path) = file("name: a\nwatch-progress-notify-interval: 5000000000\nsnapshot-count: 10000\n");
    let settings = accepted(&format!("--config-file={path}"));
    assert_eq!((settings.name.as_str(), settings.progress_interval), ("a", Duration::from_secs(5)));
    assert_eq!(settings.without_effect, ["--snapshot-count"]);
    assert!(settings.warnings.is_empty());
    let variables =
        [("ETCD_CONFIG_FILE", path.as_str()), ("ETCD_NAME", "a"), ("ETCD_OTHER", "d"), ("ETCD_DATA_DIR", "")];
    let settings = read("--name=a --max-txn-ops 7", &variables).expect("no vital setting is lost");
    assert_eq!((settings.name.as_str(), settings.max_txn_ops), ("a", 128));
    let ignored = format!("ignored beside the configuration file {path}: --max-txn-ops, --name, ETCD_NAME");
    assert_eq!(settings.warnings, [ignored]);
    let (_other, other) = file("name: o\n");
    let both = read(&format!("--config-file={other}"), &[("ETCD_CONFIG_FILE", path.as_str())]);
    assert_eq!(both.expect("the flag goes first").name, "o");
    assert_eq!(read("--config-file=", &[("ETCD_CONFIG_FILE", "")]).expect("not set").name, "default");
}

#[test]
fn a_vital_setting_beside_a_file_stops_the_start_unless_it_is_in_force() {
    let (_file, path) = file("name: a\ndata-dir: /d\ncors: [b, a]\nhistory-retention: 1h\n");
    let beside = |flags: &str| format!("--config-file={path} {flags}");
    for flag in ["--name=b", "--data-dir=/e", "--client-cert-auth", "--force-new-cluster", "--backup-to=file:///b"] {
        let name = flag.split('=').next().expect("a name");
        check_refused(&beside(flag), &[], &format!("{name} would have no effect, because the configuration file"));
    }
    check_refused(&beside("--cors="), &[], "--cors would have no effect");
    let (_other, bare) = file("name: a\n");
    check_refused(&format!("--config-file={bare} --history-retention=24h"), &[], "--history-retention would have no");
    check_refused(&beside(""), &[("ETCD_TRUSTED_CA_FILE", "/ca")], "ETCD_TRUSTED_CA_FILE would have no effect");
    check_refused(&beside(""), &[("ETCD_CLIENT_CERT_AUHT", "true")], "is not safe to ignore");

    let same =
        "--name=a --data-dir=/d/ --cors=a,b --history-retention=60m --client-cert-auth=0 --cert-file= --log-level=warn";
    read(&beside(same), &[("ETCD_NAME", "a"), ("ETCD_BACKUP_REGION", "far-1")]).expect("nothing vital differs");
}

#[test]
fn the_flags_that_the_manual_adds_act_beside_a_file() {
    let (_file, path) = file("initial-cluster-state: new\nbackup-to: file:///b\nbackup-unencrypted: true\n");
    let typed = accepted(&format!("--config-file={path} --no-backup --initial-cluster-state=existing"));
    let variables = [("ETCD_NO_BACKUP", "true"), ("ETCD_INITIAL_CLUSTER_STATE", "existing")];
    let set = read(&format!("--config-file={path}"), &variables).expect("they act");

    for settings in [typed, set] {
        assert!(settings.backup.is_none() && settings.wants_no_backup && settings.node.must_exist);
    }
}

#[test]
fn a_repeated_key_stops_the_start_if_it_drops_a_vital_value() {
    let block = "peer-transport-security";
    for (text, lost) in [
        ("name: a\nname: b\n".to_owned(), Some("--name")),
        ("name: a\nname: b\nname: a\n".to_owned(), Some("--name")),
        ("data-dir: /d\ndata-dir:\n".to_owned(), Some("--data-dir")),
        (r#"{"ui-write": false, "ui-write": true}"#.to_owned(), Some("--ui-write")),
        (format!("{block}: {{allowed-cn: a}}\n{block}: {{auto-tls: true}}\n"), Some("--peer-cert-allowed-cn")),
        (format!("{block}: {{auto-tls: true, auto-tls: false}}\n"), Some("--peer-auto-tls")),
        (format!("{block}: {{auto-tls: false}}\n{block}: {{}}\n"), None),
        ("name: a\nname: a\nlog-level: warn\nlog-level: info\n".to_owned(), None),
        ("<<: {name: a}\nname: b\n".to_owned(), None),
    ] {
        let (_file, path) = file(&text);
        match lost {
            Some(flag) => {
                check_refused(&format!("--config-file={path}"), &[], &format!("{flag} from the repeated key"))
            }
            None => drop(accepted(&format!("--config-file={path}"))),
        }
    }
}

#[test]
fn a_configuration_file_that_cannot_be_carried_out_is_refused_by_name() {
    check_refused("--config-file=/no/such/file", &[], "cannot read the configuration file /no/such/file");
    for (text, part) in [
        ("nam: a\n", "unknown key nam is not safe to ignore: write name"),
        ("max-txn-ops: many\n", "invalid value 'many' for '--max-txn-ops <N>'"),
        ("pre-vote: perhaps\nname: [\n", ""),
        ("discovery-token: a\n", "--discovery-token=a: "),
    ] {
        let (_file, path) = file(text);
        check_refused(&format!("--config-file={path}"), &[], part);
    }
    let (_file, path) = file("name: a\n");
    check_usage(&format!("--config-file={path} --max-txn-ops=many"), "many");
}

#[test]
fn unknown_variables_are_one_warning() {
    let settings =
        read("--name=b", &[("ETCD_VERSION", "3"), ("ETCD_NAMES", "a"), ("PATH", "/bin")]).expect("only a warning");
    assert_eq!(settings.warnings, ["environment variables that name no flag: ETCD_NAMES, ETCD_VERSION"]);

    let of_others = "PORT SERVICE_HOST CONF_FILE BACKUP_FILE CLIENT_CERT_PATH ROOT_PATH PASSWORD LOG_LEVL";
    for name in of_others.split(' ') {
        assert_eq!(read("", &[(&format!("ETCD_{name}"), "/a")]).expect(name).warnings.len(), 1);
    }
}

#[test]
fn a_variable_that_may_hide_a_vital_setting_is_refused() {
    for (name, meant) in [
        ("ETCD_CLIENT_CERT_AUHT", "ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_PEER_CA_FILE", "ETCD_PEER_TRUSTED_CA_FILE"),
        ("ETCD_TRUSTD_CA_FIL", "ETCD_TRUSTED_CA_FILE"),
        ("ETCD_DATADIR", "ETCD_DATA_DIR"),
        ("ETCD_CONFIG_FLIE", "ETCD_CONFIG_FILE"),
    ] {
        check_refused("", &[(name, "true")], &format!("{name} is not safe to ignore: write {meant},"));
    }

    let (_file, path) = file("name: a\n");
    let passwords = "ETCD_ROOT_PASWORD ETCD_ROOT_PASSWORD_FLIE ETCD_ROOT_PWD ETCD_root_password ECTD_ROOT_PASSWORD";
    for name in passwords.split(' ') {
        for line in ["", &format!("--config-file={path}")] {
            check_refused(line, &[(name, "hush")], "write ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE, or unset it");
            read(line, &[(name, "hush"), ("ETCD_ROOT_PASSWORD", "hush")]).expect("nothing is lost");
        }
    }
}

#[test]
fn version_and_help_are_printed() {
    let Err(Stop::Print(version)) = read("--version", &[]) else { panic!("no version") };
    assert_eq!(
        version,
        format!("sternpost {}\netcd API: 3.7.5\netcd Version: 3.7.5\nGit SHA: unknown", env!("CARGO_PKG_VERSION"))
    );
    for line in ["--help", "-help"] {
        let Err(Stop::Print(help)) = read(line, &[]) else { panic!("no help") };
        for flag in table::EFFECTIVE {
            assert!(help.contains(&format!("--{}", flag.name)), "{} is not in the help", flag.name);
        }
        assert!(!help.contains("--snapshot-count"), "flags without effect are not in the help");
    }
    assert_eq!(accepted("--version=false").name, "default");
}

#[test]
fn the_short_help_fits_one_screen_and_both_helps_list_the_commands_first() {
    let Err(Stop::Print(short)) = read("-h", &[]) else { panic!("no help") };
    assert!(short.lines().count() <= 24 && short.lines().all(|line| line.chars().count() <= 80), "{short}");

    let Err(Stop::Print(long)) = read("--help", &[]) else { panic!("no help") };
    let short = short.replace(", ", " \n  ");
    for help in [short, long] {
        let (before_flags, _) = help.split_once("--data-dir").expect("the flag is named");
        for command in tools_cli::all() {
            assert!(before_flags.contains(&format!("\n  {} ", command.get_name())), "{help}");
        }
    }
}

#[test]
fn the_settings_line_has_only_changed_flags_and_no_secret() {
    assert_eq!(accepted("--name=default").summary, "all defaults");
    assert_eq!(accepted("--history-retention=24h").summary, "--history-retention=24h");
    assert_eq!(accepted("--max-txn-ops 7 --discovery-password=secret -name a").summary, "--name=a --max-txn-ops=7");
}

#[test]
fn the_password_of_root_comes_from_a_variable_or_a_file_and_is_never_shown() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let from_file = ("ETCD_ROOT_PASSWORD_FILE", file.path().to_str().expect("a plain name"));
    let from_variable = ("ETCD_ROOT_PASSWORD", "hush hush");
    check_refused("", &[from_file], "is empty");
    std::fs::write(&file, "hush hush\r\n").expect("it is written");
    for variable in [from_variable, from_file] {
        let settings = read("", &[variable]).expect("it starts");
        assert!(settings.warnings.is_empty() && !format!("{settings:?}").contains("hush"));
        assert_eq!(settings.root_password.expect("it is set").reveal(), "hush hush");
    }
    assert_eq!(read("", &[("ETCD_ROOT_PASSWORD", "")]).expect("it starts").root_password, None);
    check_refused("", &[from_variable, from_file], "are both set");
    check_refused("", &[("ETCD_ROOT_PASSWORD", &"x".repeat(73))], "has 73 bytes");
    check_refused("", &[("ETCD_ROOT_PASSWORD_FILE", "/absent")], "cannot read /absent");
}

#[test]
fn the_variable_that_an_image_sets_yields_to_a_flag_and_holds_beside_a_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "name: filed\n").expect("it is written");
    let beside_file = format!("--config-file={}", file.path().display());
    for (line, is_wanted) in
        [("", true), ("--adopt-etcd-data", true), ("--adopt-etcd-data=false", false), (&beside_file, true)]
    {
        let settings = read(line, &[("ETCD_ADOPT_ETCD_DATA", "true")]).expect("it starts");
        assert_eq!(settings.adoption.is_wanted, is_wanted, "{line}");
        assert!(settings.warnings.is_empty(), "{:?}", settings.warnings);
    }
    assert!(read(&format!("{beside_file} --adopt-etcd-data"), &[]).expect("it starts").adoption.is_wanted);
}
