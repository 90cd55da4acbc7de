//! What the rows are called, and what they do.

use crate::bench::rows::{
    Group, Row, apiserver, backup, cluster, growth, history, large, lease, life, many_keys, members, pods, put, read,
    restore, snapshot, space, tool, users, watch,
};
use crate::bench::server::Kind;
use crate::bench::server::Transport::{Clear, MutualTls};
use crate::worker::{Order, Work};

const BOTH: &[Kind] = &[Kind::Sternpost, Kind::Etcd];
const WITH_FLOOR: &[Kind] = &[Kind::Sternpost, Kind::Etcd, Kind::Floor];
const WITH_DISK: &[Kind] = &[Kind::Sternpost, Kind::Etcd, Kind::Kine, Kind::Floor, Kind::Disk];
const WITH_KINE: &[Kind] = &[Kind::Sternpost, Kind::Etcd, Kind::Kine];

const PUT: Work = Work::Put { batch: 1, order: Order::Drawn };
const GET: Work = Work::Get { serializable: false };

/// A disk for 10,000,000 keys.
const LARGE_MIB: u64 = 28 * 1024;

/// A group of one.
const fn alone(servers: &'static [Kind], rows: &'static [Row; 1]) -> Group {
    let [row] = rows;
    Group { name: row.name, servers, flags: &[], disk_mib: 14 * 1024, rows }
}

/// A group of one in which Sternpost keeps no history.
const fn without_history(servers: &'static [Kind], rows: &'static [Row; 1]) -> Group {
    Group { flags: &["--history-retention=0"], ..alone(servers, rows) }
}

