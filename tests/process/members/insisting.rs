//! A command whose result may lack acknowledged writes does not exit with 0, unless a flag insists.

use std::fs;
use std::path::Path;

use etcd_client::Client;
use kit::support::program::{Ended, Run, sternpost};
use kit::support::server::Server;

use super::fleet::Fleet;

fn on_directory(line: &str, file: &Path, dir: &Path) -> Ended {
    sternpost(line).arg(file).arg("--data-dir").arg(dir).run()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_back_refuses_a_snapshot_that_lacks_writes_of_the_directory() {
    let mut server = Server::start(&[]).await;
    let [older, without_role, foreign] = ["older", "without-role", "foreign"].map(|name| server.scratch().join(name));
    server.client_command("snapshot save").arg(&older).run().printed();
    server.run("put a 1").unwrap();
    server.client_command("snapshot save").arg(&without_role).run().printed();
    Client::connect([server.url()], None).await.unwrap().role_add("late").await.unwrap();
    server.kill();

    let other = Server::start(&[]).await;
    other.run("put b 1").unwrap();
    other.client_command("snapshot save").arg(&foreign).run().printed();

    for (file, lack) in [(&older, "has revision 1"), (&without_role, "users or roles"), (&foreign, "cluster")] {
        let refused = on_directory("hand-back --snapshot", file, &server.data());
        refused.check(1, lack);
        refused.check(1, "--accept-lost-writes");
    }
    server.start_again().await;
    assert_eq!(server.run("show a -o raw").unwrap(), "1");
    server.kill();

    on_directory("hand-back --accept-lost-writes --snapshot", &older, &server.data()).check(0, " keys=0 ");
}

#[tokio::test]
async fn a_database_file_without_its_wal_is_refused() {
    let mut server = Server::start(&[]).await;
    server.run("put a 1").unwrap();
    server.kill();
    sternpost("hand-back --data-dir").arg(server.data()).run().printed();
    let lone = server.scratch().join("db");
    fs::copy(server.data().join("member/snap/db"), &lone).unwrap();

    for (line, name) in [("import etcd", "imported"), ("snapshot restore --skip-hash-check", "restored")] {
        let dir = server.scratch().join(name);
        on_directory(line, &lone, &dir).check(1, "--accept-lost-writes");
        assert!(!dir.exists());
        on_directory(&format!("{line} --accept-lost-writes"), &lone, &dir).check(0, " keys=1 ");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_quorum_gives_only_a_serializable_snapshot() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    let [leader, first, second] = fleet.roles().await;
    fleet.put(leader, "a", "1").await;
    fleet.servers[first].kill();
    fleet.servers[second].kill();

    // The leader has not noticed the loss yet.
    let server = &fleet.servers[leader];
    let file = server.scratch().join("snapshot");
    let save = |line: &str| tokio::task::block_in_place(|| server.client_command(line).arg(&file).run());
    save("snapshot save").check(1, "--consistency=s");
    assert!(!file.exists());
    save("snapshot save --consistency=s").check(0, " keys=1 ");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_without_the_record_of_the_wals_end_is_written_and_fails() {
    let mut fleet = Fleet::bootstrap("http", &[]).await;
    fleet.put(0, "a", "1").await;
    fleet.stop(0).await;
    let server = &fleet.servers[0];
    fs::remove_file(server.data().join("raft.end")).unwrap();

    let file = server.scratch().join("export");
    on_directory("export etcd", &file, &server.data()).check(1, "may lack the last writes");
    sternpost("snapshot status").arg(&file).run().check(0, " keys=1 ");
}
