//! A replica admits nobody whom its source would refuse, and takes no directory or port of another store.

use etcd_client::{Client, ConnectOptions, Permission};
use kit::pki::TestCa;
use kit::support::page::ask_with;
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};

use super::{await_output, prepare_replica, replica_of, source};

/// Turns authentication on, with `ann` for the keys below `ann/`. Returns a client of `root`.
async fn add_users(server: &Server, client: &mut Client) -> Client {
    for name in ["root", "ann"] {
        client.user_add(name, "secret", None).await.unwrap();
        client.role_add(name).await.unwrap();
        client.user_grant_role(name, name).await.unwrap();
    }
    client.role_grant_permission("ann", Permission::read_write("ann/").with_prefix()).await.unwrap();
    client.auth_enable().await.unwrap();
    Client::connect([server.url()], Some(ConnectOptions::new().with_user("root", "secret"))).await.unwrap()
}

fn give_login(replica: &mut Server) {
    let file = replica.scratch().join("user");
    std::fs::write(&file, "\u{feff}root:secret\r\n").unwrap();
    replica.give(&[&format!("--replica-user-file={}", file.display())]);
}

async fn check_refused(server: &mut Server, part: &str) {
    server.spawn();
    assert_eq!(server.wait().await.code(), Some(1), "{}", server.log());
    assert!(server.log().contains(part), "expected {part:?}: {}", server.log());
}

