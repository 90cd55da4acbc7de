//! The figures that the published table shows.

/// The lines about one row.
#[derive(Clone, Copy)]
pub(super) struct Section<'a> {
    /// A row of `load bench`, or the name that `benches/run publish` gives to a run of the workload.
    pub(super) row: &'a str,
    pub(super) title: &'static str,
    pub(super) lines: &'static [Line],
}

pub(super) struct Line {
    pub(super) figure: &'static str,
    pub(super) heading: &'static str,
    pub(super) role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The README repeats it for the largest cluster that both servers finish.
    Headline,
    Comparison,
    /// It qualifies another line, and no server is better or worse in it.
    Context,
}

const fn headline(figure: &'static str, heading: &'static str) -> Line {
    Line { figure, heading, role: Role::Headline }
}

const fn line(figure: &'static str, heading: &'static str) -> Line {
    Line { figure, heading, role: Role::Comparison }
}

const fn context(figure: &'static str, heading: &'static str) -> Line {
    Line { figure, heading, role: Role::Context }
}

const CAPACITY: &[Line] = &[
    line("held_nodes", "highest rate held, in nodes that cause it"),
    context("failed_nodes", "lowest rate not held"),
    context("cpu_us", "CPU µs per write at the rate held"),
    context("generator_cores", "cores of the load generator"),
];

/// The timetable of the workload, with all objects of a cluster. Each row `cluster-NODES` has these lines.
pub(super) const CLUSTER: &[Line] = &[
    headline("p99_ms", "p99 of writes, ms"),
    line("event_p99_ms", "p99 of events, ms"),
    line("longest_pause_ms", "longest pause of writes, ms"),
    line("cpu_us", "CPU µs per write"),
    headline("heap_mib", "heap of the largest member, MiB"),
];

const RATE: &[Line] = &[line("rate", "requests/s"), line("cpu_us", "CPU µs per request")];

/// The rows that follow the clusters.
pub(super) const SECTIONS: &[Section<'static>] = &[
    Section { row: "capacity", title: "rates of Kubernetes on three members", lines: CAPACITY },
    Section { row: "capacity-single", title: "rates of Kubernetes on a single server", lines: CAPACITY },
    Section {
        row: "members-1000",
        title: "1,000 nodes on three members",
        lines: &[
            line("p50_ms", "median write, ms"),
            line("p99_ms", "p99 of writes, ms"),
            line("max_ms", "slowest write, ms"),
            line("event_p99_ms", "p99 of events, ms"),
            line("cpu_us", "CPU µs per write"),
            line("written_bytes", "bytes written per write"),
            line("heap_mib", "heap of the largest member, MiB"),
            line("list_cpu_s", "full list, CPU s"),
            line("snapshot_cpu_s", "snapshot, CPU s"),
            line("restart_max_ms", "slowest write in the 20 s of a follower's restart, ms"),
        ],
    },
    Section { row: "benchmark-put", title: "etcd's `benchmark put`", lines: RATE },
    Section { row: "benchmark-get", title: "etcd's `benchmark range`, of one key", lines: RATE },
    Section { row: "tls-cas", title: "compare-and-swap, 1,000 clients", lines: RATE },
    Section {
        row: "put-1",
        title: "put, one client",
        lines: &[line("p50_ms", "median, ms"), line("written_bytes", "bytes written per put")],
    },
    Section { row: "watch-1000", title: "1,000 watches of one prefix", lines: &[line("cpu_us", "CPU µs per event")] },
    Section {
        row: "slow-fsync",
        title: "three members, 10 ms per fsync",
        lines: &[
            line("leader_put_ms", "median put through the leader, ms"),
            line("follower_put_ms", "median put through a follower, ms"),
            line("follower_get_ms", "median get through a follower, ms"),
        ],
    },
    Section {
        row: "members",
        title: "three members",
        lines: &[
            line("peak_mib", "memory of the leader under 1,000 clients, MiB"),
            line("killed_ms", "pause when the leader is killed, ms"),
        ],
    },
    Section {
        row: "idle-members",
        title: "three members without clients",
        lines: &[line("cpu_s_per_hour", "CPU s per hour, extrapolated from 10 s")],
    },
    Section {
        row: "large",
        title: "a single server with 1 GB of pods",
        lines: &[
            line("defrag_longest_put_ms", "slowest put during `defrag`, ms"),
            line("file_bytes_per_pod", "database file after `defrag`, bytes per pod"),
            line("ready_s", "ready after a kill, s"),
        ],
    },
];
