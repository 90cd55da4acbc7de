//! The suites `small` and `large`: the life of many keys below one prefix.

use crate::calls::client::range_of;
use crate::calls::store::Store;
use crate::calls::suites::{files, history, ranges, watches};
use crate::calls::timer::{Outcome, Row, Timer};
use crate::calls::values::Values;

const DEFRAGMENT: &str = "/etcdserverpb.Maintenance/Defragment";

/// The keys of the suite.
#[derive(Clone, Copy)]
pub(super) struct Data {
    pub(super) values: Values,
    pub(super) prefix: &'static str,
    pub(super) keys: u64,
}

/// The revisions of the second version of all keys. The creation of `Data::last_key` follows them.
#[derive(Clone, Copy)]
pub(super) struct Overwrite {
    pub(super) first: i64,
    pub(super) last: i64,
}

impl Data {
    /// The number of the key for the rows about one key. It is none of the last 200.
    pub(super) fn middle(self) -> u64 {
        self.keys / 2 - 1
    }

    /// One more key behind all others, with a single version.
    pub(super) fn last_key(self) -> String {
        format!("{}zz/last", self.prefix)
    }
}

pub(super) async fn life(timer: &mut Timer<'_>, values: Values) -> Outcome {
    let data = Data { values, prefix: values.prefix(), keys: timer.keys() };
    let Data { prefix, keys, .. } = data;

    let row = Row::write("write all keys, 100 per txn").needed();
    timer.time(row, async |store| store.client.put_in_txns(values.puts(keys, 0)).await).await?;
    if timer.wants(&["start after kill"]) {
        timer.store.server.kill().await?;
        let row = Row::write("start after kill").needed();
        timer
            .time_and_check(
                row,
                async |store| store.start_again().await,
                async |store| store.client.expect_keys(prefix, keys).await,
            )
            .await?;
    }
    ranges::calls(timer, data).await?;
    ranges::commands(timer, data).await?;
    files::snapshot(timer, data).await?;

    let first = timer.store.client.revision().await? + 1;
    let row = Row::write("overwrite all keys").needed();
    timer.time(row, async |store| store.client.put_in_txns(values.puts(keys, 1)).await).await?;
    let overwrite = Overwrite { first, last: timer.store.client.revision().await? };
    timer.store.client.put(&data.last_key(), "last").await?;
    timer.settle().await?;
    ranges::at_old_revision(timer, data, first - 1).await?;
    watches::catch_up(timer, data, overwrite).await?;

    timer.time(Row::compaction("compaction of the overwritten"), async |store| store.client.compact().await).await?;
    let defragment = async |store: &mut Store<'_>| store.client.call(DEFRAGMENT, &()).await;
    timer
        .time_and_check(Row::write("defrag"), defragment, async |store| {
            store.client.expect_keys(prefix, keys + 1).await
        })
        .await?;
    if timer.has_own_rows() {
        history::of_changes(timer, data, overwrite).await?;
        history::web_ui(timer, data, overwrite).await?;
        files::of_stopped_server(timer, data).await?;
    }

    let row = Row::write("delete the prefix").needed();
    timer.time(row, async |store| store.client.delete_prefix(prefix, keys + 1).await).await?;
    // A compaction leaves the deletions of its own revision.
    timer.store.client.put("x", "").await?;
    timer.settle().await?;
    timer.time(Row::compaction("compaction of the deleted"), async |store| store.client.compact().await).await?;
    let row = Row::read("range of the emptied prefix, 200 times");
    timer.time(row, async |store| store.client.expect_range(&range_of(prefix), 200, 0).await).await?;
    if timer.has_own_rows() {
        history::of_deletion(timer, data).await?;
        history::rewrites(timer, data, overwrite).await?;
    }
    Ok(())
}