#[tokio::test]
async fn the_users_of_the_source_apply_and_an_undo_has_only_its_users_rights() {
    let (source, mut client) = source().await;
    let mut root = add_users(&source, &mut client).await;
    let mut replica = prepare_replica(&source);
    check_refused(&mut replica, "give --replica-user-file").await;
    give_login(&mut replica);
    replica.start_again().await;

    for key in ["ann/a", "ann/b", "other"] {
        root.put(key, "old", None).await.unwrap();
        root.delete(key, None).await.unwrap();
    }
    replica.client_command("history other").run().check(1, "user name is empty");
    replica.client_command("history other --user ann:secret").run().check(1, "permission denied");
    replica.client_command("status --compare-hashes --user ann:secret").run().check(1, "permission denied");
    replica.client_command("undo ann/a --yes --user ann:secret").run().check(0, "wrote 1 key");

    let head = "POST /v3/auth/authenticate HTTP/1.0\r\nhost: a";
    let (_, answer) = ask_with(&replica.url(), head, r#"{"name":"ann","password":"secret"}"#).await;
    let token = answer.rsplit('"').nth(1).unwrap();
    replica.client_command(&format!("undo ann/b --yes --auth-jwt-token {token}")).run().check(1, "give --user");

    root.role_grant_permission("ann", Permission::read("ann/").with_prefix()).await.unwrap();
    replica.client_command("undo ann/b --yes --user ann:secret").run().check(1, "permission denied");
    assert_eq!(root.get("ann/b", None).await.unwrap().count(), 0);

    let login = ConnectOptions::new().with_user("ann", "secret");
    let mut ann = Client::connect([replica.url()], Some(login)).await.unwrap();
    ann.get("ann/a", None).await.unwrap();
    root.user_change_password("ann", "other").await.unwrap();
    await_output(&replica, "get ann/a --user ann:other", "old").await;
    assert!(ann.get("ann/a", None).await.is_err(), "a login has outlived its password");
}

#[tokio::test]
async fn a_replica_closes_when_its_source_begins_to_need_logins() {
    let (mut source, mut client) = source().await;
    client.put("secret", "value", None).await.unwrap();
    let mut replica = replica_of(&source).await;
    let mut early = super::connect(&replica).await.watch("secret", None).await.unwrap();
    assert!(early.message().await.unwrap().unwrap().created());
    add_users(&source, &mut client).await;
    assert!(early.message().await.ok().flatten().is_none_or(|end| end.canceled()), "an open watch goes on");
    await_output(&replica, "get secret --consistency=s", "closed until it has etcd's users").await;
    await_output(&replica, "status", "give --replica-user-file").await;

    source.kill();
    replica.terminate();
    replica.wait().await;
    replica.spawn();
    await_output(&replica, "history secret", "closed until it has etcd's users").await;

    source.start_again().await;
    replica.kill();
    give_login(&mut replica);
    replica.spawn();
    await_output(&replica, "get secret --user root:secret", "value").await;
    replica.client_command("get secret").run().check(1, "user name is empty");
}

#[tokio::test]
async fn a_source_that_needs_certificates_is_not_served_without_them() {
    let ca = TestCa::new("authority");
    let mut source = Server::prepare(&[]);
    let dir = source.scratch().display().to_string();
    let [server, client] = [ca.server(), ca.client("replica")];
    for (name, pem) in
        [("ca", &ca.pem), ("s", &server.cert), ("sk", &server.key), ("c", &client.cert), ("ck", &client.key)]
    {
        std::fs::write(source.scratch().join(name), pem).unwrap();
    }
    let serving = format!("--cert-file={dir}/s --key-file={dir}/sk --trusted-ca-file={dir}/ca");
    let [of_source, own] = [free_port(), free_port()].map(|port| format!("https://127.0.0.1:{port}"));
    source.listen_too(of_source.clone());
    source.give(&Vec::from_iter(serving.split(' ')));
    source.start_again().await;

    let replica = format!("--data-dir={dir}/replica --replica-of={of_source} --replica-cacert={dir}/ca");
    let certificate = format!("--replica-cert={dir}/c --replica-key={dir}/ck");
    let plain = format!("http://127.0.0.1:{}", free_port());
    let start = |flags: &str| sternpost(&format!("{replica} {flags}")).run();
    start(&format!("--listen-client-urls={plain}")).check(1, "give --replica-cert and --replica-key");
    for doors in [
        format!("--listen-client-urls={plain}"),
        format!("--listen-client-urls={own} --auto-tls"),
        format!("--listen-client-urls={own},{plain} {serving}"),
        format!("--listen-client-urls={own},unix://{dir}/socket {serving}"),
    ] {
        start(&format!("{certificate} {doors}")).check(1, "would serve all of its keys without one");
    }

    let mut closed = sternpost(&format!("{replica} {certificate} --listen-client-urls={own} {serving}"));
    let mut running = closed.stderr(std::process::Stdio::null()).spawn().unwrap();
    let health = format!("health --endpoints={own} --cacert={dir}/ca --cert={dir}/c --key={dir}/ck");
    let is_served = (0..600).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        sternpost(&health).run().status.success()
    });
    running.kill().unwrap();
    running.wait().unwrap();
    assert!(is_served);

    // The directory remembers it.
    start(&format!("--listen-client-urls={plain}")).check(1, "would serve all of its keys without one");
}

#[tokio::test]
async fn a_replica_and_another_store_do_not_take_each_others_directory_or_port() {
    let (mut source, _) = source().await;
    let mut replica = replica_of(&source).await;
    replica.kill();
    source.kill();

    check_refused(&mut Server::prepare(&[]).on(replica.data()), "it is the directory of a replica").await;
    check_refused(&mut prepare_replica(&source).on(source.data()), "other data than a replica's").await;
    let mut fresh = prepare_replica(&source);
    check_refused(&mut fresh, "the first copy of etcd has failed").await;
    assert!(!fresh.data().exists());
    let interrupted = tempfile::tempdir().unwrap();
    std::fs::write(interrupted.path().join("source.new"), "the beginning of a snapshot").unwrap();
    check_refused(&mut Server::prepare(&[]).on(interrupted.path().to_owned()), "it is the directory of a replica")
        .await;

    let url = source.url();
    let start =
        |flags: &str| sternpost(&format!("--replica-of={url} {flags}")).arg("--data-dir").arg(fresh.data()).run();
    start(&format!("--listen-client-urls={url}")).check_refusal("has the port of etcd");
    for flag in
        ["--auto-compaction-retention=1h", "--ui-write", "--replicated", "--force-new-cluster", "--adopt-etcd-data"]
    {
        start(flag).check_refusal("a replica cannot have");
    }
}
