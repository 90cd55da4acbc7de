//! Which NOSPACE alarms of other members the leader clears, and what a member says of them.

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, MemberAddOptions};
use kit::support::server::free_port;

use super::fleet::{Fleet, eventually};

impl Fleet {
    /// Adds a learner that never starts.
    async fn add_silent_member(&self) -> u64 {
        let url = format!("http://127.0.0.1:{}", free_port());
        let learner = Some(MemberAddOptions::new().with_is_learner());
        let added = eventually(async || self.client(0).await.member_add([url.as_str()], learner.clone()).await).await;
        added.member().unwrap().id()
    }

    async fn raise_as_operator(&self, member: u64) {
        let mut options = AlarmOptions::new();
        options.with_member(member);

        let mut client = self.client(0).await;
        eventually(async || client.alarm(AlarmAction::Activate, AlarmType::Nospace, Some(options.clone())).await).await;
    }

    async fn alarmed_members(&self) -> Vec<u64> {
        let listed = eventually(async || self.client(0).await.alarm(AlarmAction::Get, AlarmType::None, None).await);
        listed.await.alarms().iter().map(|alarm| alarm.member_id()).collect()
    }

    /// Answers the members whose alarms remain.
    async fn await_cleared(&self, member: u64) -> Vec<u64> {
        eventually(async || {
            let alarmed = self.alarmed_members().await;
            if alarmed.contains(&member) { Err(alarmed) } else { Ok(alarmed) }
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_alarm_of_a_dead_or_removed_member_ends_and_that_of_a_live_one_or_an_operator_stays() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let full = fleet.id(2).await;
    let removed = fleet.add_silent_member().await;
    eventually(async || fleet.client(0).await.member_remove(removed).await).await;
    let silent = fleet.add_silent_member().await;

    fleet.stop(2).await;
    fleet.servers[2].give(&["--quota-backend-bytes=1048576", "--compress-values=false"]);
    fleet.start(&[2]).await;

    // Nobody can call this member, and it takes part over its own connections.
    let elsewhere = format!("http://127.0.0.1:{}", free_port());
    eventually(async || fleet.client(0).await.member_update(full, [elsewhere.clone()]).await).await;
    fleet.servers[2].await_line("sends over the connections from here").await;
    let mut keys = (0..).map(|number| format!("key {number}"));
    eventually(async || {
        let put = fleet.client(2).await.put(keys.next().unwrap(), vec![7; 20_000], None).await;
        if fleet.alarmed_members().await == [full] { Ok(()) } else { Err(put) }
    })
    .await;

    // Each round takes one check by the leader, and six checks make a member silent.
    for _ in 0..8 {
        fleet.raise_as_operator(removed).await;
        assert_eq!(fleet.await_cleared(removed).await, [full]);
    }

    fleet.raise_as_operator(silent).await;
    fleet.servers[2].kill();
    fleet.await_cleared(full).await;
    fleet.raise_as_operator(removed).await;
    assert_eq!(fleet.await_cleared(removed).await, [silent]);

    eventually(async || fleet.client(0).await.member_remove(silent).await).await;
    fleet.put(0, "a", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_of_a_full_cluster_names_the_cause_of_a_refused_put() {
    let fleet = Fleet::bootstrap("http", &["--quota-backend-bytes=8MiB"]).await;
    let mut client = fleet.client(0).await;
    eventually(async || client.put("/hot", "", None).await).await;
    for nth in 0..60 {
        drop(client.put("/hot", kit::Rng::new(nth).bytes(200_000), None).await);
    }

    for server in &fleet.servers {
        eventually(async || match server.run("put colour red") {
            Err(refusal) if refusal.contains("old revisions fill the quota; run `sternpost compact --endpoints") => {
                Ok(())
            }
            other => Err(other),
        })
        .await;
        server.await_line("old revisions fill the quota").await;
    }
}
