//! Little free space: a store lets no changes wait for the backup's interval, and a restore downloads nothing in vain.

use std::time::{Duration, Instant};

use super::destination::{Destination, check_has, files, noise, put, upload};
use crate::volume::fixture::Volume;

#[tokio::test]
async fn changes_are_uploaded_early_if_they_take_a_share_of_the_free_space() {
    let destination = Destination::directory();
    let server = destination.start(&["--quota-backend-bytes=4194304"]).await;
    upload(&server, "");
    let objects = || files(&destination.scratch.path().join("bucket"));
    let bytes = || objects().iter().filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>();

    put(&server, "large", noise(&mut kit::Rng::new(1), 700_000)).await;

    let deadline = Instant::now() + Duration::from_secs(60);
    while bytes() < 700_000 {
        assert!(Instant::now() < deadline, "the change still waits: {}", server.log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_restore_refuses_a_volume_that_is_too_small_before_it_downloads() {
    if !rustix::process::geteuid().is_root() {
        return kit::skip("only root mounts a volume");
    }
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    put(&server, "large", noise(&mut kit::Rng::new(1), 1_400_000)).await;
    upload(&server, "--full");

    let elsewhere = ["--temp-dir", destination.scratch.path().to_str().unwrap()];
    for (size, flags) in [("size=1m", &elsewhere[..]), ("size=1m", &[]), ("size=2m", &["--temp-dir", "VOLUME"])] {
        let volume = Volume::tmpfs(size);
        let data = volume.data();
        let flags =
            flags.iter().map(|flag| if *flag == "VOLUME" { data.parent().unwrap().to_str().unwrap() } else { flag });
        let flags: Vec<_> = flags.chain(["--data-dir", data.to_str().unwrap()]).collect();

        let refusal = destination.run("restore", &flags).unwrap_err();
        check_has(&refusal, "enlarge the volume");
        assert!(!refusal.contains("downloading") && !data.exists(), "{refusal}");
    }
}
