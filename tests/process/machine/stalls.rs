//! The server stands still, or its disk does.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use etcd_client::{Client, PutOptions};
use kit::support::server::Server;
use rustix::process::Signal;

use super::volume::Volume;

/// While it lives, every write to the file system hangs.
pub(crate) struct FrozenVolume<'a>(&'a Path);

impl FrozenVolume<'_> {
    pub(crate) fn freeze(volume: &Path) -> FrozenVolume<'_> {
        assert!(Command::new("fsfreeze").arg("--freeze").arg(volume).status().unwrap().success());
        FrozenVolume(volume)
    }
}

impl Drop for FrozenVolume<'_> {
    fn drop(&mut self) {
        drop(Command::new("fsfreeze").arg("--unfreeze").arg(self.0).status());
    }
}

#[tokio::test]
async fn a_hung_disk_fails_probes_and_writes_until_it_returns() {
    let Some(volume) = super::volume_unless_small(Volume::create) else { return };
    let mut server = Server::prepare(&[]).on(volume.path().join("data"));
    server.start_again().await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    client.put("first", "", None).await.unwrap();

    let path = volume.path();
    let frozen = FrozenVolume::freeze(&path);
    for key in ["begun", "queued"] {
        let refusal = client.put(key, "", None).await.unwrap_err();
        assert!(refusal.to_string().contains("request timed out"), "{refusal}");
    }
    assert!(server.await_line("the disk is stalled").await.contains("/data/"));
    assert!(server.run("health").unwrap_err().contains("has not finished"));
    assert_eq!(client.get("first", None).await.unwrap().count(), 1);

    drop(frozen);
    server.await_line("the disk answers again").await;
    client.put("later", "", None).await.unwrap();
    server.run("health").unwrap();
    assert_eq!(client.get("queued", None).await.unwrap().count(), 0);
}

#[tokio::test]
async fn a_lease_outlives_a_pause_of_the_server() {
    let server = Server::start(&[]).await;
    let mut client = Client::connect([server.url()], None).await.unwrap();
    let lease = client.lease_grant(60, None).await.unwrap().id();
    client.put("holder", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();

    let before = client.lease_time_to_live(lease, None).await.unwrap().ttl();
    let begun = std::time::Instant::now();
    server.signal(Signal::STOP);
    tokio::time::sleep(Duration::from_secs(4)).await;
    server.signal(Signal::CONT);
    let after = client.lease_time_to_live(lease, None).await.unwrap().ttl();

    // Half a second of the pause counts, and the TTL is rounded.
    let passed = i64::try_from(begun.elapsed().as_secs()).unwrap();
    assert!(before - after <= passed - 2, "the TTL fell from {before} to {after} in {passed} s");
}
