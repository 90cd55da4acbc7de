//! Servers, their clients and their ends: recorded, then checked.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::task::{JoinHandle, JoinSet};

use super::recorded_clients::{Tape, VIEWERS};
use super::server::Server;

/// Clients that write and read.
const CLIENTS: u32 = 12;

/// Records so many answered operations while the server ends and starts again so many times, every fourth time in
/// order; panics if they are not consistent.
pub async fn run(seed: u64, operations: u64, ends: u64, arguments: &[&str]) -> history::Report {
    let mut server = Server::start(arguments).await;
    let (recording, share) = (Recording::begin(std::slice::from_ref(&server), seed), operations.div_ceil(ends + 1));
    for end in 1..=ends {
        recording.answer_more(share).await;
        if end % 4 == 0 {
            server.terminate();
            server.wait().await;
        } else {
            server.kill();
        }
        server.start_again().await;
    }
    recording.answer_more(share).await;
    recording.check().await
}

/// Clients and watches at work.
pub struct Recording {
    seed: u64,
    servers: usize,
    tape: Arc<Tape>,
    journal: JoinHandle<()>,
    others: JoinSet<()>,
}

impl Recording {
    /// Spreads the clients over the servers.
    pub fn begin(servers: &[Server], seed: u64) -> Recording {
        Recording::begin_at(servers.iter().map(Server::url).collect(), seed, Duration::ZERO)
    }

    /// The same for servers that somebody else runs. Each client pauses between its requests.
    pub fn begin_at(urls: Vec<String>, seed: u64, pause: Duration) -> Recording {
        let servers = urls.len();
        let tape = Arc::new(Tape::new(urls, pause));
        let mut others = JoinSet::new();
        let journal = tokio::spawn({
            let tape = tape.clone();
            async move { tape.journal().await }
        });
        for number in 0..CLIENTS {
            let tape = tape.clone();
            others.spawn(async move { tape.client(number, seed).await });
        }
        for number in 0..VIEWERS {
            let tape = tape.clone();
            others.spawn(async move { tape.viewer(number, seed).await });
        }
        Recording { seed, servers, tape, journal, others }
    }

    /// Waits for so many further answers.
    pub async fn answer_more(&self, count: u64) {
        let answered = || self.tape.answered.load(Ordering::SeqCst);
        let (goal, deadline) = (answered() + count, Instant::now() + Duration::from_secs(60 + count / 50));
        while answered() < goal {
            assert!(Instant::now() < deadline, "the clients do not get on");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Begins a recorded read of everything through one server.
    pub fn read_through(&self, nth: usize) -> JoinHandle<Option<i64>> {
        let tape = self.tape.clone();
        tokio::spawn(async move { tape.read_all(CLIENTS + nth as u32).await })
    }

    /// Stops the clients; panics if their answers are not consistent.
    pub async fn check(self) -> history::Report {
        let Recording { seed, servers, tape, journal, others } = self;
        tape.stop.store(true, Ordering::SeqCst);
        others.join_all().await;
        // Leases may still end: the journal is read to where the last read saw it, and what comes later is left out.
        let current = tape.read_all(CLIENTS).await.expect("the server answers");
        tape.upto.store(current, Ordering::SeqCst);
        journal.await.expect("it ends in order");
        let mut record = tape.take();
        record.end_at(current);
        let options = history::Options { session_monotone: true, prev_kv_always: false };
        let check = if servers > 1 { history::check_members } else { history::check };
        let report = check(&record, &options).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        println!("seed={seed}: {report:?}");
        report
    }
}
