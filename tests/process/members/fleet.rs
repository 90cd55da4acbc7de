//! The members of one cluster.

use std::fmt::Debug;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::{Client, MemberAddOptions};
use kit::support::page::ask;
use kit::support::server::{Server, free_port};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::relay::{Wiring, relay};

/// Prints the logs of all members if the test fails.
#[derive(Default)]
pub(super) struct Fleet {
    pub(super) servers: Vec<Server>,
    pub(super) wiring: watch::Sender<Wiring>,
}

/// The address of a member, if the script `namespaces` has made a network namespace for each.
fn own_host(nth: usize) -> Option<String> {
    std::env::var_os("STERNPOST_TEST_NAMESPACES").map(|_| format!("192.0.2.1{nth}"))
}

/// Tries until it works. A busy machine may cause an election at any time.
pub(super) async fn eventually<T, E: Debug>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Expects a refusal with this text.
#[track_caller]
pub(super) fn check_refusal<T: Debug>(outcome: Result<T, etcd_client::Error>, text: &str) {
    assert!(outcome.as_ref().is_err_and(|error| error.to_string().contains(text)), "{outcome:?} lacks {text:?}");
}

impl Fleet {
    /// Bootstraps a cluster of three.
    pub(super) async fn bootstrap(scheme: &str, arguments: &[&str]) -> Fleet {
        let mut fleet = Fleet::default();
        for _ in 0..3 {
            fleet.prepare(scheme, arguments).await;
        }
        fleet.start_initial_members().await;
        fleet
    }

    /// Starts three prepared servers as a new cluster.
    pub(super) async fn start_initial_members(&mut self) {
        let all = self.initial_cluster();
        self.servers.iter_mut().for_each(|server| server.give(&[&all]));
        self.start(&[0, 1, 2]).await;
    }

    /// Starts members together, and waits until they answer.
    pub(super) async fn start(&mut self, members: &[usize]) {
        members.iter().for_each(|nth| self.servers[*nth].spawn());
        for nth in members {
            assert_eq!(self.servers[*nth].answers_or_ends().await, None, "member {nth}");
        }
    }

    /// Expects a start to fail with this text.
    pub(super) async fn check_no_start(&mut self, nth: usize, text: &str) {
        let server = &mut self.servers[nth];
        server.spawn();
        assert_eq!(server.wait().await.code(), Some(1));
        assert!(server.log().contains(text), "{text}");
    }

    /// Stops a member in order.
    pub(super) async fn stop(&mut self, nth: usize) {
        self.servers[nth].terminate();
        assert!(self.servers[nth].wait().await.success());
    }

