//! Micro benchmark of the encoding: an event, and ranges from memory and from the file.

use std::sync::Arc;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use storage::fs::RealFs;
use storage::{
    Change, ChangeKind, Environment, Event, Key, KeyRange, Keyspace, Options, Put, PutLease, PutValue, RangeRequest,
    Revision, RevisionPair, SystemClock, SystemEntropy,
};

/// The allocator of the server.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: u64 = 500;

fn events(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("encode");
    for value_bytes in [256_usize, 10_240] {
        let kind =
            ChangeKind::Put { create: Revision(2), version: 7, lease: 0, value: Bytes::from(vec![b'v'; value_bytes]) };
        let at = RevisionPair { main: Revision(1_000_000), sub: 0 };
        let change = Arc::new(Change { key: Bytes::from_static(b"/registry/pods/default/name"), at, kind });
        group.throughput(Throughput::Bytes(value_bytes as u64));
        group.bench_function(BenchmarkId::new("event", value_bytes), |bencher| {
            // A new one each time: it keeps its bytes.
            bencher.iter(|| {
                rpc_wire::bench::event(&Event { change: change.clone(), prev: None, wire: Default::default() })
            });
        });
    }
    group.finish();
}

fn ranges(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("encode");
    for (layer, flushed) in [("base", true), ("recent", false)] {
        for value_bytes in [256_usize, 10_240] {
            let dir = tempfile::tempdir().expect("a directory can be made");
            let keyspace = filled(dir.path(), value_bytes, flushed).expect("the keys are put");
            let request = RangeRequest::new(KeyRange::all());
            group.throughput(Throughput::Elements(KEYS));
            group.bench_function(BenchmarkId::new(format!("500 keys of {value_bytes} B"), layer), |bencher| {
                let mut out = Vec::new();
                bencher.iter(|| {
                    out.clear();
                    rpc_wire::bench::range(&keyspace, &request, &mut out).expect("all is there");
                    assert!(out.len() > 500 * value_bytes);
                });
            });
        }
    }
    group.finish();
}

fn filled(dir: &std::path::Path, value_bytes: usize, flushed: bool) -> Result<Keyspace, storage::Error> {
    let environment =
        Environment { fs: Arc::new(RealFs), clock: Arc::new(SystemClock::new()), entropy: Arc::new(SystemEntropy) };
    let keyspace = Keyspace::open(&dir.join("data"), Options::standard(), environment)?;
    for number in 0..KEYS {
        let (key, value) = (Key::new(format!("key {number:010}"))?, PutValue::Set(vec![b'v'; value_bytes].into()));
        keyspace.put(Put { key, value, lease: PutLease::Detach, prev_kv: false }).wait()?;
    }
    if flushed {
        keyspace.flush()?;
    }
    Ok(keyspace)
}

criterion_group!(benches, events, ranges);
criterion_main!(benches);
