//! What goes on beside the requests that are measured: compaction at intervals.

use std::time::Duration;

use tokio::task::JoinSet;
use tonic::Code;

use crate::drive::{KvClient, connect_kv};
use crate::keys::PREFIX;
use crate::pb::etcdserverpb as pb;
use crate::{Common, Failure};

/// The tasks beside a run; they end when it is dropped.
pub(crate) struct Beside {
    tasks: JoinSet<Result<(), Failure>>,
}

impl Beside {
    /// Begins what `common` asks for.
    pub(crate) async fn begin(common: &Common) -> Result<Beside, Failure> {
        let mut tasks = JoinSet::new();
        if common.compact_every > 0 {
            tasks.spawn(compact(connect_kv(common).await?, Duration::from_secs(common.compact_every)));
        }
        Ok(Beside { tasks })
    }

    /// Ends it. Errors: what ended a task before.
    pub(crate) fn end(mut self) -> Result<(), Failure> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        Ok(())
    }
}

/// As an apiserver compacts: to the revision that it saw an interval ago.
async fn compact(mut kv: KvClient, interval: Duration) -> Result<(), Failure> {
    let mut seen = revision(&mut kv).await?;
    loop {
        tokio::time::sleep(interval).await;
        let now = revision(&mut kv).await?;
        match kv.compact(pb::CompactionRequest { revision: seen, ..Default::default() }).await {
            Ok(_) => {}
            // Nothing has changed since.
            Err(status) if status.code() == Code::OutOfRange => {}
            Err(status) => return Err(status.into()),
        }
        seen = now;
    }
}

/// Compacts to the newest revision, and waits for the sweep if that is asked for.
pub(crate) async fn compact_now(common: &Common, physical: bool) -> Result<(), Failure> {
    let mut kv = connect_kv(common).await?;
    let revision = revision(&mut kv).await?;
    match kv.compact(pb::CompactionRequest { revision, physical }).await {
        Ok(_) => println!("compacted to revision {revision}"),
        Err(status) if status.code() == Code::OutOfRange => println!("revision {revision} was compacted before"),
        Err(status) => return Err(status.into()),
    }
    Ok(())
}

async fn revision(kv: &mut KvClient) -> Result<i64, Failure> {
    let reply = kv.range(pb::RangeRequest { key: PREFIX.into(), ..Default::default() }).await?;
    Ok(reply.into_inner().header.map_or(0, |header| header.revision))
}
