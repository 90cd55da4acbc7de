//! Members of the last release are replaced one by one while clients work. The script `upgrade` runs these tests.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use etcd_client::{Client, ConnectOptions, GetOptions, PutOptions, WatchOptions};
use kit::support::page::ask_with;
use kit::support::program::program;
use kit::support::recording::Recording;
use kit::support::server::Server;
use kit::{seed, size, skip};

use super::fleet::{Fleet, eventually};
use super::top::await_table;

/// Small buffers, so that each release flushes what the other has logged.
const FLAGS: &[&str] = &["--recent-changes=200", "--recent-bytes=32768"];
const PASSWORD: &str = "secret";

#[derive(Clone, Copy, Debug)]
enum Release {
    Older,
    This,
}

#[derive(Clone, Copy, Debug)]
enum UpgradeStep {
    /// The member stops in order, and starts as this release.
    Restart(usize, Release),
    /// The same after a crash, so that it replays the log of the other release.
    KillAndStart(usize, Release),
    /// The member loses its database file, and gets the state of the leader.
    Fetch(usize),
    Lead(usize),
}

/// Each release leads the other as a minority and as a majority, and sends it a snapshot. One member goes back.
const STEPS: [UpgradeStep; 13] = {
    use Release::*;
    use UpgradeStep::*;
    [
        Lead(1),
        Restart(0, This),
        Fetch(0),
        Lead(0),
        Fetch(2),
        KillAndStart(1, This),
        Lead(2),
        Lead(1),
        KillAndStart(1, Older),
        Lead(1),
        Restart(1, This),
        Lead(2),
        Restart(2, This),
    ]
};

struct Upgrade {
    fleet: Fleet,
    older: PathBuf,
    begun: Instant,
}

impl Upgrade {
    /// Three members of the older release; `None` if there is no such program.
    async fn begin() -> Option<Upgrade> {
        let Some(older) = std::env::var_os("STERNPOST_TEST_OLDER_BINARY").map(PathBuf::from) else {
            skip("needs an older server: run tests/process/members/upgrade");
            return None;
        };
        let mut fleet = Fleet::default();
        for nth in 0..3 {
            fleet.prepare("http", FLAGS).await;
            fleet.servers[nth].program.clone_from(&older);
        }
        fleet.start_initial_members().await;

        Some(Upgrade { fleet, older, begun: Instant::now() })
    }

    async fn take(&mut self, step: UpgradeStep, login: Option<&ConnectOptions>) {
        println!("after {:.1?}: {step:?}", self.begun.elapsed());
        match step {
            UpgradeStep::Restart(nth, release) => {
                self.fleet.stop(nth).await;
                self.start_as(nth, release).await;
            }
            UpgradeStep::KillAndStart(nth, release) => {
                self.fleet.servers[nth].kill();
                self.start_as(nth, release).await;
            }
            UpgradeStep::Fetch(nth) => {
                self.fleet.servers[nth].kill();
                std::fs::remove_file(self.fleet.servers[nth].data().join("base.redb")).unwrap();
                self.fleet.start(&[nth]).await;
            }
            UpgradeStep::Lead(nth) => self.move_leader(nth, login).await,
        }
    }

    async fn start_as(&mut self, nth: usize, release: Release) {
        self.fleet.servers[nth].program = match release {
            Release::Older => self.older.clone(),
            Release::This => program(),
        };
        self.fleet.start(&[nth]).await;
    }

    async fn move_leader(&self, to: usize, login: Option<&ConnectOptions>) {
        let connect = |nth: usize| Client::connect([self.fleet.servers[nth].url()], login.cloned());
        let mut turns = (0..3).cycle();
        let status = eventually(async || connect(to).await?.status().await).await;
        let id = status.header().unwrap().member_id();
        // Only the leader agrees.
        eventually(async || connect(turns.next().unwrap()).await?.move_leader(id).await).await;
    }

