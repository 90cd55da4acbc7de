//! An operator's mistakes and a second cluster: no remedy lets a foreign member in, loses the last copy or costs the
//! quorum.

use std::path::{Path, PathBuf};
use std::process::Command;

use etcd_client::Client;
use kit::support::page::Metrics;
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};

use super::fleet::{Fleet, eventually};

const QUICK: &[&str] = &["--election-timeout=500", "--heartbeat-interval=50"];
const VALUE: &str = "RIGHT-7f3a9c";

impl Fleet {
    /// Copies the directory of a member that does not run.
    pub(super) fn copy_of(&self, nth: usize) -> PathBuf {
        let copy = self.servers[nth].scratch().join("copy");
        assert!(Command::new("cp").arg("-a").arg(self.servers[nth].data()).arg(&copy).status().unwrap().success());
        copy
    }

    pub(super) fn swap_in(&mut self, nth: usize, copy: &Path) {
        self.wipe(nth);
        std::fs::rename(copy, self.servers[nth].data()).unwrap();
    }

    pub(super) async fn move_leader(&self, to: usize, among: &[usize]) {
        let id = self.id(to).await;
        eventually(async || self.client(self.leader_among(among).await).await.move_leader(id).await).await;
    }

    /// Changes the first byte of `text` wherever the database file of a stopped member has it.
    fn corrupt(&self, nth: usize, text: &str) {
        let file = self.servers[nth].data().join("base.redb");
        let mut bytes = std::fs::read(&file).unwrap();
        let offsets: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes())).collect();
        assert!(!offsets.is_empty());
        offsets.iter().for_each(|at| bytes[*at] ^= 1);
        std::fs::write(file, bytes).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_another_token_or_name_gets_no_entry() {
    let mut fleet = Fleet::bootstrap("http", &[QUICK, &["--initial-cluster-token=production"]].concat()).await;
    fleet.put(2, "a", "1").await;
    let id = fleet.id(2).await;
    fleet.wipe(2);

    fleet.servers[2].give(&["--rejoin", "--initial-cluster-token=staging"]);
    fleet.start_waiting(2, "it belongs to another cluster").await;
    fleet.servers[2].kill();

    let renamed = fleet.initial_cluster().replace("m2=", "x=");
    fleet.servers[2].give(&["--initial-cluster-token=production", "--name=x", &renamed]);
    fleet.start_waiting(2, "member at these peer URLs is \"m2\"").await;
    fleet.servers[2].kill();
    assert!(fleet.client(0).await.member_list().await.unwrap().members().iter().any(|member| member.id() == id));

    // A new store at the address neither waits for the cluster that calls, nor gives way to it.
    let alone = format!("--initial-cluster=x={}", fleet.wiring.borrow().urls[2]);
    fleet.wipe(2);
    fleet.servers[2].give(&["--rejoin=false", &alone]);
    fleet.start(&[2]).await;
    fleet.servers[2].await_line("serves on").await;
    fleet.put(2, "b", "2").await;
    assert_eq!([fleet.get(2, "a").await, fleet.get(0, "b").await], [None, None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leftover_of_an_earlier_installation_ends_nobody() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    fleet.put(2, "a", "earlier").await;
    fleet.servers.iter_mut().for_each(Server::kill);
    let leftover = fleet.copy_of(2);
    (0..3).for_each(|nth| fleet.wipe(nth));
    fleet.start(&[0, 1, 2]).await;
    fleet.put(2, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;

    fleet.swap_in(2, &leftover);
    fleet.servers[2].spawn();
    fleet.stop(0).await;
    fleet.start(&[0]).await;
    fleet.servers[2].await_line("it refuses this member").await;

    fleet.put(0, "b", "2").await;
    assert_eq!(fleet.get(1, "a").await.unwrap(), "1");

    // As a single node, the leftover knows the ids of the others as removed.
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.servers[2].give(&["--force-new-cluster", "--replicated=false"]);
    fleet.start(&[2]).await;
    fleet.stop(2).await;
    for flag in ["--force-new-cluster", "--replicated=false", &fleet.initial_cluster()] {
        fleet.servers[2].take_back(flag);
    }
    fleet.start(&[2]).await;

    fleet.servers[0].spawn();
    fleet.servers[0].await_line("it runs on another data directory").await;
    fleet.start(&[1]).await;
    assert_eq!(fleet.get(0, "b").await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_founder_with_an_empty_directory_believes_the_successor_of_another() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.wipe(1);
    fleet.servers[1].give(&["--rejoin"]);
    fleet.start(&[1]).await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.remove_member(0, 1).await;
    fleet.await_voters(&[1, 2]).await;

    fleet.servers[2].kill();
    fleet.wipe(0);
    fleet.check_no_start(0, "permanently removed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_on_the_directory_of_another_says_so() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(1).await;
    let clone = fleet.copy_of(1);

    fleet.swap_in(2, &clone);
    fleet.check_no_start(2, "(m1 at").await;

    let elsewhere = format!("http://127.0.0.1:{}", free_port());
    fleet.servers[2].give(&["--name=x", "--listen-peer-urls", &elsewhere, "--initial-advertise-peer-urls", &elsewhere]);
    fleet.check_no_start(2, "another name and other peer URLs").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_forced_by_mistake_ends_no_quorum_even_at_a_restart() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(2).await;
    fleet.cut(&[(0, 2), (1, 2), (2, 0), (2, 1)]);
    fleet.servers[2].give(&["--force-new-cluster"]);
    fleet.start(&[2]).await;
    fleet.put(0, "b", "2").await;

    fleet.cut(&[]);
    for nth in [0, 1] {
        fleet.servers[nth].await_line("a member calls this one removed").await;
        eventually(async || std::fs::read(fleet.servers[nth].data().join("overruled"))).await;
    }
    fleet.stop(0).await;
    fleet.stop(1).await;
    fleet.servers[0].spawn();
    fleet.servers[0].await_line("it refuses this member: this member was removed").await;

    fleet.start(&[1]).await;
    assert_eq!(fleet.get(0, "b").await.unwrap(), "2");

    // A member that looks for a snapshot asks the forced one too, and reads its table if nobody else leads.
    fleet.stop(0).await;
    eventually(async || match fleet.client(1).await.status().await {
        Ok(status) if status.leader() == 0 => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    std::fs::write(fleet.servers[0].data().join("base.redb"), vec![0x5a; 1 << 20]).unwrap();
    fleet.start(&[0]).await;
    assert_eq!(fleet.get(0, "b").await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_found_to_have_lost_its_log_never_starts_again() {
    // An election would make the leader forget what the member has confirmed.
    let mut fleet = Fleet::bootstrap("http", &["--election-timeout=3000"]).await;
    let [leader, back, other] = fleet.roles().await;
    fleet.stop(other).await;
    fleet.stop(back).await;
    let old = fleet.copy_of(back);
    fleet.start(&[back]).await;
    fleet.put(leader, "a", "1").await;
    fleet.start(&[other]).await;
    fleet.put(back, "b", "2").await;
    fleet.stop(back).await;

    fleet.swap_in(back, &old);
    fleet.check_no_start(back, "lacks what it confirmed").await;
    fleet.servers.iter_mut().for_each(Server::kill);
    fleet.check_no_start(back, "lacks what it confirmed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_contradicted_member_keeps_the_writes_that_the_others_have_lost() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    let [complete, back, absent] = fleet.roles().await;
    fleet.stop(absent).await;
    fleet.stop(back).await;
    let old = fleet.copy_of(back);
    fleet.start(&[back]).await;
    fleet.put(complete, "lost", VALUE).await;
    fleet.stop(complete).await;

    fleet.swap_in(back, &old);
    fleet.start(&[back, absent]).await;
    for _ in 0..4 {
        fleet.move_leader(back, &[back, absent]).await;
        fleet.move_leader(absent, &[back, absent]).await;
    }
    fleet.put(back, "a", "1").await;
    fleet.check_no_start(complete, "has another entry").await;
    fleet.check_no_start(complete, "forbids a start: the directory has diverged").await;

    fleet.servers[complete].give(&["--rejoin"]);
    fleet.start(&[complete]).await;
    assert_eq!(fleet.get(complete, "lost").await, None);

    let url = fleet.servers[complete].url();
    Metrics::reach(&url, "sternpost_member_diverged_folders", 1.0).await;
    let diverged = fleet.servers[complete].data().join("diverged");
    let kept = diverged.read_dir().unwrap().next().unwrap().unwrap().path();
    let forgotten = tokio::task::block_in_place(|| fleet.servers[complete].run("forget a"));
    assert!(forgotten.as_ref().is_err_and(|why| why.contains("diverged")), "{forgotten:?}");

    let mut revived = Server::prepare(&["--force-new-cluster", "--replicated=false"]).on(kept);
    for nth in [back, absent] {
        fleet.stop(nth).await;
    }
    revived.start_again().await;
    let found = Client::connect([revived.url()], None).await.unwrap().get("lost", None).await.unwrap();
    assert_eq!(found.kvs()[0].value(), VALUE.as_bytes());

    revived.kill();
    std::fs::remove_dir_all(diverged).unwrap();
    Metrics::reach(&url, "sternpost_member_diverged_folders", 0.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_with_corrupt_rows_heal_in_turn_under_their_ids() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    let mut ids = Vec::new();
    for nth in [1, 2] {
        ids.push(fleet.id(nth).await);
        fleet.put(nth, &format!("k{nth}"), &format!("{VALUE}{nth}")).await;
    }
    for nth in [1, 2] {
        fleet.stop(nth).await;
        fleet.corrupt(nth, &format!("{VALUE}{nth}"));
    }
    // The index has one page, so each start finds its corrupt row.
    fleet.start(&[1, 2]).await;

    for (nth, id) in [1, 2].into_iter().zip(ids) {
        fleet.servers[nth].await_line("fetched the state").await;
        assert_eq!(fleet.get(nth, &format!("k{nth}")).await.unwrap(), format!("{VALUE}{nth}"));
        assert_eq!(fleet.id(nth).await, id);
    }

    // Each line begins with its time.
    let times = |part: &str| {
        let logs: String = fleet.servers.iter().map(Server::log).collect();
        let lines = logs.lines().filter(|line| line.contains(part));
        let mut times: Vec<_> = lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect();
        times.sort();
        times
    };
    assert!(times("fetched the state")[0] < *times("a member may step out").last().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_corrupt_database_files_stay_until_a_snapshot_comes_from_a_member_without_a_leader() {
    let mut fleet = Fleet::bootstrap("http", QUICK).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet.stop(0).await;
    fleet.put(1, "b", "2").await;
    let files = [1, 2].map(|nth| fleet.servers[nth].data().join("base.redb"));
    fleet.servers.iter_mut().for_each(Server::kill);
    for (nth, file) in [1, 2].into_iter().zip(&files) {
        std::fs::write(file, vec![0x5a; 1 << 20]).unwrap();
        fleet.servers[nth].spawn();
        fleet.servers[nth].await_line("no member sends its state").await;
        assert_eq!(std::fs::read(file).unwrap(), vec![0x5a; 1 << 20]);
    }

    fleet.start(&[0]).await;
    for nth in 0..3 {
        assert_eq!(fleet.get(nth, "b").await.unwrap(), "2");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resize_needs_the_names_the_token_and_with_authentication_root() {
    let audit_log = tempfile::NamedTempFile::new().unwrap();
    let audit_flag = format!("--audit-log={}", audit_log.path().display());
    let fleet =
        Fleet::bootstrap("http", &[QUICK, &["--rejoin", &audit_flag, "--initial-cluster-token=production"]].concat())
            .await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    let mut client = fleet.client(0).await;
    for name in ["root", "ann"] {
        client.user_add(name, "secret", None).await.unwrap();
    }
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();

    let all = fleet.initial_cluster().replace("--initial-cluster=", "");
    let first = all.split(',').next().unwrap();
    let resize = |line: String| tokio::task::block_in_place(|| sternpost(&format!("resize {line}")).run());
    resize(all.clone()).check(0, "has the members m0, m1, m2");
    let mut beside_variable = sternpost(&format!("resize {all}"));
    tokio::task::block_in_place(|| beside_variable.env("ETCDCTL_USER", "root").run()).check(0, "has the members");
    resize(first.to_owned()).check(1, "authentication is on");
    resize(format!("{first} --user root:wrong")).check(1, "the password is wrong");
    resize(format!("{first} --user ann:secret")).check(1, "lacks the role root");
    resize(format!("{} --user root:secret", first.replace("m0=", "x="))).check(1, "is m0, and the list says x");
    resize(format!("{first} --user root:secret --initial-cluster-token staging --timeout 0s"))
        .check(1, "another cluster");
    resize(all.clone()).check(0, "has the members m0, m1, m2");

    resize(format!("{first} --user root --password secret --initial-cluster-token production")).check(0, "removed");
    for (user, outcome) in [("root", "denied"), ("ann", "denied"), ("root", "ok")] {
        let parts =
            [&format!(r#""user":"{user}","address":"127."#), "remove member", &format!(r#""outcome":"{outcome}""#)];
        kit::support::audit::await_line(audit_log.path(), &parts).await;
    }
}
