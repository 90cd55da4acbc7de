//! The flags that have an effect: name, kind, default and help text.

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Anything.
    Text,
    /// True or false; the name alone means true.
    Switch,
    /// A whole number that is not negative.
    Count,
    /// A number of bytes, or a size with a unit.
    Size,
    /// The same, or a negative number.
    SignedSize,
    /// A duration with units.
    Duration,
    /// A number of milliseconds, or a duration.
    Milliseconds,
    /// A number of seconds, or a duration.
    Seconds,
    /// One of a few words.
    Choice(&'static [&'static str]),
}

/// One flag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// The name, without dashes.
    pub(super) name: &'static str,
    /// The type of its value.
    pub(super) kind: Kind,
    /// The default; empty if it depends on other flags.
    pub(super) default: &'static str,
    /// The value's placeholder in `--help`.
    pub(super) value: &'static str,
    /// One sentence.
    pub(super) help: &'static str,
    /// The heading in `--help`.
    pub(super) heading: &'static str,
}

impl Flag {
    /// True if the server could lose data, protection or its identity without this flag. The others tune it.
    pub(super) fn is_vital(&self) -> bool {
        ![LIMITS, LOGGING, MEMORY].contains(&self.heading) && self.kind != Kind::Milliseconds
    }
}

const MEMBER: &str = "Member";
const CLUSTER: &str = "Clustering";
const PEER_TLS: &str = "Peer TLS";
const LIMITS: &str = "Limits and compaction";
const SECURITY: &str = "Client TLS";
const ACCESS: &str = "Authentication and the HTTP API";
const LOGGING: &str = "Logging and metrics";
const HISTORY: &str = "Kept history (Sternpost's own)";
const WEB_UI: &str = "Web UI (Sternpost's own)";
const BACKUP: &str = "Continuous backup (Sternpost's own)";
const REPLICA: &str = "Replica of an etcd (Sternpost's own)";
const MEMORY: &str = "Memory and files (Sternpost's own)";

const fn flag(
    heading: &'static str,
    name: &'static str,
    kind: Kind,
    value: &'static str,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag { name, kind, default, value, help, heading }
}

