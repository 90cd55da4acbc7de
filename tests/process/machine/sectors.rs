//! A disk that reads and writes no less than 4096 bytes, as some are made, and as encrypted volumes have it.

use kit::support::server::Server;

use super::probe::Probes;
use super::verify;
use super::volume::Volume;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_on_a_disk_with_sectors_of_4096_bytes_takes_writes_and_keeps_them() {
    let what = "disk with sectors of 4096 bytes";
    let Some(volume) = super::volume(|| Volume::create_with_sectors(4096)) else { return };
    // Small segments, so that their files are used again.
    let arguments = ["--recent-changes", "200", "--segment-bytes", "65536"];
    let mut server = Server::prepare(&arguments).on(volume.path().join("data"));
    server.start_again().await;
    // One client alone writes the smallest frames.
    let probes = Probes::start(&server, 1).await;
    probes.acknowledged(500).await;
    server.kill();
    let outcome = probes.finish().await;
    assert!(!server.log().contains("ERROR"), "{}", server.log());
    verify(&server, &what);
    server.start_again().await;
    outcome.is_there(&server).await;
    println!("machine: {what}: {} puts acknowledged and there", outcome.acknowledged.iter().sum::<u64>());
}
