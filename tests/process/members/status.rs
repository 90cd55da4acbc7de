//! `status` and `member` on a cluster that loses its members one by one.

use kit::support::program::Run;
use kit::support::server::free_port;

use super::fleet::{Fleet, eventually};

/// Waits for a status at the first member that has this exit code and all `present` texts.
async fn await_status(fleet: &Fleet, code: i32, present: &[&str]) {
    eventually(async || {
        let ended = tokio::task::block_in_place(|| fleet.servers[0].client_command("status").run());
        let fits = ended.status.code() == Some(code) && present.iter().all(|text| ended.stdout.contains(text));
        if fits { Ok(()) } else { Err(ended.text()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defrag_gives_its_advice_once_for_all_members() {
    let fleet = Fleet::bootstrap("http", &[]).await;
    let mut client = etcd_client::Client::connect([fleet.servers[0].url()], None).await.unwrap();
    let mut rng = kit::Rng::new(1);
    for _ in 0..6 {
        eventually(async || client.put("a", rng.bytes(1 << 20), None).await).await;
    }

    let ended = fleet.servers[0].client_command("defrag --cluster").run();
    assert_eq!(ended.stdout.lines().count(), 3, "{ended:?}");
    assert_eq!(ended.stderr.matches("old revisions take").count(), 1, "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_follows_the_members_also_without_a_majority() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    await_status(&fleet, 0, &["is healthy", "\nm0 ", "\nm1 ", "\nm2 ", " leader "]).await;
    assert_eq!(fleet.servers[0].run("defrag --cluster").unwrap().lines().count(), 3);

    let add = format!("member add m3 --learner --peer-urls http://127.0.0.1:{}", free_port());
    let added = eventually(async || fleet.servers[0].run(&add)).await;
    let id = added.split_whitespace().nth(1).unwrap();
    await_status(&fleet, 0, &["is degraded", "has not started", " learner "]).await;
    assert_eq!(fleet.servers[0].run("defrag --cluster").unwrap().lines().count(), 3);
    fleet.servers[0].client_command(&format!("member remove {id}")).run().check(0, "removed from cluster");

    fleet.servers[2].kill();
    await_status(&fleet, 0, &["is degraded", "m2 is down"]).await;
    fleet.servers[1].kill();
    await_status(&fleet, 1, &["is unhealthy", "quorum lost"]).await;
    assert_eq!(fleet.servers[0].run("member list --consistency s").unwrap().lines().count(), 3);
    fleet.servers[0].client_command("lease grant 60").run().check_refusal("may or may not have been applied");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_flag_that_differs_but_no_other_spelling() {
    let mut fleet = Fleet::default();
    for flags in [["--history-retention=24h", "--max-txn-ops=128"], ["--history-retention=1440m", "--max-txn-ops=99"]] {
        fleet.prepare("http", &flags).await;
    }
    fleet.prepare("http", &["--history-retention=24h", "--quota-backend-bytes=2147483648"]).await;
    fleet.start_initial_members().await;

    let is_whole = |status: &String| status.contains(r#""128" at m0, m2; "99" at m1"#);
    let status = eventually(async || fleet.servers[0].run("status").ok().filter(is_whole).ok_or("not named")).await;
    assert!(status.contains("--max-txn-ops differs") && status.contains(" LIMIT "), "{status}");
    assert_eq!(status.matches("differs between members").count(), 1, "{status}");
}
