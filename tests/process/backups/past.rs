//! `history`, `show`, `diff` and `undo` with `--backup`.

use etcd_client::CompactionOptions;

use kit::support::program::Run;

use super::destination::{Contents, Destination, check_has, client, files, put, upload};

#[tokio::test]
async fn the_commands_of_the_history_read_what_only_the_backup_has() {
    let destination = Destination::directory();
    let server = destination.start(&["--history-retention=0"]).await;
    put(&server, "/app/deleted", "first").await;
    put(&server, "/app/deleted", "second").await;
    put(&server, "/other", "stays deleted").await;
    let then = put(&server, "/app/changed", "old").await.to_string();
    let mut client = client(&server).await;
    for key in ["/app/deleted", "/other"] {
        client.delete(key, None).await.unwrap();
    }
    let revision = put(&server, "/app/changed", "new").await;
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    upload(&server, "");
    put(&server, "/app/changed", "not in the backup").await;
    check_has(&server.run(&format!("undo --prefix /app/ --to {then}")).unwrap_err(), "--backup URL");

    let endpoint = server.url();
    let run = |line: &str| {
        let words: Vec<&str> =
            line.split(' ').chain(["--backup", &destination.url, "--endpoints", &endpoint]).collect();
        destination.output(&words).unwrap()
    };
    check_has(&run(&format!("show /app/deleted --at {then}")), "second");
    let history = run("history --prefix /app/");
    ["first", "deleted", "new", "not in the backup"].iter().for_each(|part| check_has(&history, part));
    check_has(&run(&format!("diff --prefix /app/ --from {then}")), "old -> not in the backup");
    check_has(&run(&format!("undo --prefix /app/ --to {then} --changed --yes")), "wrote 2 keys");
    let values: Vec<_> = Contents::of(&server).await.keys.into_iter().map(|(_, value, _)| value).collect();
    assert_eq!(values, [&b"old"[..], b"second"]);
    // The backup does not know that /app/deleted exists again.
    check_has(&run(&format!("undo --deleted --since {then} --yes")), "restore   /other\nwrote 1 key");
    assert!(
        files(destination.scratch.path())
            .iter()
            .all(|file| file.starts_with(destination.scratch.path().join("bucket")))
    );
}

#[tokio::test]
async fn an_undo_of_a_dropped_secret_names_the_backup_and_succeeds_with_it() {
    let destination = Destination::directory();
    let server = destination.start(&["--history-retention=1h"]).await;
    upload(&server, "");
    put(&server, "/registry/secrets/other/stays", "1").await;
    let secret = r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db","namespace":"shop"}}"#;
    let then = put(&server, "/registry/secrets/shop/db", secret).await;
    put(&server, "/between", "1").await;
    let mut client = client(&server).await;
    client.delete("/registry/secrets/shop/db", None).await.unwrap();
    put(&server, "/registry/secrets/other/stays", "2").await;
    let revision = put(&server, "/after", "1").await;
    upload(&server, "");
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await.unwrap();

    for keys in ["-n shop secret/db", "/registry/secrets/shop/db", "-n shop secrets --deleted --since 1"] {
        let said = server.run(&format!("undo {keys} --yes")).unwrap_err();
        ["/registry/secrets/shop/db: value not kept", "--backup URL"].iter().for_each(|part| check_has(&said, part));
    }

    let line = format!("undo --prefix /registry/ --to {then} --yes --no-wait --endpoints {}", server.url());
    let words: Vec<&str> = line.split(' ').chain(["--backup", &destination.url]).collect();
    check_has(&destination.output(&words).unwrap(), "wrote 1 key");
    assert_eq!(client.get("/registry/secrets/shop/db", None).await.unwrap().kvs()[0].value(), secret.as_bytes());
}

#[tokio::test]
async fn an_undo_takes_the_backup_of_another_store_only_if_its_timeline_is_named() {
    let destination = Destination::directory();
    let staging = destination.start(&[]).await;
    let then = put(&staging, "/app/staging", "1").await.to_string();
    upload(&staging, "");
    let other = kit::support::server::Server::start(&["--ballast-bytes=1048576"]).await;
    for value in ["1", "2", "3"] {
        put(&other, "/app/production", value).await;
    }
    let endpoint = other.url();
    let undo = [
        "undo",
        "--prefix",
        "/app/",
        "--to",
        &then,
        "--yes",
        "--changed",
        "--backup",
        &destination.url,
        "--endpoints",
        &endpoint,
    ];
    check_has(&destination.output(&undo).unwrap_err(), "the backup is of another store");
    let timeline = destination.run("list", &[]).unwrap()[9..29].to_owned();
    check_has(
        &destination.output(&[&undo[..], &["--line", &timeline, "--delete-new"]].concat()).unwrap(),
        "is of another store",
    );
}

#[tokio::test]
async fn an_undo_fails_if_deletions_may_lie_between_its_timeline_and_the_servers_history() {
    let destination = Destination::directory();
    let mut server = destination.start(&["--history-retention=0"]).await;
    let then = put(&server, "/a", "1").await.to_string();
    put(&server, "/b", "1").await;
    client(&server).await.delete("/a", None).await.unwrap();
    upload(&server, "");
    server.kill();

    let mut restored = destination.prepare(&[]);
    destination.run("restore", &["--data-dir", restored.data().to_str().unwrap()]).unwrap();
    let timeline = destination.first_timeline();
    destination.hand_to_new_store();
    restored.start_again().await;
    let endpoint = restored.url();
    let undo = ["undo", "--deleted", "--since", &then, "--yes", "--line", &timeline].map(str::to_owned);
    let words = undo.iter().map(String::as_str).chain(["--backup", &destination.url, "--endpoints", &endpoint]);

    check_has(&destination.output(&words.collect::<Vec<_>>()).unwrap_err(), "the undo may be incomplete");
    assert_eq!(Contents::of(&restored).await.keys.len(), 2);
}

#[tokio::test]
async fn no_command_gives_decrypted_data_a_name() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    put(&server, "a", "secret").await;
    upload(&server, "");
    let snapshot = server.scratch().join("saved.db");
    server.run(&format!("snapshot save {}", snapshot.display())).unwrap();

    // Any name that comes and goes changes the time of its directory.
    let temp_dir = tempfile::tempdir_in(destination.scratch.path()).unwrap();
    let changed = || temp_dir.path().metadata().unwrap().modified().unwrap();
    let before = changed();
    drop(tempfile::tempfile_in(temp_dir.path()).unwrap());
    if changed() != before {
        return kit::skip("the file system has no files without a name");
    }

    for (words, printed) in [
        (&["backup", "check", &destination.url][..], "the backup is sound"),
        (&["dump", "a", "--backup", &destination.url], "secret"),
        (&["dump", "a", "--snapshot", snapshot.to_str().unwrap()], "secret"),
    ] {
        destination.command(words).env("TMPDIR", temp_dir.path()).run().check(0, printed);
        assert_eq!(changed(), before, "{words:?}");
    }
}
