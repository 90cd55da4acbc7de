//! In etcd's place, the folder `member` is the data: it is copied, deleted and swapped as etcd's is.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test that panics has failed")]

use std::fs;
use std::path::Path;

use etcd_client::Client;
use kit::support::program::{Run, sternpost, verify};
use kit::support::server::{Server, free_port};

use crate::volume::fixture::Volume;

const IN_ETCDS_PLACE: &str = "--adopt-etcd-data";

async fn client(server: &Server) -> Client {
    Client::connect([server.url()], None).await.unwrap()
}

async fn stopped_with_a_key(flags: &[&str]) -> Server {
    let mut server = Server::start(flags).await;
    client(&server).await.put("colour", "red", None).await.unwrap();
    server.kill();
    server
}

async fn keys_after_a_start(server: &mut Server) -> i64 {
    server.start_again().await;
    let count = client(server).await.get("colour", None).await.unwrap().count();
    server.kill();
    count
}

async fn check_no_start(server: &mut Server, reason: &str) {
    server.spawn();
    assert!(server.answers_or_ends().await.is_some_and(|status| status.code() == Some(1)), "{}", server.log());
    assert!(server.log().contains(reason), "{}", server.log());
}

fn names(dir: &Path) -> Vec<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test]
async fn the_folder_is_all_the_data_of_a_new_or_a_moved_directory() {
    for first_flags in [&[IN_ETCDS_PLACE][..], &[], &["--replicated", "--listen-peer-urls=http://127.0.0.1:0"]] {
        let mut server = stopped_with_a_key(first_flags).await;
        server.give(&[IN_ETCDS_PLACE]);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
        let folder = server.data().join("member");
        assert_eq!(names(&server.data()), ["member"]);
        assert!(folder.join("snap").is_file() && folder.join("wal").is_dir());

        let aside = folder.with_extension("bak");
        fs::rename(&folder, &aside).unwrap();
        assert_eq!(keys_after_a_start(&mut server).await, 0);

        fs::remove_dir_all(&folder).unwrap();
        fs::rename(&aside, &folder).unwrap();
        server.take_back(IN_ETCDS_PLACE);
        assert_eq!(keys_after_a_start(&mut server).await, 1);
    }
}

#[tokio::test]
async fn commands_find_the_folder_and_in_the_image_they_make_one() {
    let mut server = stopped_with_a_key(&[IN_ETCDS_PLACE]).await;
    let data = server.data();
    let file = server.scratch().join("snapshot");
    verify(&data);
    sternpost("export etcd").arg(&file).arg("--data-dir").arg(&data).run().printed();
    sternpost("snapshot restore").arg(&file).arg("--data-dir").arg(&data).run().check(1, "holds a keyspace already");

    let new = server.scratch().join("new");
    for (line, source) in
        [("snapshot restore --data-dir", &file), ("import etcd --data-dir", &file), ("verify --salvage", &data)]
    {
        sternpost(line).arg(&new).arg(source).env("ETCD_ADOPT_ETCD_DATA", "true").run().printed();
        fs::remove_dir_all(data.join("member")).unwrap();
        fs::rename(new.join("member"), data.join("member")).unwrap();
        assert_eq!(keys_after_a_start(&mut server).await, 1, "{line}");
    }
}

#[tokio::test]
async fn a_refused_start_leaves_member_as_it_is() {
    for flags in [&[IN_ETCDS_PLACE][..], &[]] {
        let mut server = Server::prepare(flags);
        let member = server.data().join("member");
        fs::create_dir_all(server.data()).unwrap();

        fs::write(&member, "").unwrap();
        check_no_start(&mut server, "only a part of a data directory").await;
        fs::remove_file(&member).unwrap();

        std::os::unix::fs::symlink("../unmounted", &member).unwrap();
        check_no_start(&mut server, "symbolic link without a target").await;
        fs::remove_file(&member).unwrap();

        fs::create_dir_all(member.join("snap")).unwrap();
        server.give(&["--initial-cluster-state=existing"]);
        check_no_start(&mut server, "it holds no keyspace").await;
        assert_eq!([names(&server.data()), names(&member)], [["member"], ["snap"]]);
    }
}

#[tokio::test]
async fn a_single_node_keeps_its_peer_url_there_and_back() {
    let first = format!("http://127.0.0.1:{}", free_port());
    let moved = first.replace("127.0.0.1", "localhost");
    let advertise = format!("--initial-advertise-peer-urls={first}");
    let listen = format!("--listen-peer-urls={first}");
    let mut server = stopped_with_a_key(&[IN_ETCDS_PLACE, "--name=one", &listen, &advertise]).await;
    let listed_after_a_start = async |server: &mut Server| {
        server.start_again().await;
        client(server).await.member_list().await.unwrap().members()[0].clone()
    };

    server.take_back(&advertise);
    let own = listed_after_a_start(&mut server).await;
    assert_eq!(own.peer_urls(), [first]);
    client(&server).await.member_update(own.id(), [moved.clone()]).await.unwrap();
    server.kill();
    let stored = fs::read_to_string(server.data().join("member/own-member")).unwrap();
    assert_eq!(stored, format!(r#"{{"name":"one","peer_urls":["{moved}"]}}"#));

    sternpost("hand-back --data-dir").arg(server.data()).run().printed();
    assert!(server.data().join("member/snap/db").is_file());
    for flag in [advertise.as_str(), "--replicated"] {
        server.give(&[flag]);
        assert_eq!(listed_after_a_start(&mut server).await.peer_urls(), [moved.as_str()]);
        server.kill();
    }
}

#[tokio::test]
async fn a_hand_back_names_the_space_that_it_lacks() {
    if kit::size(0, 1, 1) == 0 || !Volume::can_be_made() {
        return kit::skip("it needs STERNPOST_TEST_SIZE=long, and root to mount a tmpfs");
    }
    let volume = Volume::new();
    let mut server = volume.server(&[IN_ETCDS_PLACE]).await;
    client(&server).await.put("colour", "red".repeat(400_000), None).await.unwrap();
    server.kill();

    volume.fill();
    sternpost("hand-back --data-dir").arg(server.data()).run().check(1, "it needs 3 MiB");
    assert_eq!(names(&server.data()), ["member"]);

    volume.remove_filler();
    sternpost("hand-back --data-dir").arg(server.data()).run().printed();
}
