//! The stored backup of each format, and what an object shows to the bucket.

use std::fs;

use etcd_client::{Client, ConnectOptions};

use super::destination::{Destination, check_has, files, put, sample, upload};

/// `samples/make` has the commands that wrote it.
#[tokio::test]
async fn the_stored_backup_of_format_1_is_restored_unchanged() {
    let destination = Destination { url: format!("file://{}", sample("format1")), ..Destination::directory() };
    check_has(&destination.run("check", &["--max-age=0"]).unwrap(), "compared 1 full snapshots");
    let (mut server, output) = destination.restore(&[]).unwrap();
    check_has(&output, "keys=3 leases=1");
    server.start_again().await;
    let login = Some(ConnectOptions::new().with_user("reader", "password"));
    let mut client = Client::connect([server.url()], login).await.unwrap();
    let found = client.get("/app/leased", None).await.unwrap();
    assert_eq!(found.kvs()[0].value(), b"after the second full");
    assert_eq!(client.lease_time_to_live(found.kvs()[0].lease(), None).await.unwrap().granted_ttl(), 86_400);
    assert!(client.get("/app/deleted", None).await.unwrap().kvs().is_empty());
    assert!(client.get("/other", None).await.is_err());
}

/// `samples/add-claims` has the commands that wrote it. Without its claims, the empty store would be a rival.
#[test]
fn the_stored_claims_name_the_same_owner() {
    let destination = Destination { url: format!("file://{}", sample("format1-claims")), ..Destination::directory() };
    assert_eq!(destination.timeline_count(), 2);
    check_has(&destination.restore(&[]).unwrap().1, "keys=3 leases=1");
}

#[tokio::test]
async fn no_object_shows_a_key_or_a_value_and_a_later_format_is_refused() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    put(&server, "/a-known-key", "a-known-value").await;
    upload(&server, "--full");
    for file in files(destination.scratch.path()) {
        let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
        let is_claim = text.is_empty() && file.parent().unwrap().ends_with("claims");
        assert!(is_claim || file.ends_with("line.json") || text.starts_with("age-encryption.org/v1\n"), "{file:?}");
        assert!(!text.contains("a-known") && !text.contains("secret"), "{file:?}");
    }
    fs::create_dir_all(destination.scratch.path().join("bucket/v2/line")).unwrap();
    check_has(&destination.restore(&[]).err().unwrap(), "format 2");
}
