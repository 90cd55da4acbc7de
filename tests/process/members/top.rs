//! `top` sums over the members, and names those that it lacks.

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use rustix::process::Signal;

use super::fleet::{Fleet, eventually};

/// Waits for a table at one member that has all `present` texts.
pub(super) async fn await_table(fleet: &Fleet, asked: usize, readers: &[usize], present: &[&str]) -> String {
    eventually(async || {
        for nth in readers {
            let options = etcd_client::GetOptions::new().with_serializable();
            fleet.client(*nth).await.get(format!("/read/at-m{nth}/a"), Some(options)).await.unwrap();
        }
        let table = tokio::task::block_in_place(|| fleet.servers[asked].run("top --once"))?;
        if present.iter().all(|text| table.contains(text)) { Ok(table) } else { Err(table) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_counts_or_is_named_also_without_a_majority() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(1, "/stored/once/a", "1").await;
    assert!(fleet.get(0, "/stored/once/a").await.is_some());
    let all = ["at 3 of 3 members", "/read/at-m0/", "/read/at-m1/", "/read/at-m2/"];
    let table = await_table(&fleet, 0, &[0, 1, 2], &all).await;
    let total = table.lines().find(|line| line.ends_with("(total)")).unwrap();
    assert!(total.trim_start().starts_with("1 "), "each member has the same key: {table}");

    eventually(async || {
        let stale = Txn::new().when([Compare::version("/lost/a", CompareOp::Equal, 7)]);
        let lost = fleet.client(1).await.txn(stale.and_then([TxnOp::delete("/lost/a", None)])).await;
        lost.map_err(|error| error.to_string())?;
        let table = await_table(&fleet, 0, &[], &[]).await;
        if table.contains("MOST CONTENDED KEYS") { Ok(()) } else { Err(table) }
    })
    .await;

    fleet.servers[2].signal(Signal::STOP);
    await_table(&fleet, 0, &[1], &["at 2 of 3 members", "member m2 does not answer", "/read/at-m1/"]).await;
    fleet.servers[1].kill();
    await_table(&fleet, 0, &[0], &["at 1 of 3 members", "member m1 does not answer", "/read/at-m0/"]).await;
}