/// Every flag with an effect, in the order of `--help`.
#[rustfmt::skip]
pub(super) const EFFECTIVE: &[Flag] = &[
    flag(MEMBER, "name", Kind::Text, "NAME", "default", "Name of this member"),
    flag(MEMBER, "data-dir", Kind::Text, "DIR", "", "Data directory [default: ${name}.sternpost]"),
    flag(MEMBER, "adopt-etcd-data", Kind::Switch, "BOOL", "false",
        "Migrate an etcd data directory in place, and keep the data in member/; the members of a cluster wait for each other"),
    flag(MEMBER, "v2-deprecation", Kind::Text, "STAGE", "write-only",
        "With write-only-drop-data, write-only-skip-check or gone, a migration drops the keys of etcd's v2 API instead of refusing them"),
    flag(MEMBER, "listen-client-urls", Kind::Text, "URLS", "http://localhost:2379",
        "Addresses for clients, comma-separated: http://IP:PORT, http://[IP6]:PORT, unix://PATH; with TLS: https:// and unixs://"),
    flag(MEMBER, "listen-client-http-urls", Kind::Text, "URLS", "",
        "Addresses for the HTTP endpoints; the client URLs then serve only gRPC"),
    flag(MEMBER, "listen-metrics-urls", Kind::Text, "URLS", "", "Addresses that serve only health checks and metrics"),
    flag(MEMBER, "advertise-client-urls", Kind::Text, "URLS", "",
        "Client URLs that MemberList reports [default: as --listen-client-urls]"),
    flag(MEMBER, "initial-advertise-peer-urls", Kind::Text, "URLS", "http://localhost:2380",
        "Peer URLs at which other members reach this member"),
    flag(MEMBER, "initial-cluster-state", Kind::Choice(&["new", "existing"]), "STATE", "new",
        "With existing, a member with an empty data directory joins the cluster; an empty single node refuses to start"),
    flag(MEMBER, "heartbeat-interval", Kind::Milliseconds, "MS", "100",
        "Raft heartbeat in milliseconds; at most 20 % of the election timeout"),
    flag(MEMBER, "election-timeout", Kind::Milliseconds, "MS", "1000",
        "Raft election timeout in milliseconds; the shortest lease TTL is 1.5 times as long, in whole seconds"),
    flag(MEMBER, "initial-cluster", Kind::Text, "MEMBERS", "",
        "Members to bootstrap or join, as NAME=PEER_URL, comma-separated; a later start uses the stored members"),
    flag(MEMBER, "replicated", Kind::Switch, "BOOL", "",
        "Convert a single node into a cluster of one, or with false back [default: unchanged]"),
    flag(CLUSTER, "listen-peer-urls", Kind::Text, "URLS", "http://localhost:2380", "Addresses for other members"),
    flag(CLUSTER, "initial-cluster-token", Kind::Text, "TOKEN", "etcd-cluster", "Token from which a new cluster derives its ids; --rejoin joins only a cluster with the same token"),
    flag(CLUSTER, "force-new-cluster", Kind::Switch, "BOOL", "false", "Remove all other members and raise the revision, once, when quorum or data is lost for good"),
    flag(CLUSTER, "force-new-cluster-on", Kind::Text, "NAME", "", "As --force-new-cluster, but only on the member with this name; for members that share their flags"),
    flag(CLUSTER, "rejoin", Kind::Switch, "BOOL", "false",
        "Let the cluster replace this member if its directory is empty or its WAL is lost; bootstrap only if all members are empty"),
    flag(CLUSTER, "avoid-leadership", Kind::Switch, "BOOL", "false", "Lead only until another voter can take over; for a member on a small machine"),
    flag(CLUSTER, "set-member-localaddr", Kind::Switch, "BOOL", "false",
        "Call other members from the IP address in --initial-advertise-peer-urls, as --feature-gates=SetMemberLocalAddr=true does"),
    flag(CLUSTER, "enable-lease-checkpoint", Kind::Switch, "BOOL", "false",
        "Let leases keep their remaining TTL across elections, as --feature-gates=LeaseCheckpoint=true does; every renewal then costs a write"),
    flag(CLUSTER, "corrupt-check-time", Kind::Text, "DURATION", "0", "How often members compare a hash of all keys, in addition to their continuous check; 0 means never"),
    flag(PEER_TLS, "peer-cert-file", Kind::Text, "FILE", "", "Certificate to present to other members, in PEM"),
    flag(PEER_TLS, "peer-key-file", Kind::Text, "FILE", "", "Private key of that certificate, in PEM"),
    flag(PEER_TLS, "peer-client-cert-file", Kind::Text, "FILE", "", "Certificate for calls to other members [default: as --peer-cert-file]"),
    flag(PEER_TLS, "peer-client-key-file", Kind::Text, "FILE", "", "Private key of that certificate [default: as --peer-key-file]"),
    flag(PEER_TLS, "peer-trusted-ca-file", Kind::Text, "FILE", "", "CA certificates, in PEM; members need a certificate from one of these CAs"),
    flag(PEER_TLS, "peer-client-cert-auth", Kind::Switch, "BOOL", "false", "Do not start without --peer-trusted-ca-file"),
    flag(PEER_TLS, "peer-crl-file", Kind::Text, "FILE", "", "Revocation list (CRL) for members' certificates, in DER or PEM"),
    flag(PEER_TLS, "peer-cert-allowed-cn", Kind::Text, "NAMES", "", "Accept only members whose certificate has one of these common names"),
    flag(PEER_TLS, "peer-cert-allowed-hostname", Kind::Text, "HOSTS", "", "Accept only members whose certificate is for one of these hosts"),
    flag(PEER_TLS, "peer-skip-client-san-verification", Kind::Switch, "BOOL", "false", "Accept a member's certificate from an address that it does not name"),
    flag(PEER_TLS, "peer-auto-tls", Kind::Switch, "BOOL", "false", "Encrypt with a self-signed certificate, and accept any member's certificate"),
    flag(LIMITS, "quota-backend-bytes", Kind::SignedSize, "BYTES", "0",
        "Database size in use at which puts fail with NOSPACE; 0 means 2 GiB, a negative number no quota"),
    flag(LIMITS, "compress-values", Kind::Switch, "BOOL", "true",
        "Compress stored values, and store old versions as deltas; with false, the next defragmentation decodes them"),
    flag(LIMITS, "sticky-nospace-alarm", Kind::Switch, "BOOL", "false",
        "Leave it to an operator to clear the NOSPACE alarm, as etcd does"),
    flag(LIMITS, "max-request-bytes", Kind::Size, "BYTES", "1572864", "Largest write request, at most 128 MiB"),
    flag(LIMITS, "max-txn-ops", Kind::Count, "N", "128", "Operations allowed in each list of a transaction"),
    flag(LIMITS, "max-concurrent-streams", Kind::Count, "N", "4294967295", "HTTP/2 streams allowed on a connection"),
    flag(LIMITS, "grpc-keepalive-interval", Kind::Duration, "DURATION", "2h",
        "Idle time after which the server pings a client; 0 means the default"),
    flag(LIMITS, "grpc-keepalive-timeout", Kind::Duration, "DURATION", "20s",
        "How long a ping may stay unanswered; 0 means the default"),
    flag(LIMITS, "watch-progress-notify-interval", Kind::Duration, "DURATION", "0",
        "How often an idle watch gets a progress notification; 0 means 10m, the minimum is 100ms"),
    flag(LIMITS, "auto-compaction-mode", Kind::Choice(&["periodic", "revision"]), "MODE", "periodic",
        "What --auto-compaction-retention counts: time or revisions"),
    flag(LIMITS, "auto-compaction-retention", Kind::Text, "KEEP", "0",
        "What automatic compaction retains: hours, a duration such as 30m, or a number of revisions; 0 turns it off"),
    flag(LIMITS, "early-compaction", Kind::Switch, "BOOL", "true",
        "Compact a full store as far as puts need, under a Kubernetes apiserver or with --auto-compaction-retention"),
    flag(SECURITY, "cert-file", Kind::Text, "FILE", "", "Server certificate and its intermediate CAs, in PEM"),
    flag(SECURITY, "key-file", Kind::Text, "FILE", "", "Private key of that certificate, in PEM"),
    flag(SECURITY, "trusted-ca-file", Kind::Text, "FILE", "",
        "CA certificates, in PEM; clients need a certificate from one of these CAs"),
    flag(SECURITY, "client-cert-auth", Kind::Switch, "BOOL", "false",
        "Require a client certificate, and use its common name as the RBAC user"),
    flag(SECURITY, "client-crl-file", Kind::Text, "FILE", "", "Revocation list (CRL) for clients' certificates, in DER or PEM"),
    flag(SECURITY, "client-cert-allowed-cn", Kind::Text, "NAMES", "",
        "Accept only clients whose certificate has one of these common names, comma-separated"),
    flag(SECURITY, "client-cert-allowed-hostname", Kind::Text, "HOSTS", "",
        "Accept only clients whose certificate is for one of these host names or IP addresses, comma-separated"),
    flag(SECURITY, "auto-tls", Kind::Switch, "BOOL", "false",
        "Without --cert-file, create a self-signed certificate in fixtures/client in the data directory"),
    flag(SECURITY, "self-signed-cert-validity", Kind::Count, "YEARS", "1", "Validity of a self-signed certificate, in years"),
    flag(SECURITY, "tls-min-version", Kind::Text, "VERSION", "TLS1.2", "Oldest TLS version to accept: TLS1.2 or TLS1.3"),
    flag(SECURITY, "tls-max-version", Kind::Text, "VERSION", "", "Newest TLS version to accept [default: TLS1.3]"),
    flag(SECURITY, "cipher-suites", Kind::Text, "NAMES", "",
        "Cipher suites for TLS 1.2, comma-separated, by Go's names [default: all that are supported]"),
    flag(ACCESS, "auth-token", Kind::Text, "KIND", "simple",
        "Tokens: simple, or jwt,sign-method=METHOD,priv-key=FILE[,pub-key=FILE][,ttl=5m]"),
    flag(ACCESS, "auth-token-ttl", Kind::Seconds, "SECONDS", "300", "Time after its last use at which a simple token expires"),
    flag(ACCESS, "bcrypt-cost", Kind::Count, "N", "10", "Cost of hashing a new password, from 4 to 31"),
    flag(ACCESS, "enable-grpc-gateway", Kind::Switch, "BOOL", "true", "Serve the API as JSON under /v3/"),
    flag(ACCESS, "cors", Kind::Text, "ORIGINS", "", "Origins of web pages that may call the server, comma-separated, or * [default: none]"),
    flag(ACCESS, "host-whitelist", Kind::Text, "HOSTS", "*", "Host names for which plaintext HTTP is served, comma-separated"),
    flag(LOGGING, "log-level", Kind::Choice(&["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]), "LEVEL", "info",
        "Least severe level that is logged"),
    flag(LOGGING, "log-format", Kind::Choice(&["console", "json"]), "FORMAT", "console", "Format of a log line"),
    flag(LOGGING, "log-outputs", Kind::Text, "OUTPUTS", "default", "Log destinations, comma-separated: default (stderr), stderr, stdout, or the path of a file"),
    flag(LOGGING, "audit-log", Kind::Text, "FILE", "", "Append a JSON line to this file for each write, denied call and administrative call [default: none]"),
    flag(LOGGING, "audit-log-skip-users", Kind::Text, "NAMES", "", "Users or common names whose writes of keys and leases the audit log leaves out, comma-separated [default: none]"),
    flag(LOGGING, "warning-apply-duration", Kind::Duration, "DURATION", "100ms", "Log requests that are slower than this; 0 means the default"),
    flag(LOGGING, "metrics", Kind::Text, "DETAIL", "basic", "With extensive, /metrics has a histogram of durations for each gRPC method"),
    flag(HISTORY, "history-retention", Kind::Duration, "DURATION", "24h",
        "How long compacted versions stay readable for `sternpost history` and `undo`; 0 keeps none. Unless this is set, only Kubernetes' objects keep any, and only through an apiserver's and automatic compactions"),
    flag(HISTORY, "history-plaintext-secrets", Kind::Switch, "BOOL", "false", "Keep compacted Secrets also if they are not encrypted at rest"),
    flag(HISTORY, "history-max-bytes", Kind::Size, "BYTES", "", "Size of kept history above which the busiest keys lose theirs [default: 3/4 of the quota minus other data; at least 1/8]"),
    flag(HISTORY, "history-skip", Kind::Text, "PREFIXES", "/registry/leases/,/registry/masterleases/,/registry/events/",
        "Keys that keep no compacted versions, comma-separated. Each of the three defaults applies to every Kubernetes cluster in the store"),
    flag(WEB_UI, "listen-ui-urls", Kind::Text, "URLS", "", "Addresses for the web UI, such as http://127.0.0.1:2378 [default: no web UI]"),
    flag(WEB_UI, "ui-write", Kind::Switch, "BOOL", "false", "Let the web UI restore versions and namespaces"),
    flag(BACKUP, "backup-to", Kind::Text, "URL", "",
        "Back up continuously to s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY"),
    flag(BACKUP, "backup-recipients", Kind::Text, "FILE", "", "Public age keys to encrypt the backup for, one per line"),
    flag(BACKUP, "backup-unencrypted", Kind::Switch, "BOOL", "false", "Write the backup in plaintext, Secrets too"),
    flag(BACKUP, "backup-interval", Kind::Duration, "DURATION", "10s", "Time between incremental backups, and so the writes that a disaster can lose; at least 1s"),
    flag(BACKUP, "backup-full", Kind::Duration, "DURATION", "24h", "Time between full snapshots; one is also taken when the incremental backups exceed its size, at most hourly"),
    flag(BACKUP, "backup-keep", Kind::Duration, "DURATION", "7d", "How far back point-in-time recovery reaches; 0 never deletes an object"),
    flag(BACKUP, "backup-max-lag-bytes", Kind::Size, "BYTES", "1GiB", "Size of the changes that are retained for a lagging backup, despite compaction"),
    flag(BACKUP, "backup-endpoint", Kind::Text, "URL", "", "Endpoint of an S3-compatible server; only http:// allows plaintext"),
    flag(BACKUP, "backup-region", Kind::Text, "NAME", "", "S3 region [default: AWS_REGION, or us-east-1]"),
    flag(BACKUP, "backup-ca-file", Kind::Text, "FILE", "", "Additional CA certificates for that endpoint, in PEM"),
    flag(BACKUP, "no-backup", Kind::Switch, "BOOL", "false", "Confirm that a store which had a continuous backup runs without one"),
    flag(BACKUP, "restore-if-missing", Kind::Switch, "BOOL", "false", "Restore the newest backup if a single node starts without a data directory"),
    flag(BACKUP, "backup-identity-file", Kind::Text, "FILES", "", "Private age keys for that restore, comma-separated"),
    flag(REPLICA, "replica-of", Kind::Text, "URLS", "",
        "Follow the etcd with these client URLs, comma-separated, and serve its data read-only; the default quota is then 8 GiB"),
    flag(REPLICA, "replica-cacert", Kind::Text, "FILE", "", "CA certificates that verify that etcd, in PEM; needed with https"),
    flag(REPLICA, "replica-cert", Kind::Text, "FILE", "", "Client certificate for that etcd; the replica's own clients then need certificates too"),
    flag(REPLICA, "replica-key", Kind::Text, "FILE", "", "The private key of that certificate"),
    flag(REPLICA, "replica-user-file", Kind::Text, "FILE", "", "File with NAME:PASSWORD of a user of that etcd who has the role root"),
    flag(MEMORY, "cache-bytes", Kind::Size, "BYTES", "", "Page cache of the database file [default: 64 MiB, less below 512 MiB of memory]"),
    flag(MEMORY, "recent-bytes", Kind::Size, "BYTES", "", "Memory for changes that are not yet in the database file [default: 25 % of the live data, from 64 to 512 MiB; less with little memory or disk]"),
    flag(MEMORY, "recent-changes", Kind::Count, "N", "", "Number of changes that may wait for the database file [default: 400000, or one per 32 KiB of the volume]"),
    flag(MEMORY, "segment-bytes", Kind::Size, "BYTES", "", "Size of a WAL segment [default: 4 to 64 MiB by load, or 1/256 of a small volume]"),
    flag(MEMORY, "ballast-bytes", Kind::Size, "BYTES", "", "Disk space reserved so that deletes and compaction still work on a full disk [default: 64 MiB, or half of the volume]"),
    flag(MEMORY, "shrink-interval", Kind::Duration, "DURATION", "10s",
        "How often to check whether defragmenting or releasing WAL segments is worthwhile; 0 means only on request, or when disk space runs out"),
    flag(MEMORY, "scrub-interval", Kind::Duration, "DURATION", "24h",
        "How often all stored data is read again, slowly, to find corruption; 0 means never"),
];

/// True for a flag that a single node without peer URLs ignores.
pub(super) fn is_for_members(name: &str) -> bool {
    !name.starts_with("force-new-cluster")
        && EFFECTIVE.iter().any(|flag| [CLUSTER, PEER_TLS].contains(&flag.heading) && flag.name == name)
}
