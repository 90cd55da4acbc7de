//! A store with little free space does not let changes wait for the backup's interval.

use std::time::{Duration, Instant};

use super::destination::{Destination, files, noise, put, upload};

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
