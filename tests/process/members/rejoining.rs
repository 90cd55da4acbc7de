//! Members with `--rejoin` found a cluster, replace themselves, and follow `resize`.

use std::path::Path;
use std::process::Command;

use etcd_client::{Member, MemberAddOptions};
use kit::size;
use kit::support::page::ask;
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};

use super::fleet::{Fleet, eventually};
use crate::commands::run_at_terminal;

pub(super) const REJOIN: &[&str] = &["--rejoin", "--election-timeout=500", "--heartbeat-interval=50"];

/// Three members with the key `a`.
pub(super) async fn bootstrapped() -> Fleet {
    let fleet = Fleet::bootstrap("http", REJOIN).await;
    fleet.put(0, "a", "1").await;
    fleet
}

impl Fleet {
    pub(super) fn wipe(&mut self, nth: usize) {
        self.servers[nth].kill();
        std::fs::remove_dir_all(self.servers[nth].data()).unwrap();
    }

    /// Starts a server, and waits until it gives this reason for waiting.
    pub(super) async fn start_waiting(&mut self, nth: usize, reason: &str) {
        self.servers[nth].spawn();
        self.check_waits(nth, reason).await;
    }

    async fn check_waits(&self, nth: usize, reason: &str) {
        let server = &self.servers[nth];
        server.await_line(reason).await;
        assert_eq!(ask(&server.url(), "GET", "/livez").await.0, 200);
        let (code, page) = ask(&server.url(), "GET", "/readyz").await;
        assert!(code == 503 && page.contains("not ready"), "{page}");
    }

    pub(super) async fn members(&self, through: usize) -> Vec<Member> {
        eventually(async || self.client(through).await.member_list().await).await.members().to_vec()
    }

    /// Waits until these members, and no others, are voters with the key `a`.
    pub(super) async fn await_voters(&self, voters: &[usize]) {
        let wanted: Vec<_> = voters.iter().map(|nth| format!("m{nth}")).collect();
        for nth in voters {
            assert_eq!(self.get(*nth, "a").await.as_deref(), Some("1"));
            eventually(async || {
                let members = self.members(*nth).await;
                let voters = members.iter().filter(|member| !member.is_learner());
                let mut names: Vec<_> = voters.map(|member| member.name().to_owned()).collect();
                names.sort();
                if names == wanted { Ok(()) } else { Err(names) }
            })
            .await;
        }
    }

    /// Runs `resize` for the first members. Answers its output, or its complaint.
    pub(super) async fn resize(&self, count: usize, timeout: &str) -> Result<String, String> {
        let all = self.initial_cluster();
        let entries: Vec<_> = all.trim_start_matches("--initial-cluster=").split(',').take(count).collect();
        let mut command = sternpost(&format!("resize {} --timeout {timeout}", entries.join(",")));
        let ended = tokio::task::spawn_blocking(move || command.run()).await.unwrap();
        if ended.status.success() { Ok(ended.stdout) } else { Err(ended.stderr) }
    }
}

