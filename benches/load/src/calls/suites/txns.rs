//! The suite `txns`: single transactions with many operations, and single puts.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::calls::client::{AT_ONCE, deletion, deletion_of, get, put, range_of, txn};
use crate::calls::store::Store;
use crate::calls::timer::{Outcome, Row, Timer};
use crate::calls::values::Values;
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::pb::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange};

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    let count = timer.keys() / 20;
    let keys = Vec::from_iter((0..count).map(|number| Values::Plain.key(number)));
    let exists = |key: &String| pb::Compare {
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        key: key.as_str().into(),
        range_end: Vec::new(),
        target_union: Some(TargetUnion::Version(0)),
    };

    let puts = txn(Values::Plain.puts(count, 0).map(RequestPut));
    thrice(timer, Row::write("one txn of many puts, 3 times").needed(), &puts, 0).await?;
    let guarded = pb::TxnRequest { compare: keys.iter().map(exists).collect(), ..puts };
    thrice(timer, Row::write("one txn of many compares and puts, 3 times"), &guarded, 0).await?;
    let gets = txn(keys.iter().map(|key| RequestRange(get(key))));
    thrice(timer, Row::read("one txn of many gets, 3 times"), &gets, count).await?;
    let mixed = txn(keys.iter().flat_map(|key| [RequestPut(put(key, "")), RequestRange(range_of(key))]));
    thrice(timer, Row::write("one txn of many puts and ranges, 3 times"), &mixed, count).await?;

    // No range may contain a key that the transaction puts.
    let beside = |key| [RequestPut(put(&format!("{key}+"), "")), RequestDeleteRange(deletion_of(&format!("{key}/")))];
    let mixed = txn(keys.iter().flat_map(beside));
    thrice(timer, Row::write("one txn of many puts and range deletes, 3 times"), &mixed, 0).await?;
    let deletions = txn(keys.iter().map(|key| RequestDeleteRange(deletion(key))));
    timer
        .time(Row::write("one txn of many deletes"), async |store| store.client.expect_txn(&deletions, count).await)
        .await?;

    let puts = Values::Plain.puts(count, 1);
    timer.time(Row::write("single puts, 32 at once"), async |store| store.client.put_each(AT_ONCE, puts).await).await?;
    let through_gateway = async |store: &mut Store<'_>| {
        let gateway = store.gateway();
        for key in keys.iter().step_by(10) {
            let body = json!({"key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode("v")});
            gateway.post("/v3/kv/put", &body, "\"revision\"").await?;
        }
        Ok(())
    };
    timer.time(Row::write("gateway puts"), through_gateway).await
}

/// The transaction reads or deletes `keys` keys.
async fn thrice(timer: &mut Timer<'_>, row: Row<'_>, request: &pb::TxnRequest, keys: u64) -> Outcome {
    let work = async |store: &mut Store<'_>| {
        for _ in 0..3 {
            store.client.expect_txn(request, keys).await?;
        }
        Ok(())
    };
    timer.time(row, work).await
}
