//! A member's files go to `diverged/` if it sees that the cluster lacks their writes. A replaced member's go to `replaced/`.

use std::path::PathBuf;

use etcd_client::MemberAddOptions;
use kit::support::page::Metrics;
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;

use super::fleet::{Fleet, eventually};
use super::forgetting::files_with;

const LOST: &str = "LOST-5d21e8";
const DIVERGED_FOLDERS: &str = "sternpost_member_diverged_folders";

async fn bootstrapped() -> Fleet {
    let fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(0, "a", "1").await;
    fleet.await_voters(&[0, 1, 2]).await;
    fleet
}

impl Fleet {
    /// Stops member 0 with writes that the other two go on without.
    async fn lose_writes(&mut self, count: usize) {
        self.move_leader(0, &[0, 1, 2]).await;
        self.stop(1).await;
        let old = self.copy_of(1);
        self.start(&[1]).await;
        self.stop(2).await;
        for _ in 0..count {
            self.put(0, "lost", LOST).await;
        }

        self.swap_in(1, &old);
        self.stop(0).await;
        self.start(&[1, 2]).await;
        // A busy machine may have caused elections that only member 0 remembers.
        for nth in [1, 2, 1, 2] {
            self.move_leader(nth, &[1, 2]).await;
        }
    }

    /// The same, but the other two also lose the election before the writes, and use its term again.
    async fn lose_term(&mut self, count: usize) {
        self.check_equal(&[0, 1, 2]).await;
        for server in &mut self.servers {
            server.kill();
        }
        let old = self.copy_of(1);
        self.start(&[0, 1]).await;
        for _ in 0..count {
            self.put(0, "lost", LOST).await;
        }
        let lost_term = self.term(0).await;

        self.swap_in(1, &old);
        self.stop(0).await;
        self.start(&[1, 2]).await;
        while self.term(1).await < lost_term {
            self.begin_term().await;
        }
        for _ in 0..10 {
            self.put(1, "b", "2").await;
        }
    }

    async fn term(&self, nth: usize) -> u64 {
        self.client(nth).await.status().await.unwrap().raft_term()
    }

    async fn begin_term(&self) {
        let follower = 3 - self.leader_among(&[1, 2]).await;
        self.move_leader(follower, &[1, 2]).await;
    }

    /// Adds member 3 as a learner, which needs all voters, and does not start it.
    async fn announce_new_member(&mut self) {
        let url = self.prepare("http", &["--initial-cluster-state=existing"]).await;
        let all = self.initial_cluster();
        self.servers[3].give(&[&all]);

        let learner = Some(MemberAddOptions::new().with_is_learner());
        eventually(async || self.client(0).await.member_add([url.as_str()], learner.clone()).await).await;
    }

    /// Starts member 0 under a leader whose log begins with a snapshot from a later term.
    async fn return_to_a_new_member(&mut self) {
        self.put(1, "b", "2").await;
        self.start(&[3]).await;
        let id = self.id(3).await;
        eventually(async || self.client(1).await.member_promote(id).await).await;
        self.move_leader(3, &[1, 2, 3]).await;

        self.start(&[0]).await;
        self.servers[0].await_line("fetched the state").await;
        self.check_equal(&[3, 0]).await;
    }

    /// Gives the stopped member 0 a new entry, and lets it take that.
    async fn return_after_removal(&mut self, voters: &[usize]) {
        let url = self.wiring.borrow().urls[0].clone();
        let listed: Vec<_> = voters.iter().map(|nth| format!("m{nth}={}", self.wiring.borrow().urls[*nth])).collect();
        self.servers[0].give(&["--rejoin", "--initial-cluster-state=existing", "--initial-cluster", &listed.join(",")]);
        eventually(async || self.client(1).await.member_add([url.as_str()], None).await).await;

        self.start(&[0]).await;
        self.await_voters(voters).await;
    }

    async fn remove_stopped(&self, id: u64) {
        eventually(async || self.client(1).await.member_remove(id).await).await;
    }

    /// The folders of member 0 below `parent`.
    fn kept_in(&self, parent: &str) -> Vec<PathBuf> {
        let listed = self.servers[0].data().join(parent).read_dir();
        listed.into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
    }

    fn diverged(&self) -> Vec<PathBuf> {
        self.kept_in("diverged")
    }

    async fn check_lost_writes_are_in_replaced(&self) {
        assert_eq!(self.get(0, "lost").await, None);
        assert!(self.kept_in("replaced").iter().any(|folder| !files_with(folder, LOST.as_bytes()).is_empty()));
        assert!(self.servers[0].log().contains("kept for a week") && self.diverged().is_empty());
    }

