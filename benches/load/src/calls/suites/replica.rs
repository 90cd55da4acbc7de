//! The suite `replica`: a replica copies an etcd, and catches up on it. etcd's own cost does not count.

use crate::calls::client::Client;
use crate::calls::command::Expected;
use crate::calls::store::Store;
use crate::calls::timer::{Outcome, Row, Timer};
use crate::calls::values::Values;

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    let keys = timer.keys();
    let etcd = timer.store.start_etcd().await?;
    let at_etcd = Client::connect(&etcd).await?;
    timer.store.server.stop().await?;
    timer.store.discard(&["server"])?;
    timer.store.server.last_flags.push(format!("--replica-of={}", etcd.endpoint()));

    for (version, name) in (0..).zip(["replica: first copy, 3 kB", "replica: catch-up on an overwrite of all, 3 kB"]) {
        at_etcd.put_in_txns(Values::ConfigMaps.puts(keys, version)).await?;
        // A start ends with a linearizable read, which waits for etcd's revision.
        let start = async |store: &mut Store<'_>| store.start_again().await;
        let compare = async |store: &mut Store<'_>| {
            store.command(&["status", "--compare-hashes"]).await?.check(Expected::Text("hashes equal"))
        };
        timer.time_and_check(Row::write(name).needed(), start, compare).await?;
        timer.store.server.stop().await?;
    }
    Ok(())
}
