//! `sternpost::embed::Server`: one keyspace for the program and for its clients.

use std::net::TcpStream;
use std::path::Path;

use etcd_client::Client;
use kit::support::page::ask;
use sternpost::embed::{Server, ServerBuilder, StartError};
use sternpost::environment::Environment;
use sternpost::{Error, Keyspace, Put};
use storage::MemberDirectory;

fn on_a_free_port(dir: &Path) -> ServerBuilder {
    Server::builder(dir).listen("http://127.0.0.1:0")
}

#[tokio::test]
async fn the_program_and_its_clients_share_one_order_of_changes() {
    let dir = tempfile::tempdir().unwrap();
    let server = on_a_free_port(dir.path()).start().await.unwrap();
    let mut client = Client::connect([server.endpoint()], None).await.unwrap();
    let mut watch = client.watch("a", None).await.unwrap();
    assert!(watch.message().await.unwrap().unwrap().created());

    let inside = server.keyspace().put(Put::new("a", "inside").unwrap()).await.unwrap();
    let seen = watch.message().await.unwrap().unwrap();
    assert_eq!(seen.events()[0].kv().unwrap().mod_revision(), inside.revision.0);

    client.put("a", "outside", None).await.unwrap();
    assert_eq!(server.keyspace().get("a").unwrap().unwrap().value, "outside");
    assert_eq!(client.member_list().await.unwrap().members()[0].client_urls(), [server.endpoint()]);
    let refusal = client.member_add(["http://127.0.0.1:1"], None).await.unwrap_err();
    assert!(refusal.to_string().contains("--replicated=false"), "{refusal}");
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_shutdown_and_a_drop_free_port_and_directory_and_keep_the_data() {
    for is_dropped in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        // Other tests take their ports on 127.0.0.1.
        let server = Server::builder(&dir).listen("http://127.0.0.2:0").start().await.unwrap();
        let address = server.endpoint().replace("http://", "");
        let keyspace = server.keyspace().clone();
        keyspace.put(Put::new("a", "1").unwrap()).await.unwrap();

        if is_dropped {
            drop(server)
        } else {
            server.shutdown().await.unwrap()
        }

        assert!(TcpStream::connect(address).is_err());
        assert_eq!(keyspace.put(Put::new("a", "2").unwrap()).await, Err(Error::Stopped));
        assert_eq!(Keyspace::builder(dir.path()).open().unwrap().get("a").unwrap().unwrap().value, "1");
    }
}

#[tokio::test]
async fn a_refused_start_has_the_kind_of_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let [used, unused] = ["used", "unused"].map(|name| dir.path().join(name));
    let first = on_a_free_port(&used).start().await.unwrap();

    assert!(matches!(on_a_free_port(&used).start().await, Err(StartError::Locked(_))));
    assert!(matches!(Server::builder(&unused).listen(first.endpoint()).start().await, Err(StartError::Listen(_))));
    let cluster = "--initial-cluster=default=http://127.0.0.1:1,other=http://127.0.0.1:2";
    for flag in ["--unknown", "--name x", "--data-dir=elsewhere", "--replicated", "--help", "--rejoin", cluster] {
        let error = on_a_free_port(&unused).flag(flag).start().await.unwrap_err();
        assert!(matches!(&error, StartError::Settings(why) if why.lines().count() == 1), "{flag}: {error:?}");
    }
    assert!(!unused.exists());
}

#[tokio::test]
async fn the_directory_of_a_member_is_not_converted() {
    let peer_url = format!("http://127.0.0.1:{}", kit::support::server::free_port());
    let [listen, advertise] = ["listen", "initial-advertise"].map(|flag| format!("--{flag}-peer-urls={peer_url}"));
    let mut member = kit::support::server::Server::start(&["--replicated", &listen, &advertise]).await;
    member.kill();

    let error = on_a_free_port(&member.data()).start().await.unwrap_err();
    assert!(error.to_string().contains("member of a cluster"), "{error}");
    assert!(MemberDirectory::exists(&member.data(), &Environment::system()).unwrap());
}

