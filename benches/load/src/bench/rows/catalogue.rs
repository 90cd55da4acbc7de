//! What the rows are called, and what they do.

use crate::bench::rows::{
    Group, Row, cold_start, etcd_benchmark, idle, large, large_values, many_keys, members, put, slow_fsync, watch,
};
use crate::bench::server::Kind;
use crate::worker::{Order, Work};

const BOTH: &[Kind] = &[Kind::Sternpost, Kind::Etcd];
const WITH_KINE: &[Kind] = &[Kind::Sternpost, Kind::Etcd, Kind::Kine];

const PUT: Work = Work::Put { batch: 1, order: Order::Drawn };
const GET: Work = Work::Get { serializable: false };

/// A group of one.
const fn alone(servers: &'static [Kind], rows: &'static [Row; 1]) -> Group {
    let [row] = rows;
    Group { name: row.name, servers, rows }
}

pub(super) const GROUPS: &[Group] = &[
    alone(
        WITH_KINE,
        &[Row { name: "put-1", about: "put of 256 B, one client", work: |cell| Box::pin(put::alone(cell)) }],
    ),
    alone(
        &[Kind::Sternpost, Kind::Etcd, Kind::Floor],
        &[Row {
            name: "get-1",
            about: "linearizable get of 256 B, one client, 300 a second",
            work: |cell| Box::pin(put::lone_gets(cell)),
        }],
    ),
    Group {
        name: "tls",
        servers: &[Kind::Sternpost, Kind::Etcd, Kind::EtcdApart, Kind::Kine],
        rows: &[
            Row {
                name: "tls-get",
                about: "linearizable get of 1 KiB, mutual TLS, 1000 clients on 100 connections, 16,000 keys",
                work: |cell| Box::pin(put::objects(cell, GET)),
            },
            Row { name: "tls-put", about: "the same with puts", work: |cell| Box::pin(put::objects(cell, PUT)) },
            Row {
                name: "tls-cas",
                about: "the same with compare-and-swaps",
                work: |cell| Box::pin(put::objects(cell, Work::Cas)),
            },
        ],
    },
    Group {
        name: "benchmark",
        servers: &[Kind::Sternpost, Kind::EtcdApart],
        rows: &[
            Row {
                name: "benchmark-get",
                about: "etcd's `benchmark range`: 300,000 linearizable gets of one key of 1 KiB, mutual TLS, 1000 clients",
                work: |cell| Box::pin(etcd_benchmark::gets(cell)),
            },
            Row {
                name: "benchmark-put",
                about: "etcd's `benchmark put`: the same with puts of 100,000 keys",
                work: |cell| Box::pin(etcd_benchmark::puts(cell)),
            },
        ],
    },
    alone(
        BOTH,
        &[Row {
            name: "cas-10k",
            about: "compare-and-swap of 10 KiB, 1000 clients on 100 connections",
            work: |cell| Box::pin(put::cas(cell, 10 * 1024)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "watch-1000",
            about: "1000 watches of one prefix on 100 streams, 100 puts a second; every event in order",
            work: |cell| Box::pin(watch::fan_out(cell, 1000, 100)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "watch-delay",
            about: "the delay of events with the same watches, at 50 puts a second",
            work: |cell| Box::pin(watch::fan_out(cell, 1000, 50)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "written-2m",
            about: "bytes written for 2,000,000 keys of 500 B in scattered order, then for 500,000 updates",
            work: |cell| Box::pin(many_keys::written(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "values-pods",
            about: "400 MB of encrypted pods from 128 clients: CPU time and bytes written for each",
            work: |cell| Box::pin(large_values::pods(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "values-bulk",
            about: "the same with values of 8 kB, in transactions of 100 from one client",
            work: |cell| Box::pin(large_values::bulk(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "values-1m",
            about: "the same with puts of 1 MiB from one client",
            work: |cell| Box::pin(large_values::mebibytes(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "large",
            about: "--gigabytes of real pods through fill, list, compaction, snapshot, defrag and a kill",
            work: |cell| Box::pin(large::life(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "members",
            about: "three members: puts and gets of 256 B, and the silence when the leader is lost",
            work: |cell| Box::pin(members::speed(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "slow-fsync",
            about: "three members with 10 ms per fsync: 220 puts of 256 B and 150 gets a second, at random times",
            work: |cell| Box::pin(slow_fsync::latency(cell, slow_fsync::NODES_1000)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "slow-fsync-5k",
            about: "the same with 1,116 puts of 7 kB a second",
            work: |cell| Box::pin(slow_fsync::latency(cell, slow_fsync::NODES_5000)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "idle-streams",
            about: "CPU time of a lone put beside 10,000 idle watch streams, and beside one",
            work: |cell| Box::pin(idle::streams(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "idle-apiserver",
            about: "the cost of an hour under an idle kube-apiserver, extrapolated from 3 minutes",
            work: |cell| Box::pin(idle::hour_under_apiserver(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "idle-members",
            about: "wake-ups and CPU time of three members with mutual TLS and without clients",
            work: |cell| Box::pin(idle::members(cell)),
        }],
    ),
    alone(
        &[Kind::Sternpost],
        &[Row {
            name: "member-put-1",
            about: "flushes and bytes of a member's disk for a lone put of a pod; needs root",
            work: |cell| Box::pin(members::lone_puts(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "cold-start",
            about: "puts of 64 clients, 30 s after a start with an empty page cache and 50 reads a second; needs root",
            work: |cell| Box::pin(cold_start::puts(cell)),
        }],
    ),
];
