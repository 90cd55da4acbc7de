//! Every member knows which revisions an undo has written: after a kill, a defragmentation and a snapshot transfer.

use super::fleet::Fleet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_is_not_taken_for_a_later_write_at_any_member() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, first, second] = fleet.roles().await;
    let mut client = fleet.client(leader).await;
    let mut revisions = Vec::new();
    for value in ["1", "2", "3", "4", "5"] {
        revisions.push(client.put("key", value, None).await.unwrap().header().unwrap().revision());
    }
    let mut undo_next = |fleet: &Fleet, nth: usize| {
        let revision = revisions.pop().unwrap();
        let line = format!("undo {revision}..{revision} key --yes");
        tokio::task::block_in_place(|| fleet.servers[nth].run(&line)).unwrap();
    };

    undo_next(&fleet, leader);
    fleet.servers[first].kill();
    fleet.start(&[first]).await;
    undo_next(&fleet, first);

    for nth in [leader, first] {
        tokio::task::block_in_place(|| fleet.servers[nth].run("defrag")).unwrap();
    }
    undo_next(&fleet, first);

    fleet.servers[second].kill();
    std::fs::remove_file(fleet.servers[second].data().join("base.redb")).unwrap();
    fleet.start(&[second]).await;
    undo_next(&fleet, second);
    assert_eq!(fleet.get(second, "key").await.as_deref(), Some("1"));
}
