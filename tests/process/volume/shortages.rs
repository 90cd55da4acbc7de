//! A volume that is full at the start, has no inodes, or has lost its ballast.

use kit::support::page::{Metrics, ask};

use super::*;

/// Waits until the output of `status` has this part, or lacks it.
async fn await_status(server: &Server, part: &str, is_there: bool) {
    let begun = Instant::now();
    loop {
        let status = String::from_utf8(server.client_command("status").output().unwrap().stdout).unwrap();
        if status.contains(part) == is_there {
            return;
        }
        assert!(begun.elapsed() < TIMEOUT, "{status}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_volume_starts_and_deleting_gets_it_out_on_each_file_system() {
    let Some(_) = cycles() else { return };
    for kind in ["ext4", "xfs", "btrfs"] {
        println!("{kind}");
        let volume = Volume::formatted(kind);
        let mut server = volume.server(&[]).await;
        others_take_the_rest(&volume, &server).await;
        assert!(fill(&server).await >= PUTS_MIN);
        server.kill();

        volume.fill();
        server.start_again().await;
        let channel = server.channel();
        delete(&channel, false).await;
        compact(&channel, revision(&channel).await).await;
        writes_come_back(&mut server, &channel).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_inodes_everything_names_the_wal_and_the_server_recovers_unasked() {
    let Some(_) = cycles() else { return };
    let volume = Volume::tmpfs("size=1g,nr_inodes=64");
    let server = volume.server(&[]).await;
    let others = volume.data().with_file_name("small");
    std::fs::create_dir(&others).unwrap();
    assert!((0..100).any(|number| std::fs::write(others.join(number.to_string()), "").is_err()));
    fill(&server).await;

    let cause = ".seg: No space left on device (os error 28); free space or inodes";
    for page in ["/readyz", "/health"] {
        let (code, text) = ask(&server.url(), "GET", page).await;
        assert!(code == 503 && text.contains(cause), "{text}");
    }
    assert_eq!(ask(&server.url(), "GET", "/livez").await.0, 200);
    assert!(server.run(&format!("put a {}", "x".repeat(100_000))).unwrap_err().contains(cause));
    await_status(&server, cause, true).await;
    server.await_line(cause).await;
    Metrics::reach(&server.url(), "sternpost_member_stalled", 1.0).await;

    std::fs::remove_dir_all(others).unwrap();
    server.await_line("the WAL can be written again").await;
    assert_eq!(ask(&server.url(), "GET", "/readyz").await.0, 200);
    server.run("put a b").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_ballast_returns_and_status_warns_until_then() {
    let Some(_) = cycles() else { return };
    // A start overwrites a few blocks, and Btrfs needs free space even for that.
    let is_btrfs = std::env::var(super::fixture::KIND).is_ok_and(|kind| kind == "btrfs");
    lose_the_ballast(Volume::new(), if is_btrfs { 4 << 20 } else { 0 }).await;
}

/// etcd does not start on a full Btrfs either.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_its_ballast_a_start_on_a_full_btrfs_names_the_cause_and_loses_nothing() {
    let Some(_) = cycles() else { return };
    let volume = Volume::formatted("btrfs");
    let mut server = volume.server(&[]).await;
    server.run("put a b").unwrap();
    server.kill();
    std::fs::remove_file(volume.data().join("ballast")).unwrap();
    volume.fill();

    // Btrfs may still find a few blocks.
    server.spawn();
    match server.answers_or_ends().await {
        Some(_) => assert!(server.log().contains("No space left on device"), "{}", server.log()),
        None => server.kill(),
    }

    volume.remove_filler();
    server.start_again().await;
    assert_eq!(server.run("get a").as_deref(), Ok("a\nb\n"));
    server.run("put a c").unwrap();
}

async fn lose_the_ballast(volume: Volume, free_bytes: usize) {
    let mut server = volume.server(&[]).await;
    let ballast = volume.data().join("ballast");
    others_take_the_rest(&volume, &server).await;
    server.kill();
    std::fs::remove_file(&ballast).unwrap();
    let kept_free = volume.data().join("kept-free");
    std::fs::write(&kept_free, vec![1; free_bytes]).unwrap();
    volume.fill();
    std::fs::remove_file(kept_free).unwrap();

    server.start_again().await;
    await_status(&server, "the ballast is missing", true).await;
    volume.remove_filler();
    await_status(&server, "the ballast is missing", false).await;

    std::fs::remove_file(&ballast).unwrap();
    server.await_line("the ballast was deleted").await;
    others_take_the_rest(&volume, &server).await;
    assert!(disk_bytes(&server, "ballast") > 16 * MIB);
}