pub(super) const GROUPS: &[Group] = &[
    alone(
        WITH_DISK,
        &[Row { name: "put-1", about: "put of 256 B, one client", work: |cell| Box::pin(put::alone(cell)) }],
    ),
    alone(
        WITH_FLOOR,
        &[Row {
            name: "put-1000",
            about: "put of 256 B, 1000 clients on 100 connections, 100,000 keys",
            work: |cell| Box::pin(put::many(cell)),
        }],
    ),
    Group {
        name: "clear",
        servers: &[Kind::Sternpost, Kind::Etcd, Kind::Kine, Kind::Floor],
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "get-1k",
                about: "linearizable get of 1 KiB, 1000 clients on 100 connections, 16,000 keys",
                work: |cell| Box::pin(put::objects(cell, GET, Clear)),
            },
            Row {
                name: "put-1k",
                about: "put of 1 KiB, 1000 clients on 100 connections, 16,000 keys",
                work: |cell| Box::pin(put::objects(cell, PUT, Clear)),
            },
            Row {
                name: "cas-1k",
                about: "compare-and-swap of 1 KiB, 1000 clients on 100 connections, 16,000 keys",
                work: |cell| Box::pin(put::objects(cell, Work::Cas, Clear)),
            },
        ],
    },
    Group {
        name: "tls",
        servers: &[Kind::Sternpost, Kind::Etcd, Kind::EtcdApart, Kind::Kine],
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "tls-get",
                about: "get-1k through mutual TLS",
                work: |cell| Box::pin(put::objects(cell, GET, MutualTls)),
            },
            Row {
                name: "tls-put",
                about: "put-1k through mutual TLS",
                work: |cell| Box::pin(put::objects(cell, PUT, MutualTls)),
            },
            Row {
                name: "tls-cas",
                about: "cas-1k through mutual TLS",
                work: |cell| Box::pin(put::objects(cell, Work::Cas, MutualTls)),
            },
        ],
    },
    alone(
        WITH_KINE,
        &[Row {
            name: "cas-10k",
            about: "compare-and-swap of 10 KiB, 1000 clients on 100 connections",
            work: |cell| Box::pin(put::cas(cell, 10 * 1024)),
        }],
    ),
    alone(
        WITH_KINE,
        &[Row {
            name: "cas-30k",
            about: "compare-and-swap of 30 KiB, 1000 clients on 100 connections",
            work: |cell| Box::pin(put::cas(cell, 30 * 1024)),
        }],
    ),
    Group {
        name: "tool",
        servers: BOTH,
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "tool-get",
                about: "get-1k with etcd's benchmark tool as the client",
                work: |cell| Box::pin(tool::get(cell, Clear)),
            },
            Row {
                name: "tool-put",
                about: "put-1k with etcd's benchmark tool as the client",
                work: |cell| Box::pin(tool::put(cell, Clear)),
            },
            Row {
                name: "tool-tls-get",
                about: "tls-get with etcd's benchmark tool as the client",
                work: |cell| Box::pin(tool::get(cell, MutualTls)),
            },
            Row {
                name: "tool-tls-put",
                about: "tls-put with etcd's benchmark tool as the client",
                work: |cell| Box::pin(tool::put(cell, MutualTls)),
            },
        ],
    },
    alone(
        BOTH,
        &[Row {
            name: "txn-mixed",
            about: "txn-mixed of etcd's benchmark tool, 100 clients, 100,000 keys",
            work: |cell| Box::pin(tool::txn_mixed(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "token-put",
            about: "put of 256 B, 1000 clients, with a user's token and without authentication",
            work: |cell| Box::pin(users::token(cell, PUT)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "token-get",
            about: "get of 256 B, 1000 clients, with a user's token and without authentication",
            work: |cell| Box::pin(users::token(cell, GET)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "logins",
            about: "100 logins at once while 16 clients put 1000 times a second",
            work: |cell| Box::pin(users::logins(cell)),
        }],
    ),
    alone(
        WITH_KINE,
        &[Row {
            name: "cluster",
            about: "the row kubernetes at 100 requests a second, compaction every 5 minutes; 10 minutes",
            work: |cell| Box::pin(cluster::paced_mix(cell)),
        }],
    ),
    alone(
        WITH_KINE,
        &[Row {
            name: "node-leases",
            about: "one update of 512 B a second over ten keys; 15 minutes",
            work: |cell| Box::pin(cluster::node_leases(cell)),
        }],
    ),
    alone(
        WITH_FLOOR,
        &[Row {
            name: "get-1000",
            about: "linearizable get of one key of 256 B, 1000 clients on 100 connections, 100,000 keys",
            work: |cell| Box::pin(put::get(cell)),
        }],
    ),
    Group {
        name: "lists",
        servers: BOTH,
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "list-10000",
                about: "10,000 keys of 1 KiB in one reply, 4 clients",
                work: |cell| Box::pin(read::list(cell)),
            },
            Row {
                name: "pages-500",
                about: "the same in pages of 500 at the revision of the first",
                work: |cell| Box::pin(read::pages(cell)),
            },
            Row {
                name: "tls-pages",
                about: "the same after a restart, through mutual TLS",
                work: |cell| Box::pin(read::tls_pages(cell)),
            },
        ],
    },
    Group {
        name: "big",
        servers: WITH_KINE,
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "big-pages",
                about: "150,000 keys of 10 KiB in pages of 10,000, one client, three times",
                work: |cell| Box::pin(read::big_pages(cell)),
            },
            Row {
                name: "big-stream",
                about: "the same as a RangeStream",
                work: |cell| Box::pin(read::big_stream(cell)),
            },
            Row {
                name: "count",
                about: "count of 150,000 keys of 10 KiB, 4 clients",
                work: |cell| Box::pin(read::count(cell)),
            },
            Row {
                name: "keys-only",
                about: "the keys alone of 150,000 keys of 10 KiB in one reply, 4 clients",
                work: |cell| Box::pin(read::keys_only(cell)),
            },
        ],
    },
    Group {
        name: "pods",
        servers: BOTH,
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "pods-disk",
                about: "the bytes on the disk of 150,000 real pods of 10 kB, after the fill and after a defrag",
                work: |cell| Box::pin(pods::on_disk(cell)),
            },
            Row {
                name: "pods-stream",
                about: "the same pods as a RangeStream, one client, three times",
                work: |cell| Box::pin(pods::stream(cell)),
            },
        ],
    },
    Group {
        name: "many-keys",
        servers: BOTH,
        flags: &[],
        disk_mib: 14 * 1024,
        rows: &[
            Row {
                name: "written-2m",
                about: "bytes written for 2,000,000 keys of 500 B in scattered order, then for 500,000 updates",
                work: |cell| Box::pin(many_keys::written(cell)),
            },
            Row {
                name: "first-count",
                about: "the first count of those keys after a start",
                work: |cell| Box::pin(many_keys::first_count(cell)),
            },
            Row {
                name: "all-keys",
                about: "the heap while those keys are listed in one reply, without values",
                work: |cell| Box::pin(many_keys::all_keys(cell)),
            },
        ],
    },
    alone(
        BOTH,
        &[Row {
            name: "defrag",
            about: "defrag of 2 GB of values of 10 KiB, each written twice and compacted, beside 50 puts a second",
            work: |cell| Box::pin(space::defrag(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "restore",
            about: "a snapshot of 1 GB of values of 10 KiB is restored, and by Sternpost also imported",
            work: |cell| Box::pin(restore::random_values(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row { name: "restore-pods", about: "the same with real pods", work: |cell| Box::pin(restore::pods(cell)) }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "large",
            about: "--gigabytes of real pods through fill, list, compaction, snapshot, defrag and a kill",
            work: |cell| Box::pin(large::pods(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row { name: "large-random", about: "the same with random values", work: |cell| Box::pin(large::life(cell)) }],
    ),
    alone(
        WITH_KINE,
        &[Row {
            name: "watch-cache",
            about: "a starting kube-apiserver reads 150,000 ConfigMaps of 10 KiB through mutual TLS",
            work: |cell| Box::pin(apiserver::watch_cache(cell)),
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
            name: "watch-10000",
            about: "10,000 watches of one prefix on 100 streams, 10 puts a second; every event in order",
            work: |cell| Box::pin(watch::fan_out(cell, 10_000, 10)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "watch-memory",
            about: "memory of 100,000 watches on 100 streams, each of a key of its own",
            work: |cell| Box::pin(watch::memory(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "watch-distinct",
            about: "puts of one key, 16 clients, with 10,000 watches of which one is of that key, and with that one alone",
            work: |cell| Box::pin(watch::distinct(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "keepalive",
            about: "keep-alives of 1000 leases, each on a stream of its own, 100 connections",
            work: |cell| Box::pin(lease::keep_alive(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "expiry",
            about: "100,000 leases with a key each run out in the same second, while 16 clients put 1000 times a second",
            work: |cell| Box::pin(lease::expiry(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "kubernetes",
            about: "80 % updates of 5000 hot keys, gets, lists, objects of 10 KiB, 10 watches, compaction every 30 s; a minute",
            work: |cell| Box::pin(cluster::kubernetes(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "slow-disk",
            about: "linearizable gets, 16 clients, while each sync takes 120 ms and 40 clients put; needs strace",
            work: |cell| Box::pin(cluster::slow_disk(cell)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "compaction",
            about: "1,000,000 superseded revisions are compacted while 16 clients put 1000 times a second",
            work: |cell| Box::pin(space::compaction(cell)),
        }],
    ),
    Group {
        name: "shrink",
        servers: BOTH,
        // Only when it is asked for.
        flags: &["--shrink-interval=0", "--history-retention=0"],
        disk_mib: 14 * 1024,
        rows: &[Row {
            name: "shrink",
            about: "a file of 2 GiB with nine tenths garbage is rewritten while 16 clients put 100 times a second",
            work: |cell| Box::pin(space::shrink(cell)),
        }],
    },
    without_history(
        BOTH,
        &[Row {
            name: "overwrite",
            about: "size of the files after 10,000,000 overwrites of 100,000 keys of 256 B",
            work: |cell| Box::pin(growth::overwrite(cell, 0)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "overwrite-readers",
            about: "the same beside 100 slow readers",
            work: |cell| Box::pin(growth::overwrite(cell, 100)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "bytes-5k",
            about: "300,000 puts of 256 B, 64 clients, 5000 keys, compaction every 30 s",
            work: |cell| Box::pin(growth::bytes_per_put(cell, 5000, 64)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "bytes-100k",
            about: "the same with 100,000 keys",
            work: |cell| Box::pin(growth::bytes_per_put(cell, 100_000, 64)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "bytes-100k-256",
            about: "the same with 100,000 keys and 256 clients",
            work: |cell| Box::pin(growth::bytes_per_put(cell, 100_000, 256)),
        }],
    ),
    without_history(
        BOTH,
        &[Row {
            name: "bytes-3m",
            about: "the same with 3,000,000 keys and 64 clients",
            work: |cell| Box::pin(growth::bytes_per_put(cell, 3_000_000, 64)),
        }],
    ),
    without_history(
        &[Kind::Sternpost],
        &[Row {
            name: "carrying",
            about: "100,000 new objects of 10 KiB among 300,000 updates of 2000 others",
            work: |cell| Box::pin(growth::carrying(cell)),
        }],
    ),
    alone(
        &[Kind::Sternpost],
        &[Row {
            name: "history",
            about: "CPU time of lists and of the Kubernetes mix, with kept history and without",
            work: |cell| Box::pin(history::cost(cell)),
        }],
    ),
    alone(
        &[Kind::Sternpost],
        &[Row {
            name: "backup",
            about: "p99 of 2000 puts of 1 KiB a second, with an encrypted backup to a directory and without",
            work: |cell| Box::pin(backup::cost(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "snapshot-10k",
            about: "a snapshot of 97,700 values of 10 KiB, written in scattered order",
            work: |cell| Box::pin(snapshot::save(cell, 97_700, 10 * 1024, Order::Scattered)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "snapshot-1k",
            about: "the same of 1,000,000 values of 1000 B",
            work: |cell| Box::pin(snapshot::save(cell, 1_000_000, 1000, Order::Scattered)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "snapshot-sorted",
            about: "the same, written in key order",
            work: |cell| Box::pin(snapshot::save(cell, 1_000_000, 1000, Order::Ascending)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "snapshot-256",
            about: "the same of 2,000,000 values of 256 B, written in scattered order",
            work: |cell| Box::pin(snapshot::save(cell, 2_000_000, 256, Order::Scattered)),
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
            name: "member-refill",
            about: "a new member replaces a follower with 1 GB",
            work: |cell| Box::pin(members::refill(cell)),
        }],
    ),
    alone(
        BOTH,
        &[Row {
            name: "start-1m",
            about: "killed just before a flush with 1,000,000 keys: time until it answers, page cache warm",
            work: |cell| Box::pin(life::start(cell, 1_000_000)),
        }],
    ),
    Group {
        name: "start-10m",
        servers: BOTH,
        flags: &[],
        disk_mib: LARGE_MIB,
        rows: &[Row {
            name: "start-10m",
            about: "the same with 10,000,000 keys",
            work: |cell| Box::pin(life::start(cell, 10_000_000)),
        }],
    },
    alone(BOTH, &[Row { name: "idle", about: "no client for ten minutes", work: |cell| Box::pin(life::idle(cell)) }]),
    Group {
        name: "scale",
        servers: BOTH,
        flags: &[],
        disk_mib: LARGE_MIB,
        rows: &[
            Row {
                name: "put-10k",
                about: "put of 256 B, 64 clients, 10,000 keys",
                work: |cell| Box::pin(put::put_of(cell, 10_000)),
            },
            Row {
                name: "get-10k",
                about: "linearizable get of one key, 64 clients, 10,000 keys",
                work: |cell| Box::pin(put::get_of(cell, 10_000)),
            },
            Row { name: "put-100k", about: "puts, 100,000 keys", work: |cell| Box::pin(put::put_of(cell, 100_000)) },
            Row { name: "get-100k", about: "gets, 100,000 keys", work: |cell| Box::pin(put::get_of(cell, 100_000)) },
            Row { name: "put-1m", about: "puts, 1,000,000 keys", work: |cell| Box::pin(put::put_of(cell, 1_000_000)) },
            Row { name: "get-1m", about: "gets, 1,000,000 keys", work: |cell| Box::pin(put::get_of(cell, 1_000_000)) },
            Row {
                name: "put-10m",
                about: "puts, 10,000,000 keys",
                work: |cell| Box::pin(put::put_of(cell, 10_000_000)),
            },
            Row {
                name: "get-10m",
                about: "gets, 10,000,000 keys",
                work: |cell| Box::pin(put::get_of(cell, 10_000_000)),
            },
        ],
    },
];