#[tokio::test]
async fn a_corrupt_page_fails_the_probes_and_the_writes_also_after_a_restart() {
    const PAGE_BYTES: usize = 4096;
    let dir = tempfile::tempdir().unwrap();
    let keyspace = Keyspace::builder(&dir).open().unwrap();
    for number in 0..1000 {
        drop(keyspace.put(Put::new(format!("k/{number:03}"), format!("value {number:03}").repeat(20)).unwrap()));
    }
    keyspace.close().unwrap();

    // The first byte of a page is its type.
    let path = dir.path().join("base.redb");
    let mut file = std::fs::read(&path).unwrap();
    let has_the_value = |page: &&mut [u8]| page.windows(9).any(|bytes| bytes == b"value 500");
    file.chunks_mut(PAGE_BYTES).filter(has_the_value).for_each(|page| page[0] = 9);
    std::fs::write(&path, file).unwrap();

    let builder = || on_a_free_port(dir.path()).flag("--scrub-interval=0");
    for is_known in [false, true] {
        let server = builder().start().await.unwrap();
        let health = async || ask(server.endpoint(), "GET", "/health").await.0;
        assert_eq!(health().await, if is_known { 503 } else { 200 });

        let mut client = Client::connect([server.endpoint()], None).await.unwrap();
        assert!(client.get("k/500", None).await.is_err());
        assert_eq!(health().await, 503);

        let cause = server.keyspace().failed().await;
        assert!(cause.to_string().contains("base.redb is damaged: the page at offset"), "{cause}");
        assert!(client.put("k/001", "new", None).await.unwrap_err().to_string().contains("corrupt cluster"));
        assert_eq!(client.get("k/001", None).await.unwrap().kvs()[0].value(), "value 001".repeat(20).as_bytes());
        assert_eq!(server.shutdown().await, Err(cause));
    }
}

#[tokio::test]
async fn a_locked_directory_is_named_and_a_cancelled_start_does_not_lock_it() {
    let dir = tempfile::tempdir().unwrap();
    for millis in [0, 1, 5, 20] {
        let patience = std::time::Duration::from_millis(millis);
        drop(tokio::time::timeout(patience, on_a_free_port(dir.path()).start()).await);
    }
    let server = on_a_free_port(dir.path()).start().await.unwrap();

    let refusal = on_a_free_port(dir.path()).start().await.unwrap_err();
    assert!(
        matches!(refusal, sternpost::embed::StartError::Locked(_))
            && refusal.to_string().contains(dir.path().to_str().unwrap()),
        "{refusal}"
    );
    let refusal = on_a_free_port(&dir.path().join("identity")).start().await.unwrap_err();
    assert!(matches!(refusal, sternpost::embed::StartError::DataDir(_)), "{refusal}");
    server.shutdown().await.unwrap();
}

/// The workspace leaves h2's debug assertions on, as the profile of an embedding program does.
#[tokio::test]
async fn a_client_that_leaves_during_an_early_reply_stops_no_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = on_a_free_port(dir.path()).start().await.unwrap();
    let address = server.endpoint().replace("http://", "");
    let socket = tokio::net::TcpStream::connect(&address).await.unwrap();
    let (mut sender, connection) =
        h2::client::Builder::new().initial_window_size(1).handshake::<_, &[u8]>(socket).await.unwrap();
    let connection = tokio::spawn(connection);
    let get_version = || http::Request::get(format!("{}/version", server.endpoint())).body(()).unwrap();

    // The requests stay open. A client that reads on gets the whole reply.
    let (reply, _open) = sender.send_request(get_version(), false).unwrap();
    let mut body = reply.await.unwrap().into_body();
    let mut text = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.unwrap();
        body.flow_control().release_capacity(chunk.len()).unwrap();
        text.extend(chunk);
    }
    assert!(serde_json::from_slice::<serde_json::Value>(&text).unwrap()["etcdserver"].is_string());

    let (reply, _open) = sender.send_request(get_version(), false).unwrap();
    let mut body = reply.await.unwrap().into_body();
    assert_eq!(body.data().await.unwrap().unwrap(), "{");
    let tunnel = http::Request::connect(&address).body(()).unwrap();
    let (reply, _open) = sender.send_request(tunnel, false).unwrap();
    let mut refusal = reply.await.unwrap().into_body();
    assert_eq!(refusal.data().await.unwrap().unwrap().len(), 1);
    connection.abort();
    assert!(connection.await.unwrap_err().is_cancelled());

    let mut client = Client::connect([server.endpoint()], None).await.unwrap();
    client.put("colour", "blue", None).await.unwrap();
    drop(client);
    server.shutdown().await.unwrap();
}