    async fn check_lost_writes_are_kept(&self) {
        assert_eq!(self.get(0, "lost").await, None);
        let [folder] = &self.diverged()[..] else { panic!("it keeps {:?}", self.diverged()) };
        assert!(!files_with(folder, LOST.as_bytes()).is_empty());
        Metrics::reach(&self.servers[0].url(), DIVERGED_FOLDERS, 1.0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_corrupt_file_keeps_lost_writes_whichever_history_is_longer() {
    for count in [1, 40] {
        let mut fleet = bootstrapped().await;
        fleet.lose_writes(count).await;
        std::fs::write(fleet.servers[0].data().join("base.redb"), vec![0x5a; 1 << 20]).unwrap();

        fleet.servers[0].give(&["--rejoin"]);
        fleet.start(&[0]).await;
        fleet.check_lost_writes_are_kept().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_skipped_terms_by_a_snapshot_raises_no_alert() {
    let mut fleet = bootstrapped().await;
    fleet.announce_new_member().await;
    fleet.move_leader(0, &[0, 1, 2]).await;
    fleet.servers[0].kill();

    fleet.return_to_a_new_member().await;
    assert!(fleet.diverged().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_removed_while_it_was_down_raises_no_alert() {
    let mut fleet = bootstrapped().await;
    let id = fleet.id(0).await;
    fleet.stop(0).await;
    fleet.remove_stopped(id).await;

    fleet.return_after_removal(&[0, 1, 2]).await;
    assert!(fleet.diverged().is_empty());
    assert!(fleet.servers[0].data().join("replaced").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_removed_by_a_forgetful_quorum_keeps_its_writes() {
    let mut fleet = bootstrapped().await;
    let id = fleet.id(0).await;
    fleet.lose_writes(1).await;
    fleet.remove_stopped(id).await;

    fleet.return_after_removal(&[0, 1, 2]).await;
    fleet.check_lost_writes_are_in_replaced().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_ahead_in_a_term_that_was_used_again_is_replaced() {
    let mut fleet = bootstrapped().await;
    fleet.lose_term(40).await;

    fleet.servers[0].give(&["--rejoin"]);
    fleet.start(&[0]).await;
    fleet.check_lost_writes_are_kept().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_directory_keeps_the_writes_that_a_forced_cluster_lacks() {
    let mut fleet = bootstrapped().await;
    fleet.stop(1).await;
    fleet.put(0, "lost", LOST).await;
    fleet.servers[2].kill();
    fleet.stop(0).await;
    std::fs::remove_dir_all(fleet.servers[0].data().join("raft")).unwrap();

    fleet.servers[1].give(&["--force-new-cluster"]);
    fleet.start(&[1]).await;
    fleet.return_after_removal(&[0, 1]).await;
    fleet.check_lost_writes_are_in_replaced().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_member_without_its_wal_or_identity_keeps_lost_writes() {
    for entry in ["raft", "identity"].into_iter().take(kit::size(1, 2, 2)) {
        let mut fleet = bootstrapped().await;
        fleet.lose_writes(1).await;
        std::fs::rename(fleet.servers[0].data().join(entry), fleet.servers[0].scratch().join(entry)).unwrap();

        fleet.servers[0].give(&["--rejoin"]);
        fleet.start(&[0]).await;
        fleet.check_lost_writes_are_in_replaced().await;

        let salvaged = fleet.servers[0].scratch().join("salvaged");
        sternpost("verify --salvage")
            .arg(&salvaged)
            .arg(&fleet.kept_in("replaced")[0])
            .run()
            .check(1, "not everything came along");
        assert!(!files_with(&salvaged, LOST.as_bytes()).is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_a_replaced_member_expire_only_in_a_healthy_cluster() {
    let mut fleet = bootstrapped().await;
    fleet.stop(0).await;
    fleet.stop(2).await;
    let expired = fleet.servers[0].data().join("replaced/1");
    std::fs::create_dir_all(&expired).unwrap();

    fleet.start(&[0]).await;
    fleet.put(0, "b", "2").await;
    fleet.servers[0].await_line("stay until the cluster is healthy").await;
    assert!(expired.exists());

    fleet.start(&[2]).await;
    fleet.servers[0].await_line("deleted the files of a replaced member").await;
    assert!(!expired.exists());
}

#[tokio::test]
async fn a_single_node_reports_the_folders_from_its_time_as_a_member() {
    let mut server = Server::start(&[]).await;
    server.kill();
    let folder = server.data().join("diverged/term-3-entry-9");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("base.redb"), "old values").unwrap();

    server.start_again().await;
    assert!(server.await_line("acknowledged writes that the cluster lacks").await.contains("term-3-entry-9"));
    Metrics::reach(&server.url(), DIVERGED_FOLDERS, 1.0).await;
    let complaint = server.run("forget a").unwrap_err();
    assert!(complaint.contains("diverged"), "{complaint}");

    std::fs::remove_dir_all(folder).unwrap();
    Metrics::reach(&server.url(), DIVERGED_FOLDERS, 0.0).await;
}