    /// No member has ended by itself.
    fn check_running(&mut self) {
        assert_eq!(self.fleet.servers.iter_mut().find_map(Server::exited), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_one_history_through_a_rolling_upgrade() {
    let Some(mut upgrade) = Upgrade::begin().await else { return };
    let recording = Recording::begin(&upgrade.fleet.servers, seed());
    let answers = size(300, 1000, 10_000);
    recording.answer_more(answers).await;
    for step in STEPS {
        upgrade.take(step, None).await;
        recording.answer_more(answers).await;
        upgrade.check_running();
    }
    let report = recording.check().await;
    assert!(report.revisions > 1000 && report.watch_events > 1000, "{report:?}");
    upgrade.fleet.check_equal(&[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_replaced_beside_an_older_one() {
    let Some(mut upgrade) = Upgrade::begin().await else { return };
    upgrade.fleet.put(0, "a", "1").await;
    for nth in [0, 1] {
        upgrade.fleet.servers[nth].give(&["--rejoin"]);
        upgrade.take(UpgradeStep::Restart(nth, Release::This), None).await;
    }
    upgrade.fleet.servers[2].give(&["--rejoin"]);
    upgrade.take(UpgradeStep::Restart(2, Release::Older), None).await;
    upgrade.take(UpgradeStep::Lead(2), None).await;
    upgrade.fleet.wipe(0);
    upgrade.fleet.start(&[0]).await;
    upgrade.fleet.await_voters(&[0, 1, 2]).await;
    // The older member counts the vote of the new one.
    upgrade.take(UpgradeStep::Lead(2), None).await;
    upgrade.fleet.stop(1).await;
    upgrade.fleet.put(2, "b", "2").await;
    upgrade.fleet.check_equal(&[0, 2]).await;
}

/// Logs in at one member, and expects the token to be good at all.
async fn check_token(servers: &[Server], issuer: usize) {
    let post = async |server: &Server, path: &str, headers: &str, body: &str| {
        let head = format!("POST /v3/{path} HTTP/1.0\r\nhost: a{headers}");
        let (code, answer) = ask_with(&server.url(), &head, body).await;
        if code == 200 { Ok(answer) } else { Err(answer) }
    };
    let login = format!(r#"{{"name":"root","password":"{PASSWORD}"}}"#);
    let answer = eventually(async || post(&servers[issuer], "auth/authenticate", "", &login).await).await;
    let token = format!("\r\nauthorization: {}", answer.rsplit('"').nth(1).unwrap());
    for server in servers {
        eventually(async || post(server, "kv/range", &token, r#"{"key":"YQ=="}"#).await).await;
        let refusal = post(server, "kv/range", "", r#"{"key":"YQ=="}"#).await.unwrap_err();
        assert!(refusal.contains("user name is empty"), "{refusal}");
    }
}

/// The clients of the history checker do not log in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_with_a_lease_loses_nothing_in_a_rolling_upgrade() {
    let Some(mut upgrade) = Upgrade::begin().await else { return };
    let mut first = upgrade.fleet.client(0).await;
    first.user_add("root", PASSWORD, None).await.unwrap();
    first.user_grant_role("root", "root").await.unwrap();
    let lease = first.lease_grant(600, None).await.unwrap().id();
    first.auth_enable().await.unwrap();
    let login = ConnectOptions::new().with_user("root", PASSWORD);
    let urls: Vec<_> = upgrade.fleet.servers.iter().map(Server::url).collect();
    let connect = |nth: usize| Client::connect([&urls[nth]], Some(login.clone()));

    let mut written = BTreeSet::new();
    for (number, step) in STEPS.into_iter().enumerate() {
        upgrade.take(step, Some(&login)).await;
        for nth in 0..3 {
            check_token(&upgrade.fleet.servers, nth).await;
            let key = format!("step {number} at member {nth}");
            let leased = PutOptions::new().with_lease(lease);
            eventually(async || connect(nth).await?.put(key.as_str(), "", Some(leased.clone())).await).await;
            written.insert(key.into_bytes());
            // The client takes a renewal of a lease that is gone for an error.
            eventually(async || connect(nth).await?.lease_keep_alive(lease).await.map(drop)).await;
        }
        upgrade.check_running();
    }

    for nth in 0..3 {
        let mut client = eventually(async || connect(nth).await).await;
        let found = eventually(async || client.get("step", Some(GetOptions::new().with_prefix())).await).await;
        let leased = found.kvs().iter().filter(|kv| kv.lease() == lease);
        assert_eq!(leased.map(|kv| kv.key().to_vec()).collect::<BTreeSet<_>>(), written);
        let from_the_start = WatchOptions::new().with_prefix().with_start_revision(1);
        let mut watch = client.watch("step", Some(from_the_start)).await.unwrap();
        let mut seen = BTreeSet::new();
        while seen != written {
            let message = tokio::time::timeout(Duration::from_secs(60), watch.message()).await.unwrap();
            seen.extend(message.unwrap().unwrap().events().iter().map(|event| event.kv().unwrap().key().to_vec()));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_counts_the_members_of_an_older_release() {
    let Some(mut upgrade) = Upgrade::begin().await else { return };
    upgrade.take(UpgradeStep::Restart(0, Release::This), None).await;
    for asked in [0, 1] {
        await_table(&upgrade.fleet, asked, &[0, 1], &["/read/at-m0/", "/read/at-m1/"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_history_lasts_through_a_rolling_upgrade_and_plaintext_does_not() {
    use super::compactions::{self, compact_as_apiserver, edit, stores_password, value_at};

    let Some(mut upgrade) = Upgrade::begin().await else { return };
    let mut configs = Vec::new();
    let mut secrets = Vec::new();
    let mut upgraded = BTreeSet::new();
    for (number, step) in STEPS.into_iter().enumerate() {
        upgrade.take(step, None).await;
        match step {
            UpgradeStep::Restart(nth, Release::This) | UpgradeStep::KillAndStart(nth, Release::This) => {
                upgraded.insert(nth)
            }
            UpgradeStep::KillAndStart(nth, Release::Older) => upgraded.remove(&nth),
            _ => false,
        };

        // The older release does not know the second shape of a Secret's key.
        upgrade.fleet.put(number % 3, "ready", "1").await;
        let mut client = upgrade.fleet.client(number % 3).await;
        configs.push(edit(&mut client, "/registry/configmaps/shop/a", "ConfigMap", "old").await);
        for key in ["/registry/secrets/shop/a", "/registry/core/secrets/root/shop/a"] {
            secrets.push((key, edit(&mut client, key, "Secret", compactions::PASSWORD).await));
        }
        compact_as_apiserver(&mut client).await;

        // An upgraded member's compaction tells the older members what must go.
        if upgraded.contains(&(number % 3)) {
            for (nth, server) in upgrade.fleet.servers.iter().enumerate() {
                upgrade.fleet.get(nth, "ready").await;
                let mut latest = secrets.iter().rev().take(2);
                assert!(latest.all(|(key, at)| value_at(server, key, *at).is_none()), "{step:?} at m{nth}");
            }
        }
        for nth in upgraded.iter().copied() {
            let server = &upgrade.fleet.servers[nth];
            upgrade.fleet.get(nth, "ready").await;
            assert!(secrets.iter().all(|(key, at)| value_at(server, key, *at).is_none()), "{step:?} at m{nth}");
            assert!(configs.iter().all(|at| value_at(server, "/registry/configmaps/shop/a", *at).is_some()));
            assert!(!stores_password(server), "{step:?} at m{nth}");
        }
    }

    upgrade.fleet.stop(0).await;
    let refusing = &mut upgrade.fleet.servers[0];
    refusing.program.clone_from(&upgrade.older);
    refusing.spawn();
    assert!(!refusing.wait().await.success());
    assert!(["log version 2", "version-rule"].iter().any(|name| refusing.log().contains(name)), "{}", refusing.log());
}
