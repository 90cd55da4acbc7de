//! Measures the CPU time that the counters of `top` add to a put, at a high and at a low rate.
//!
//! The difference is too small to show between two runs of a server. So this does what the edge and
//! `rpc/services/src/call/counting.rs` do for a put, with a new prefix each time, and subtracts a run without it.

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use rpc_state::traffic::{KeySpan, SampledRequest, Traffic, TrafficClient};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The requests arrive in bursts, this many a second, for this long.
const BURSTS_PER_SECOND: u32 = 100;
const SECONDS: u32 = 20;

fn main() {
    for per_second in [50_000, 1000] {
        let without = nanoseconds_per_put(per_second, None);
        let with = nanoseconds_per_put(per_second, Some(&Traffic::default()));
        println!("{per_second} puts a second: {:.0} ns for each", with - without);
    }
}

fn nanoseconds_per_put(per_second: u32, traffic: Option<&Traffic>) -> f64 {
    let begun = Instant::now();
    let before = thread_nanoseconds();
    for burst in 1..=SECONDS * BURSTS_PER_SECOND {
        for nth in 0..per_second / BURSTS_PER_SECOND {
            put(format!("/registry/pods/tenant-{burst}-{nth}/web-7fc574699b-z4vk5").as_bytes(), traffic);
        }
        std::thread::sleep((Duration::from_secs(1) * burst / BURSTS_PER_SECOND).saturating_sub(begun.elapsed()));
    }
    (thread_nanoseconds() - before) / f64::from(SECONDS * per_second)
}

fn put(key: &[u8], traffic: Option<&Traffic>) {
    let mut call = http::Request::new(());
    call.headers_mut().insert(http::header::USER_AGENT, http::HeaderValue::from_static("grpc-go/1.72.1"));
    // The router adds an extension to every call.
    call.extensions_mut().insert(0_u64);
    if let Some(traffic) = traffic {
        call.extensions_mut().insert(IpAddr::V4(Ipv4Addr::LOCALHOST));
        traffic.writes.count(|| {
            let agent = call.headers().get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
            let client = TrafficClient::new("kube-apiserver", call.extensions().get().copied(), agent);
            SampledRequest { keys: KeySpan::key(key), client, bytes: key.len() }
        });
    }
    black_box((key, call));
}

/// The CPU time of this thread.
fn thread_nanoseconds() -> f64 {
    let line = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux tells it");
    line.split(' ').next().and_then(|first| first.parse().ok()).expect("a number")
}
