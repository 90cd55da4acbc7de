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
