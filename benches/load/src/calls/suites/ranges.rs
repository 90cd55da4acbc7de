//! The reads of the suites `small` and `large`.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::calls::client::{AT_ONCE, PUTS_PER_TXN, end_of, get, has_one_key, range_of, txn};
use crate::calls::command::{Expected, OUTPUT};
use crate::calls::store::Store;
use crate::calls::suites::keyspace::Data;
use crate::calls::timer::{Outcome, Row, Timer, ensure, expect_count};
use crate::calls::values::{FOLDERS, drawn};
use crate::listed::{self, Part};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::pb::etcdserverpb::request_op::Request;
use crate::worker::{RANGE, RANGE_STREAM};

/// The file that `dump` has written.
pub(super) const DUMP: &str = "dump.json";

pub(super) async fn calls(timer: &mut Timer<'_>, data: Data) -> Outcome {
    parts(timer, data).await?;
    sorted(timer, data).await?;
    whole(timer, data).await
}

/// The rows that answer with few of the keys, or without values.
async fn parts(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let Data { values, prefix, keys } = data;
    let first = pb::RangeRequest { limit: 1, ..range_of(prefix) };

    let gets = (0..2000).map(|turn| get(&values.key(drawn(turn, keys))));
    timer
        .time(Row::read("2,000 gets"), async |store| store.client.call_each(RANGE, AT_ONCE, gets, has_one_key).await)
        .await?;
    let counts = async |store: &mut Store<'_>| {
        for _ in 0..20 {
            store.client.expect_keys(prefix, keys).await?;
        }
        Ok(())
    };
    timer.time(Row::read("range count-only, 20 times"), counts).await?;
    let request = pb::RangeRequest { min_mod_revision: timer.store.client.revision().await?, ..range_of(prefix) };
    time_range(timer, "range min-mod filter", request, PUTS_PER_TXN as u64).await?;
    timer
        .time(Row::read("range limit 1, 20 times"), async |store| store.client.expect_range(&first, 20, 1).await)
        .await?;

    let after_puts = async |store: &mut Store<'_>| {
        for _ in 0..20 {
            store.client.put(&values.key(data.middle()), &values.value(data.middle(), 0)).await?;
            expect_count("counted keys", store.client.range(&first).await?.count, keys)?;
        }
        Ok(())
    };
    timer.time(Row::write("range limit 1 after a put, 20 times"), after_puts).await?;
    timer.time(Row::read("range in pages of 500"), async |store| read_pages(store, data).await).await?;
    time_range(timer, "range keys-only", pb::RangeRequest { keys_only: true, ..range_of(prefix) }, keys).await?;

    let folders = async |store: &mut Store<'_>| {
        for folder in 0..FOLDERS {
            store.client.expect_range(&range_of(&values.folder(folder)), 1, keys / FOLDERS).await?;
        }
        Ok(())
    };
    timer.time(Row::read("range of a hundredth, 100 times"), folders).await
}

async fn read_pages(store: &Store<'_>, data: Data) -> Outcome {
    let mut request = pb::RangeRequest { limit: 500, ..range_of(data.prefix) };
    let mut keys = 0;
    loop {
        let page = store.client.range(&request).await?;
        keys += page.keys;
        if !page.more {
            return expect_count("keys", keys, data.keys);
        }

        request.key = [page.last.as_slice(), &[0]].concat();
        if request.revision == 0 {
            request.revision = page.revision;
        }
    }
}

async fn sorted(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let Data { values, prefix, keys } = data;
    let by = |target: SortTarget, order: SortOrder, limit| pb::RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        limit,
        ..range_of(prefix)
    };

    let last_key = async |store: &mut Store<'_>| {
        for _ in 0..3 {
            let listed = store.client.range(&by(SortTarget::Key, SortOrder::Descend, 1)).await?;
            ensure(listed.last == values.key(keys - 1).as_bytes(), "the key is not the last")?;
        }
        Ok(())
    };
    timer.time(Row::read("range last key (descending, limit 1), 3 times"), last_key).await?;
    time_range(timer, "range sorted by mod, limit 10", by(SortTarget::Mod, SortOrder::Descend, 10), 10).await?;
    time_range(timer, "range sorted by value, limit 10", by(SortTarget::Value, SortOrder::Ascend, 10), 10).await?;
    time_range(timer, "range of all, sorted by mod", by(SortTarget::Mod, SortOrder::Descend, 0), keys).await
}

