//! `load` raises the revision of a cluster with a quorum, and an absent member follows later.

use super::fleet::Fleet;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_catches_up_with_a_raised_revision() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [_, follower, absent] = fleet.roles().await;
    let file = fleet.servers[follower].scratch().join("cluster.json");
    std::fs::write(&file, r#"{"revision": 5000, "keys": [{"key": "/t/namespaces/kube-system", "value": "1"}]}"#)
        .unwrap();
    let line = format!("load {}", file.display());

    fleet.stop(absent).await;
    tokio::task::block_in_place(|| fleet.servers[follower].run(&line)).unwrap();

    fleet.start(&[absent]).await;
    let read = fleet.client(absent).await.get("/t/namespaces/kube-system", None).await.unwrap();
    assert!(read.kvs()[0].mod_revision() > 5000);
    fleet.check_equal(&[0, 1, 2]).await;
}
