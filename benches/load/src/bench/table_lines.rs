//! The figures that the published table shows.

/// The lines about one row.
pub(super) struct Section {
    /// A row of `load bench`, or the name that `benches/run publish` gives to a run of the workload.
    pub(super) row: &'static str,
    pub(super) title: &'static str,
    pub(super) lines: &'static [Line],
}

pub(super) struct Line {
    pub(super) figure: &'static str,
    pub(super) heading: &'static str,
    /// The README repeats it.
    pub(super) is_headline: bool,
}

const fn line(figure: &'static str, heading: &'static str) -> Line {
    Line { figure, heading, is_headline: false }
}

const fn headline(figure: &'static str, heading: &'static str) -> Line {
    Line { figure, heading, is_headline: true }
}

pub(super) const SECTIONS: &[Section] = &[
    Section {
        row: "members-1000",
        title: "Kubernetes, 1,000 nodes, three members, mutual TLS",
        lines: &[
            line("p50_ms", "median write, ms"),
            line("p99_ms", "p99 of writes, ms"),
            line("p999_ms", "p99.9 of writes, ms"),
            line("event_p99_ms", "p99 of events, ms"),
            line("longest_pause_ms", "longest pause, ms"),
            headline("cpu_us", "CPU µs per write"),
            line("thread_runs", "runs of a thread per write"),
            line("peer_messages", "peer messages per write"),
            headline("written_bytes", "bytes written per write"),
            headline("heap_mib", "heap, MiB"),
            line("list_cpu_s", "full list, CPU s"),
            line("list_p99_ms", "p99 of writes during the list, ms"),
            line("snapshot_cpu_s", "snapshot, CPU s"),
            line("snapshot_p99_ms", "p99 of writes during the snapshot, ms"),
            line("compaction_cpu_s", "compaction, CPU s"),
            line("compaction_p99_ms", "p99 of writes during the compaction, ms"),
            line("restart_cpu_s", "restart of a follower, CPU s"),
            line("restart_p99_ms", "p99 of writes during the restart, ms"),
        ],
    },
    Section {
        row: "slow-fsync",
        title: "three members, 10 ms per fsync",
        lines: &[
            headline("follower_put_ms", "median put through a follower, ms"),
            line("follower_put_fsyncs", "the same in fsyncs"),
            line("follower_get_ms", "median get through a follower, ms"),
            line("follower_put_p99_ms", "p99 of puts through a follower, ms"),
            line("follower_put_p99_fsyncs", "the same in fsyncs"),
            line("leader_put_ms", "median put through the leader, ms"),
            line("leader_put_fsyncs", "the same in fsyncs"),
            line("leader_get_ms", "median get through the leader, ms"),
            line("leader_put_p99_ms", "p99 of puts through the leader, ms"),
            line("leader_put_p99_fsyncs", "the same in fsyncs"),
        ],
    },
    Section {
        row: "slow-fsync-5k",
        title: "three members, 10 ms per fsync, the writes of 5,000 nodes with 7 kB",
        lines: &[
            line("follower_put_ms", "median put through a follower, ms"),
            line("follower_put_fsyncs", "the same in fsyncs"),
            line("follower_put_p99_ms", "p99 of puts through a follower, ms"),
            line("follower_put_p99_fsyncs", "the same in fsyncs"),
            line("leader_put_ms", "median put through the leader, ms"),
            line("leader_put_fsyncs", "the same in fsyncs"),
            line("leader_put_p99_ms", "p99 of puts through the leader, ms"),
            line("leader_put_p99_fsyncs", "the same in fsyncs"),
        ],
    },
    Section {
        row: "nodes-1000",
        title: "Kubernetes, 1,000 nodes, one node",
        lines: &[
            line("p50_ms", "median write, ms"),
            line("p99_ms", "p99 of writes, ms"),
            line("p999_ms", "p99.9 of writes, ms"),
            line("event_p99_ms", "p99 of events, ms"),
            line("longest_pause_ms", "longest pause, ms"),
            line("cpu_us", "CPU µs per write"),
            line("thread_runs", "runs of a thread per write"),
            line("written_bytes", "bytes written per write"),
            line("heap_mib", "heap, MiB"),
        ],
    },
    Section {
        row: "idle-apiserver",
        title: "one node under an idle apiserver, extrapolated from 3 minutes",
        lines: &[
            line("cpu_s_per_hour", "CPU s per hour"),
            line("wake_ups_per_s", "wake-ups per second"),
            line("written_mb_per_hour", "MB written per hour"),
            line("resident_mib", "resident memory, MiB"),
        ],
    },
    Section {
        row: "idle-members",
        title: "three members without clients, mutual TLS",
        lines: &[line("wake_ups_per_s", "wake-ups per second"), line("cpu_s_per_hour", "CPU s per hour")],
    },
    Section {
        row: "member-put-1",
        title: "put of a pod on a member, one client",
        lines: &[line("flushes", "disk flushes"), line("written_bytes", "bytes written")],
    },
    Section {
        row: "tls-put",
        title: "put 1 KiB, mutual TLS, 1000 clients",
        lines: &[headline("rate", "requests/s"), line("cpu_us", "CPU µs")],
    },
    Section {
        row: "tls-get",
        title: "get 1 KiB, mutual TLS, 1000 clients",
        lines: &[line("rate", "requests/s"), line("cpu_us", "CPU µs")],
    },
    Section {
        row: "tls-cas",
        title: "compare-and-swap 1 KiB, mutual TLS, 1000 clients",
        lines: &[line("rate", "requests/s"), line("cpu_us", "CPU µs")],
    },
    Section {
        row: "cas-10k",
        title: "compare-and-swap 10 KiB, 1000 clients",
        lines: &[line("cpu_us", "CPU µs"), line("written_bytes", "bytes written")],
    },
    Section {
        row: "put-1",
        title: "put, one client",
        lines: &[line("p50_ms", "p50, ms"), line("written_bytes", "bytes written")],
    },
    Section { row: "get-1", title: "get, 300 a second", lines: &[line("cpu_us", "CPU µs")] },
    Section { row: "watch-1000", title: "1000 watches of one prefix", lines: &[line("cpu_us", "CPU µs per event")] },
    Section {
        row: "watch-delay",
        title: "1000 watches of one prefix, 50 puts a second",
        lines: &[line("p50_ms", "median delay of events, ms"), line("p99_ms", "p99 delay of events, ms")],
    },
    Section {
        row: "idle-streams",
        title: "put beside idle watch streams",
        lines: &[
            line("one_stream_cpu_us", "CPU µs beside one stream"),
            line("cpu_us", "CPU µs beside 10,000 streams"),
            line("cpu_ratio", "10,000 streams ÷ one"),
        ],
    },
    Section {
        row: "big-pages",
        title: "list 150,000 objects of 10 KiB in pages",
        lines: &[line("items_rate", "objects/s")],
    },
    Section { row: "big-stream", title: "stream 150,000 objects of 10 KiB", lines: &[line("items_rate", "objects/s")] },
    Section {
        row: "large",
        title: "one node with 1 GB of pods",
        lines: &[
            line("fill_s_per_gb", "fill, s per GB"),
            line("second_list_s_per_gb", "list after a restart, s per GB"),
            line("compaction_s_per_gb", "compaction, s per GB"),
            line("snapshot_s_per_gb", "snapshot, s per GB"),
            line("defrag_s_per_gb", "`defrag`, s per GB"),
            headline("defrag_longest_put_ms", "longest put during `defrag`, ms"),
            line("file_bytes_per_pod", "database file after `defrag`, bytes per pod"),
            line("heap_mib", "heap, MiB"),
            line("ready_s", "ready after a kill, s"),
        ],
    },
    Section {
        row: "restore-pods",
        title: "restore a snapshot of pods",
        lines: &[
            line("restore_and_start_s_per_gb", "s per GB, with the start"),
            line("import_and_start_s_per_gb", "the same with `import etcd`"),
        ],
    },
    Section {
        row: "members",
        title: "three members",
        lines: &[
            line("leader_put_us", "put through the leader, µs"),
            line("follower_get_us", "get through a follower, µs"),
            line("rate", "puts/s of 1000 clients"),
            line("peak_mib", "leader under 1000 clients, MiB"),
            line("killed_ms", "pause when the leader is killed, ms"),
            line("frozen_ms", "pause when it is frozen, ms"),
        ],
    },
];
