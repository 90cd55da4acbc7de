//! A directory that is moved and comes back, and what the commands say of a corrupt store.

use kit::support::server::Server;

#[tokio::test]
async fn a_directory_that_is_moved_back_takes_writes_again() {
    let mut server = Server::start(&[]).await;
    server.run("put a kept").unwrap();
    let away = server.scratch().join("away");
    std::fs::rename(server.data(), &away).unwrap();
    server.await_line("move it back").await;
    assert!(server.run("put b 1").unwrap_err().contains("move it back"));

    std::fs::rename(away, server.data()).unwrap();
    server.await_line("the data directory is back").await;
    server.await_nth_line("listening", 1).await;
    assert_eq!(server.answers_or_ends().await, None);
    server.run("put b 2").unwrap();
    assert!(server.run("get a").unwrap().contains("kept"));
    assert!(!server.log().contains("restore"), "{}", server.log());
}

#[tokio::test]
async fn on_a_corrupt_store_every_command_names_the_file_and_the_next_step() {
    let mut server = Server::start(&[]).await;
    server.run("put a-rare-key a-rare-value").unwrap();
    server.terminate();
    server.wait().await;

    let file = server.data().join("base.redb");
    let mut bytes = std::fs::read(&file).unwrap();
    let at = bytes.windows(12).position(|bytes| bytes == b"a-rare-value").unwrap();
    bytes[at..at + 12].fill(0);
    std::fs::write(file, bytes).unwrap();
    server.spawn();
    server.await_line("listening").await;

    let save = format!("snapshot save {}", server.scratch().join("rescue.db").display());
    for line in ["get a-rare-key", "put b 1", "health", "status", "defrag", "compact", &save] {
        let output = server.client_command(line).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(said.contains("base.redb") && said.contains("--salvage"), "{line}: {said}");
    }
}
