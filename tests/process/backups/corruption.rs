//! Objects that are missing, cut or changed.

use std::fs;

use etcd_client::{Client, ConnectOptions, PutOptions};

use super::destination::{Contents, Destination, check_has, client, put, sample, upload};

#[tokio::test]
async fn corruption_is_named_and_never_bridged() {
    let mut destination = Destination::directory();
    let server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "--full");
    put(&server, "b", "2").await;
    upload(&server, "");
    let before = Contents::of(&server).await;
    for key in ["c", "d"] {
        put(&server, key, "3").await;
        upload(&server, "");
    }
    let all = Contents::of(&server).await;
    drop(server);
    let incremental = &destination.objects("piece")[2];
    let intact = fs::read(incremental).unwrap();
    let mut changed = intact.clone();
    changed[intact.len() - 30] ^= 1;
    let other = fs::read(&destination.objects("piece")[1]).unwrap();
    for bytes in [Some(&intact[..intact.len() / 2]), Some(&changed), Some(&other), None] {
        bytes.map_or_else(|| fs::remove_file(incremental), |bytes| fs::write(incremental, bytes)).unwrap();
        check_has(&destination.restore(&[]).err().unwrap(), "revisions 4 to 4");
        check_has(&destination.run("check", &[]).unwrap_err(), "revisions 4 to 4");
    }
    check_has(&destination.run("list", &[]).unwrap(), "GAP");
    assert_eq!(destination.restored(&["--until-damage"]).await, before);
    fs::write(incremental, intact).unwrap();

    let full_snapshot = destination.objects("full").pop().unwrap();
    fs::write(&full_snapshot, &fs::read(&full_snapshot).unwrap()[..400]).unwrap();
    let (mut restored, output) = destination.restore(&[]).unwrap();
    check_has(&output, "an earlier full stands in");
    restored.start_again().await;
    assert_eq!(Contents::of(&restored).await, all);
    check_has(&destination.run("check", &[]).unwrap_err(), "all keys at revision 2");

    check_has(
        &destination.run("restore", &["--data-dir", restored.data().to_str().unwrap()]).unwrap_err(),
        "is not empty",
    );
    destination.identity = sample("quantum.key");
    check_has(&destination.restore(&[]).err().unwrap(), "no identity");
}

#[tokio::test]
async fn a_corrupt_description_fails_the_check_until_a_full_snapshot_replaces_it() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    put(&server, "a", "1").await;
    upload(&server, "--full");
    let full_snapshot = destination.objects("full").pop().unwrap();
    let description =
        full_snapshot.ancestors().map(|folder| folder.join("line.json")).find(|file| file.exists()).unwrap();

    fs::write(&description, "{").unwrap();
    check_has(&destination.run("check", &[]).unwrap_err(), "line.json of the timeline");
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
    fs::remove_file(&description).unwrap();
    check_has(&destination.run("check", &[]).unwrap_err(), "line.json of the timeline");

    put(&server, "b", "2").await;
    upload(&server, "--full");
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
}

#[tokio::test]
async fn a_restart_writes_again_what_the_bucket_has_lost_or_reports_the_corruption_as_a_hole() {
    let destination = Destination::directory();
    let mut server = destination.start(&[]).await;
    for key in ["a", "b", "c"] {
        put(&server, key, "1").await;
        upload(&server, "");
    }
    server.kill();
    fs::remove_file(&destination.objects("piece")[1]).unwrap();
    server.start_again().await;
    upload(&server, "");
    check_has(&destination.run("check", &[]).unwrap(), "restored and compared 3 keys");

    server.kill();
    destination.objects("piece").iter().skip(1).for_each(|incremental| fs::remove_file(incremental).unwrap());
    let mut without = kit::support::server::Server::prepare(&[]).on(server.data());
    without.start_again().await;
    client(&without).await.compact(4, None).await.unwrap();
    without.kill();
    server.start_again().await;
    upload(&server, "");
    check_has(&server.await_line("the backup has a hole").await, "ERROR");
    check_has(&destination.run("list", &[]).unwrap(), "HOLE");
    check_has(&destination.run("check", &[]).unwrap_err(), "there is a hole");
    let refusal = destination.restore(&["--at", "3"]).err().unwrap();
    ["lies in a hole", "(revision 2) and", "(revision 4)"].iter().for_each(|part| check_has(&refusal, part));
    assert_eq!(destination.restored(&[]).await, Contents::of(&server).await);
}

#[tokio::test]
async fn a_lost_incremental_without_revisions_neither_shortens_a_lease_nor_turns_authentication_off() {
    let destination = Destination::directory();
    let server = destination.start(&[]).await;
    let mut client = client(&server).await;
    client.user_add("root", "password", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    upload(&server, "");
    let lease = client.lease_grant(900, None).await.unwrap().id();
    upload(&server, "");
    let grant = destination.objects("piece").pop().unwrap();
    let revision = client.put("a", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let revision = revision.header().unwrap().revision().to_string();
    upload(&server, "");
    client.auth_enable().await.unwrap();
    upload(&server, "--user root:password");
    let switch = destination.objects("piece").pop().unwrap();
    let login = Some(ConnectOptions::new().with_user("root", "password"));
    Client::connect([server.url()], login).await.unwrap().put("b", "1", None).await.unwrap();
    upload(&server, "--user root:password");
    drop(server);

    fs::remove_file(grant).unwrap();
    let (mut restored, output) = destination.restore(&["--at", &revision]).unwrap();
    check_has(&output, "users or roles changed");
    restored.start_again().await;
    let mut client = Client::connect([restored.url()], None).await.unwrap();
    assert_eq!(client.lease_time_to_live(lease, None).await.unwrap().granted_ttl(), 900);

    fs::remove_file(switch).unwrap();
    check_has(&destination.restore(&[]).err().unwrap(), "users and roles is missing");
    check_has(&destination.run("check", &[]).unwrap_err(), "users and roles is missing");
}
