//! The suite `versions`: one key with many versions, and a queue whose keys are mostly deleted.

use crate::calls::client::{AT_ONCE, get, has_one_key, key_watch, put, range_of};
use crate::calls::command::Expected::{MoreLinesThan, Text};
use crate::calls::store::Store;
use crate::calls::timer::{Outcome, Row, Timer};
use crate::calls::values::drawn;
use crate::pb::etcdserverpb as pb;
use crate::worker::RANGE;

const HOT_KEY: &str = "/hot/key";
const QUEUE: &str = "/queue/";
/// The jobs that are in the queue at one time.
const JOBS: u64 = 100;

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    let versions = timer.keys() / 10;
    let client = &timer.store.client;
    client.put_each(128, (0..versions).map(|version| put(HOT_KEY, &format!("{version:0200}")))).await?;
    for turn in 0..versions.div_ceil(2 * JOBS) {
        client.put_in_txns((0..JOBS).map(|job| put(&format!("{QUEUE}{:07}", turn * JOBS + job), "job"))).await?;
        client.delete_prefix(QUEUE, JOBS).await?;
    }
    client.put(&format!("{QUEUE}z"), "job").await?;
    timer.settle().await?;

    // The first put has revision 2.
    let gets =
        (0..500).map(|turn| pb::RangeRequest { revision: 2 + drawn(turn, versions).cast_signed(), ..get(HOT_KEY) });
    let row = Row::read("hot key: 500 gets at old revisions");
    timer.time(row, async |store| store.client.call_each(RANGE, AT_ONCE, gets, has_one_key).await).await?;
    let catch_up = async |store: &mut Store<'_>| {
        store.client.watch([key_watch(HOT_KEY, 1)]).await?.expect_events(versions).await.map(drop)
    };
    timer.time(Row::read("hot key: watch catch-up"), catch_up).await?;
    let first_job = pb::RangeRequest { limit: 1, ..range_of(QUEUE) };
    let row = Row::read("queue: first key behind deleted ones, 200 times");
    timer.time(row, async |store| store.client.expect_range(&first_job, 200, 1).await).await?;
    timer.time(Row::compaction("hot key: compaction"), async |store| store.client.compact().await).await?;
    if !timer.has_own_rows() {
        return Ok(());
    }

    timer
        .command(Row::read("hot key: history --limit 10"), &["history", HOT_KEY, "--limit=10"], MoreLinesThan(10))
        .await?;
    timer.command(Row::read("hot key: history"), &["history", HOT_KEY], MoreLinesThan(versions)).await?;
    timer.command(Row::read("hot key: undo, plan"), &["undo", HOT_KEY, "--dry-run"], Text("would write 1 key")).await
}