async fn whole(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let Data { prefix, keys, .. } = data;

    let unchanged = pb::Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: prefix.into(),
        range_end: end_of(prefix),
        target_union: Some(TargetUnion::ModRevision(timer.store.client.revision().await? + 1)),
    };
    let guarded = pb::TxnRequest { compare: vec![unchanged], ..txn([Request::RequestRange(get(&data.values.key(0)))]) };
    timer
        .time(Row::read("txn compare over all keys"), async |store| store.client.expect_txn(&guarded, 1).await)
        .await?;

    time_range(timer, "range of all", range_of(prefix), keys).await?;
    let stream = async |store: &mut Store<'_>| {
        let connection = &mut store.client.connection;
        let listed = listed::fetch(connection, RANGE_STREAM, Part::RangeStreamResponse, &range_of(prefix)).await?;
        expect_count("keys", listed.keys, keys)
    };
    timer.time(Row::read("RangeStream of all"), stream).await?;
    let request = txn([Request::RequestRange(range_of(prefix))]);
    timer.time(Row::read("range of all in a txn"), async |store| store.client.expect_txn(&request, keys).await).await?;

    let body = json!({"key": BASE64_STANDARD.encode(prefix), "range_end": BASE64_STANDARD.encode(end_of(prefix))});
    let count = format!("\"{keys}\"}}");
    timer
        .time(Row::read("gateway range of all"), async |store| {
            store.gateway().post("/v3/kv/range", &body, &count).await
        })
        .await
}

pub(super) async fn at_old_revision(timer: &mut Timer<'_>, data: Data, revision: i64) -> Outcome {
    let request = pb::RangeRequest { revision, ..range_of(data.prefix) };
    time_range(timer, "range of all at an old revision", request, data.keys).await
}

async fn time_range(timer: &mut Timer<'_>, name: &str, request: pb::RangeRequest, keys: u64) -> Outcome {
    timer.time(Row::read(name), async |store| store.client.expect_range(&request, 1, keys).await).await
}

pub(super) async fn commands(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let Data { prefix, keys, .. } = data;
    // A line for the key, and one for the value, which may be empty.
    let lines = Expected::Lines(2 * keys);
    timer.command(Row::read("command get --prefix"), &["get", "--prefix", prefix], lines).await?;
    timer
        .command(Row::read("command get --prefix --keys-only"), &["get", "--prefix", "--keys-only", prefix], lines)
        .await?;

    let words: &[&str] = if timer.store.setup.kind.is_sternpost() { &["status"] } else { &["endpoint", "status"] };
    let endpoint = timer.store.server.endpoint();
    timer.command(Row::read("status"), words, Expected::Text(&endpoint)).await?;
    if !timer.has_own_rows() {
        return Ok(());
    }

    timer.command(Row::read("ls"), &["ls", prefix], Expected::Lines(FOLDERS)).await?;
    timer.command(Row::read("top --once"), &["top", "--once", "--by=prefix"], Expected::Text(prefix)).await?;
    let dump = timer.store.path(DUMP)?;
    let save = async |store: &mut Store<'_>| {
        store.command(&["dump", prefix]).await?.check(Expected::MoreLinesThan(keys))?;
        Ok(fs::rename(store.path(OUTPUT)?, &dump)?)
    };
    let row = Row::read("dump").needed_if(timer.wants(&["load --dry-run, all equal", "load"]));
    timer.time(row, save).await?;
    let unchanged = format!("0 to overwrite, {keys} to leave");
    timer
        .command(Row::read("load --dry-run, all equal"), &["load", "--dry-run", &dump], Expected::Text(&unchanged))
        .await
}
