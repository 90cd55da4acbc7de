//! `load` raises the revision of a cluster only if every member can follow.

use kit::support::program::Run;

use super::fleet::{Fleet, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn the_revision_is_raised_only_while_every_member_answers() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, follower, absent] = fleet.roles().await;
    let file = fleet.servers[follower].scratch().join("cluster.json");
    std::fs::write(&file, r#"{"revision": 5000, "keys": [{"key": "/t/namespaces/kube-system", "value": "1"}]}"#)
        .unwrap();
    let line = format!("load {}", file.display());

    let id = fleet.id(absent).await;
    fleet.stop(absent).await;
    let refused = tokio::task::block_in_place(|| fleet.servers[follower].client_command(&line).run());
    refused.check_refusal(&format!("the member {id:x} is down or runs an earlier release"));
    assert_eq!(fleet.get(leader, "/t/namespaces/kube-system").await, None);

    fleet.start(&[absent]).await;
    eventually(async || tokio::task::block_in_place(|| fleet.servers[follower].run(&line))).await;
    let read = fleet.client(absent).await.get("/t/namespaces/kube-system", None).await.unwrap();
    assert!(read.kvs()[0].mod_revision() > 5000);
    fleet.check_equal(&[0, 1, 2]).await;
}