    /// Another server, not started. Returns its peer URL.
    pub(super) async fn prepare(&mut self, scheme: &str, arguments: &[&str]) -> String {
        let (nth, port, listener) = (self.servers.len(), free_port(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (mut server, mut url) =
            (Server::prepare(arguments), format!("{scheme}://{}", listener.local_addr().unwrap()));
        if let Some(host) = own_host(nth) {
            (url, server.host) = (format!("{scheme}://{host}:{port}"), host);
            server.limit(Some(format!(r#"exec ip netns exec m{nth} "$0" "$@""#)));
        } else {
            tokio::spawn(relay(listener, nth, port, self.wiring.subscribe()));
        }
        if let Some(older) = std::env::var_os("STERNPOST_TEST_OLDER_BINARY").filter(|_| nth % 2 == 1) {
            server.program = older.into();
        }
        self.wiring.send_modify(|wiring| wiring.urls.push(url.clone()));
        server.give(&["--name", &format!("m{nth}"), "--initial-advertise-peer-urls", &url, "--bcrypt-cost=4"]);
        server.give(&["--listen-peer-urls", &format!("{scheme}://{}:{port}", server.host), "--ballast-bytes=4194304"]);
        self.servers.push(server);
        url
    }

    pub(super) fn initial_cluster(&self) -> String {
        let pairs: Vec<_> =
            self.wiring.borrow().urls.iter().zip(0..).map(|(url, nth)| format!("m{nth}={url}")).collect();
        format!("--initial-cluster={}", pairs.join(","))
    }

    /// Adds a learner through a member, starts it, and promotes it.
    pub(super) async fn grow(&mut self, through: usize) {
        let (nth, mut client) = (self.servers.len(), self.client(through).await);
        let (url, all) = (self.prepare("http", &["--initial-cluster-state=existing"]).await, self.initial_cluster());
        self.servers[nth].give(&[&all]);
        self.check_no_start(nth, "add it with `sternpost member add`").await;
        let learner = Some(MemberAddOptions::new().with_is_learner());
        let id =
            eventually(async || client.member_add([url.as_str()], learner.clone()).await).await.member().unwrap().id();
        // A single node that becomes a member ends its connections.
        let mut client = self.client(through).await;
        check_refusal(client.member_promote(id).await, "in sync with leader");
        self.start(&[nth]).await;
        assert!(self.client(nth).await.status().await.unwrap().is_learner());
        eventually(async || client.member_promote(id).await).await;
    }

    /// Removes a running member through another, and waits for its end.
    pub(super) async fn remove_member(&mut self, nth: usize, through: usize) {
        let (id, mut client) = (self.id(nth).await, self.client(through).await);
        eventually(async || client.member_remove(id).await).await;
        assert!(self.servers[nth].wait().await.success());
    }

    pub(super) async fn client(&self, nth: usize) -> Client {
        Client::connect([self.servers[nth].url()], None).await.unwrap()
    }

    pub(super) async fn id(&self, nth: usize) -> u64 {
        self.client(nth).await.status().await.unwrap().header().unwrap().member_id()
    }

    /// Waits until one of these members leads.
    pub(super) async fn leader_among(&self, members: &[usize]) -> usize {
        let mut turns = members.iter().cycle();
        eventually(async || {
            let nth = *turns.next().unwrap();
            let status = self.client(nth).await.status().await.ok();
            status
                .filter(|status| status.leader() == status.header().unwrap().member_id())
                .map(|_| nth)
                .ok_or("no leader")
        })
        .await
    }

    /// The leader of three members, then the followers.
    pub(super) async fn roles(&self) -> [usize; 3] {
        let leader = self.leader_among(&[0, 1, 2]).await;
        [0, 1, 2].map(|step| (leader + step) % 3)
    }

    /// Replaces the cuts of the network.
    pub(super) fn cut(&self, cuts: &[(usize, usize)]) {
        let healed = self.wiring.borrow().cuts.clone();
        for (verb, (from, to)) in
            healed.iter().map(|cut| ("delete", cut)).chain(cuts.iter().map(|cut| ("replace", cut)))
        {
            let Some(host) = own_host(*to) else { break };
            // Packets go to a hardware address that nobody has.
            let line = format!("-n m{from} neighbour {verb} {host} lladdr 02:00:00:00:00:99 dev wire");
            assert!(Command::new("ip").args(line.split(' ')).status().unwrap().success(), "{line}");
        }
        self.wiring.send_modify(|wiring| wiring.cuts = cuts.iter().copied().collect());
    }

    pub(super) async fn put(&self, nth: usize, key: &str, value: &str) {
        eventually(async || self.client(nth).await.put(key, value, None).await).await;
    }

    pub(super) async fn get(&self, nth: usize, key: &str) -> Option<String> {
        let found = eventually(async || self.client(nth).await.get(key, None).await).await;
        found.kvs().first().map(|kv| kv.value_str().unwrap().to_owned())
    }

    /// Waits until a line of `/readyz` has these words; `ok` alone means that the member is ready.
    pub(super) async fn await_readiness(&self, nth: usize, words: &str) {
        eventually(async || {
            let (code, page) = ask(&self.servers[nth].url(), "GET", "/readyz").await;
            if page.contains(words) && (code == 200) == (words == "ok") { Ok(()) } else { Err(page) }
        })
        .await;
    }

    /// Expects these members to have the same revisions.
    pub(super) async fn check_equal(&self, members: &[usize]) {
        let (mut revision, mut hashes) = (0, Vec::new());
        for nth in members {
            let mut client = self.client(*nth).await;
            let now = eventually(async || client.get("a", None).await).await.header().unwrap().revision();
            revision = if revision == 0 { now } else { revision };
            hashes.push(client.hash_kv(revision).await.unwrap().hash());
        }
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.servers.iter().zip(0..).for_each(|(server, nth)| println!("member {nth}:\n{}", server.log()));
        }
    }
}
