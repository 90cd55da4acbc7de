//! Many clients at once, over a few connections.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::connection::Connection;
use crate::pb::etcdserverpb::kv_client;
use crate::report::{Latencies, latencies, record};
use crate::worker::{Work, Worker};
use crate::{Common, Failure};

/// A client for single requests.
pub(crate) type KvClient = kv_client::KvClient<Channel>;

/// A connection.
pub(crate) async fn connect(common: &Common) -> Result<Channel, Failure> {
    Ok(Channel::from_shared(common.endpoint.clone())?.connect().await?)
}

/// A client for single requests over a connection of its own; its replies may be of any size.
pub(crate) async fn connect_kv(common: &Common) -> Result<KvClient, Failure> {
    Ok(KvClient::new(connect(common).await?).max_decoding_message_size(usize::MAX))
}

/// All clients, connected.
pub(crate) async fn workers(common: &Common, work: Work) -> Result<Vec<Worker>, Failure> {
    let mut connections = Vec::new();
    for _ in 0..common.connections.clamp(1, common.clients.max(1)) {
        connections.push(Connection::of(common).await?);
    }
    let shared = connections.iter().cycle();
    let mut workers: Vec<Worker> = (0..)
        .zip(shared.take(common.clients))
        .map(|(number, connection)| Worker::new(connection.clone(), work, common, number))
        .collect();
    if matches!(work, Work::Cas) {
        Worker::learn_revisions(&mut workers).await?;
    }
    Ok(workers)
}

/// Has the clients make `common.count` requests together. Answers the latencies, from the time when a request was due,
/// and the items transferred.
pub(crate) async fn drive(workers: Vec<Worker>, common: &Common) -> Result<(Latencies, u64), Failure> {
    let (count, first, rate, epoch) = (common.count, common.first, common.rate, Instant::now());
    let turns = Arc::new(AtomicU64::new(0));
    // One for all: a histogram for each of many clients would not fit into the processor's cache.
    let all = Arc::new(Mutex::new((latencies()?, 0)));
    let mut tasks: JoinSet<Result<(), Failure>> = JoinSet::new();
    for mut worker in workers {
        let (turns, all) = (Arc::clone(&turns), Arc::clone(&all));
        tasks.spawn(async move {
            loop {
                let turn = turns.fetch_add(1, Ordering::Relaxed);
                if turn >= count {
                    return Ok(());
                }
                let mut due = None;
                if rate > 0 {
                    let on_time = epoch + Duration::from_secs_f64(turn as f64 / rate as f64);
                    tokio::time::sleep_until(on_time.into()).await;
                    due = Some(on_time);
                }
                loop {
                    let began = due.take().unwrap_or_else(Instant::now);
                    let done = worker.once(first + turn).await?;
                    let (latencies, items) = &mut *all.lock().map_err(|_| "a client panicked")?;
                    record(latencies, began.elapsed());
                    *items += done.items;
                    if done.complete {
                        break;
                    }
                }
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(Arc::into_inner(all).ok_or("a client still works")?.into_inner()?)
}