fn overwrite_files(folder: &Path) {
    for file in folder.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        let len = usize::try_from(file.metadata().unwrap().len()).unwrap();
        std::fs::write(file, vec![0x5a; len]).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founders_wait_for_all_and_a_wiped_member_returns_with_a_new_id() {
    let mut fleet = Fleet::default();
    for _ in 0..3 {
        fleet.prepare("http", REJOIN).await;
    }
    let all = fleet.initial_cluster();
    fleet.servers.iter_mut().for_each(|server| server.give(&[&all]));
    fleet.servers[1].spawn();
    fleet.start_waiting(0, "known to be empty: m2 at").await;
    fleet.servers[0].terminate();
    fleet.servers[0].wait().await;
    assert!(!fleet.servers[0].log().contains("fault, or"));
    fleet.start(&[0, 2]).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;

    let old = fleet.id(0).await;
    fleet.wipe(0);
    fleet.start(&[0]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert_ne!(fleet.id(0).await, old);
    assert_eq!(fleet.members(0).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_wiped_members_found_no_second_cluster_and_return_to_a_forced_survivor() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.servers[2].kill();
    fleet.wipe(0);
    fleet.wipe(1);
    fleet.servers[1].spawn();
    fleet.start_waiting(0, "known to be empty: m2 at").await;
    fleet.servers[2].spawn();
    fleet.check_waits(0, "the cluster has no leader").await;
    assert!(fleet.resize(1, "0s").await.is_err_and(|why| why.contains("m0: it waits to join")));

    fleet.servers[2].kill();
    fleet.servers.iter_mut().for_each(|server| server.give(&["--force-new-cluster-on=m2"]));
    fleet.start(&[2]).await;
    fleet.check_waits(0, "add it with sternpost resize").await;
    fleet.resize(3, "1m").await.unwrap();
    fleet.await_voters(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_url_in_the_list_removes_no_member() {
    let fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    let all = fleet.initial_cluster();
    let (first_two, _) = all.trim_start_matches("--initial-cluster=").rsplit_once(',').unwrap();
    let list = format!("{first_two},m2=http://127.0.0.1:{}", free_port());
    tokio::task::block_in_place(|| sternpost("resize").arg(list).run()).check(1, "m2 is the member at");
    assert_eq!(fleet.members(0).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_lost_log_costs_the_id_and_its_files_are_kept() {
    let of_file: [fn(&Path); 2] = [
        // The header stays, so redb opens the file, and panics at a page.
        |dir| {
            let mut bytes = std::fs::read(dir.join("base.redb")).unwrap();
            bytes.iter_mut().skip(4096).for_each(|byte| *byte = 0x5a);
            std::fs::write(dir.join("base.redb"), bytes).unwrap();
        },
        |dir| std::fs::write(dir.join("base.redb"), vec![0x5a; 1 << 20]).unwrap(),
    ];
    let of_log: [fn(&Path); 4] = [
        |dir| overwrite_files(&dir.join("raft")),
        |dir| std::fs::write(dir.join("identity"), "damaged").unwrap(),
        |dir| std::fs::remove_file(dir.join("identity")).unwrap(),
        |dir| std::fs::remove_dir_all(dir.join("raft")).unwrap(),
    ];
    let mut fleet = bootstrapped().await;
    let dir = fleet.servers[1].data();
    let mut keeps_id_after = async |damage: fn(&Path)| {
        fleet.await_voters(&[0, 1, 2]).await;
        let old = fleet.id(1).await;
        fleet.servers[1].kill();
        damage(&dir);
        fleet.start(&[1]).await;
        fleet.await_voters(&[0, 1, 2]).await;
        fleet.id(1).await == old
    };

    for damage in of_file.into_iter().take(size(1, 2, 2)) {
        assert!(keeps_id_after(damage).await);
    }
    for (earlier, damage) in of_log.into_iter().take(size(1, 4, 4)).enumerate() {
        assert!(!keeps_id_after(damage).await);
        let kept = dir.join("replaced").read_dir().unwrap().map(|entry| entry.unwrap().path());
        assert_eq!(kept.filter(|folder| folder.join("base.redb").exists()).count(), earlier + 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_read_meets_damage_fetches_a_snapshot_once_it_can_be_spared() {
    const VALUE: &str = "RIGHT-7f3a9c";
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.put(1, "k", VALUE).await;
    let old = fleet.id(1).await;
    fleet.servers[1].terminate();
    fleet.servers[1].wait().await;
    let file = fleet.servers[1].data().join("base.redb");
    let mut bytes = std::fs::read(&file).unwrap();
    let offsets: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(VALUE.as_bytes())).collect();
    offsets.iter().for_each(|at| bytes[*at] = b'L');
    std::fs::write(file, bytes).unwrap();
    fleet.servers[2].kill();
    fleet.start(&[1]).await;

    fleet.put(0, "b", "2").await;
    assert!(fleet.client(1).await.get("k", None).await.is_err());
    fleet.put(1, "b", "3").await;
    assert!(!fleet.servers[1].log().contains("fetches a snapshot, and"));

    fleet.start(&[2]).await;
    fleet.servers[1].await_line("fetched the state").await;
    assert_eq!(fleet.get(1, "k").await.as_deref(), Some(VALUE));
    assert_eq!(fleet.id(1).await, old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_directory_stays_without_a_majority_and_a_stray_server_displaces_nobody() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    let id = fleet.id(1).await;
    fleet.servers[1].kill();
    let advertised = format!("--initial-advertise-peer-urls={}", fleet.wiring.borrow().urls[1]);
    let elsewhere = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    let mut stray = Server::prepare(REJOIN);
    stray.give(&["--name=m1", &advertised, &elsewhere, &fleet.initial_cluster()]);
    stray.spawn();
    stray.await_line("it cannot call this server").await;
    stray.kill();
    assert!(fleet.members(0).await.iter().any(|member| member.id() == id));

    fleet.servers[2].kill();
    let identity = fleet.servers[1].data().join("identity");
    let sound = std::fs::read(&identity).unwrap();
    std::fs::write(&identity, "damaged").unwrap();
    fleet.start_waiting(1, "the cluster has no leader").await;
    fleet.servers[1].kill();
    std::fs::write(&identity, sound).unwrap();
    fleet.start(&[1]).await;
    assert_eq!(fleet.id(1).await, id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_becomes_three_and_one_and_three_again() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", REJOIN).await;
    fleet.start(&[0]).await;
    fleet.put(0, "a", "1").await;
    for _ in 0..2 {
        fleet.prepare("http", REJOIN).await;
    }
    let all = fleet.initial_cluster();
    fleet.servers[1..].iter_mut().for_each(|server| server.give(&[&all]));
    fleet.resize(3, "1m").await.unwrap();
    fleet.start(&[1, 2]).await;
    fleet.await_voters(&[0, 1, 2]).await;

    let last = fleet.id(2).await;
    eventually(async || fleet.client(fleet.roles().await[0]).await.move_leader(last).await).await;
    let first = all.trim_start_matches("--initial-cluster=").split(',').next().unwrap();
    let shrink = |answer| tokio::task::block_in_place(|| run_at_terminal(sternpost("resize").arg(first), answer));
    let declined = shrink("n");
    assert!(!declined.status.success() && declined.stderr.contains("Remove m1, m2 from"), "{declined:?}");
    assert_eq!(fleet.members(0).await.len(), 3);
    assert_eq!(shrink("y").printed().matches("removed").count(), 2);
    for nth in [1, 2] {
        fleet.check_waits(nth, "the cluster has no member at").await;
    }
    fleet.await_voters(&[0]).await;
    fleet.resize(3, "1m").await.unwrap();
    fleet.await_voters(&[0, 1, 2]).await;

    // The flags of the first member still list only itself.
    fleet.wipe(0);
    fleet.start(&[0]).await;
    fleet.await_voters(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_of_a_single_node_is_neither_empty_nor_damaged() {
    let mut fleet = Fleet::default();
    fleet.prepare("http", &REJOIN[1..]).await;
    fleet.start(&[0]).await;
    fleet.put(0, "a", "1").await;
    fleet.stop(0).await;
    fleet.servers[0].give(&["--rejoin"]);
    fleet.start(&[0]).await;
    fleet.await_voters(&[0]).await;

    // Nobody could replace the only member.
    fleet.stop(0).await;
    overwrite_files(&fleet.servers[0].data().join("raft"));
    fleet.check_no_start(0, "raft").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_a_directory_is_replaced() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    let follower = fleet.roles().await[1];
    let dir = fleet.servers[follower].data();
    let copy = dir.with_extension("copy");
    fleet.servers[follower].kill();
    assert!(Command::new("cp").arg("--archive").args([&dir, &copy]).status().unwrap().success());
    fleet.start(&[follower]).await;
    fleet.put(follower, "b", "2").await;
    fleet.wipe(follower);
    std::fs::rename(copy, dir).unwrap();
    // It catches up instead if the leader has changed meanwhile.
    fleet.start(&[follower]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert_eq!(fleet.get(follower, "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_was_added_by_hand_stays_a_learner() {
    let mut fleet = bootstrapped().await;
    let url = fleet.prepare("http", REJOIN).await;
    let all = fleet.initial_cluster();
    fleet.servers[3].give(&[&all]);
    let learner = Some(MemberAddOptions::new().with_is_learner());
    let added = eventually(async || fleet.client(0).await.member_add([url.as_str()], learner.clone()).await).await;
    fleet.start(&[3]).await;
    assert_eq!(fleet.id(3).await, added.member().unwrap().id());
    fleet.wipe(3);
    fleet.start(&[3]).await;
    let successor = fleet.id(3).await;
    // Meanwhile a voter is replaced and promoted.
    fleet.wipe(2);
    fleet.start(&[2]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    assert!(!fleet.resize(3, "1m").await.unwrap().contains("removed"));
    assert!(fleet.members(0).await.iter().any(|member| member.id() == successor && member.is_learner()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_with_remains_of_a_store_completes_no_quorum_of_an_empty_cluster() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    (0..3).for_each(|nth| fleet.wipe(nth));
    std::fs::create_dir_all(fleet.servers[1].data().join("replaced/1")).unwrap();

    fleet.servers[0].spawn();
    fleet.servers[0].await_line("waiting for a quorum").await;
    fleet.check_no_start(1, "replaced is left of an earlier store").await;

    let all = fleet.initial_cluster();
    fleet.servers[1].give(&[&all, "--initial-cluster-state=existing"]);
    fleet.check_no_start(1, "has never had a leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_with_remains_of_a_store_rejoins_but_bootstraps_nothing() {
    let mut fleet = bootstrapped().await;
    fleet.await_voters(&[0, 1, 2]).await;
    let leave_remains = |fleet: &mut Fleet| {
        fleet.wipe(2);
        std::fs::create_dir_all(fleet.servers[2].data().join("replaced/1")).unwrap();
        std::fs::write(fleet.servers[2].data().join("member"), "").unwrap();
    };

    leave_remains(&mut fleet);
    fleet.start(&[2]).await;
    fleet.await_voters(&[0, 1, 2]).await;

    leave_remains(&mut fleet);
    fleet.wipe(0);
    fleet.wipe(1);
    fleet.servers[1..].iter_mut().for_each(Server::spawn);
    fleet.start_waiting(0, "replaced is left of an earlier store").await;
}
