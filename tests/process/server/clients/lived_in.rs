//! A store as an undo meets it: migrated, older than its history, compacted now and then, and shared with strangers.

use etcd_client::{Client, CompactionOptions, Permission};
use kit::support::program::{Ended, Run, sternpost};
use kit::support::server::Server;

use super::users::log_in;

const PASSWORD: &str = "hunter2";

pub(super) struct LivedInStore {
    pub(super) server: Server,
    /// It has the role root.
    pub(super) client: Client,
    /// A Secret that changes, and that concerns no undo.
    stranger: String,
}

impl LivedInStore {
    /// Moves the keys of a young store through etcd's format, without their history. The user `ann` gets one prefix.
    pub(super) async fn after(young: (Server, Client), own_prefix: &str, flags: &[&str]) -> LivedInStore {
        let (mut young, mut client) = young;
        let last = client.put("/migrated", "", None).await.unwrap().header().unwrap().revision();
        client.compact(last, Some(CompactionOptions::new().with_physical())).await.unwrap();
        let snapshot = young.scratch().join("etcd.db");
        young.client_command("snapshot save").arg(&snapshot).run().printed();
        young.kill();

        let mut server = Server::prepare(&[&["--bcrypt-cost=4"], flags].concat());
        sternpost("snapshot restore --no-bump --data-dir").arg(server.data()).arg(&snapshot).run().printed();
        server.start_again().await;

        let mut client = Client::connect([server.url()], None).await.unwrap();
        for name in ["root", "ann"] {
            client.user_add(name, PASSWORD, None).await.unwrap();
            client.role_add(name).await.unwrap();
            client.user_grant_role(name, name).await.unwrap();
        }
        client.role_grant_permission("ann", Permission::read_write(own_prefix).with_prefix()).await.unwrap();
        client.auth_enable().await.unwrap();

        let client = log_in(&server, "root", PASSWORD).await.unwrap();
        let mut store = LivedInStore { server, client, stranger: format!("{own_prefix}secrets/vault/token") };
        store.live_on().await;
        store
    }

    /// The stranger's Secret is made, changed and deleted, and an apiserver compacts. Returns the last revision.
    pub(super) async fn live_on(&mut self) -> i64 {
        for password in ["b2xk", "bmV3"] {
            let metadata = r#""metadata":{"name":"token","namespace":"vault","uid":"token"}"#;
            let secret =
                format!(r#"{{"apiVersion":"v1","kind":"Secret",{metadata},"data":{{"password":"{password}"}}}}"#);
            self.client.put(self.stranger.as_str(), secret, None).await.unwrap();
        }
        let last = self.client.delete(self.stranger.as_str(), None).await.unwrap().header().unwrap().revision();

        let announced = self.client.put("compact_rev_key", last.to_string(), None).await.unwrap();
        self.client.compact(last, Some(CompactionOptions::new().with_physical())).await.unwrap();
        announced.header().unwrap().revision()
    }

    /// Runs a command as `ann` or as `root`.
    pub(super) fn run_as(&self, user: &str, line: &str) -> Ended {
        let login = format!("{user}:{PASSWORD}");
        sternpost(line).env("ETCDCTL_USER", login).env("ETCDCTL_ENDPOINTS", self.server.url()).run()
    }
}
