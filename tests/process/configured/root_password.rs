//! `ETCD_ROOT_PASSWORD`: every store is closed before its first client.

use etcd_client::{Client, ConnectOptions, UserAddOptions};
use kit::support::program::{Run, sternpost};
use kit::support::server::free_port;

use super::Running;

const FLAGS: &[&str] = &["--data-dir=d", "--listen-client-urls=http://127.0.0.1:0", "--bcrypt-cost=4"];
const PASSWORD: &[(&str, &str)] = &[("ETCD_ROOT_PASSWORD", "hush")];

async fn stranger(server: &mut Running) -> Client {
    Client::connect([server.url().await], None).await.unwrap()
}

async fn root(server: &mut Running) -> Client {
    Client::connect([server.url().await], Some(ConnectOptions::new().with_user("root", "hush"))).await.unwrap()
}

async fn check_closed(server: &mut Running) {
    let refusal = stranger(server).await.get("a", None).await.unwrap_err().to_string();
    assert!(refusal.contains("user name is empty"), "{refusal}");
    assert_eq!(root(server).await.user_get("root").await.unwrap().roles(), ["root"]);
    assert!(!server.log().contains("hush"), "{}", server.log());
}

#[tokio::test]
async fn a_start_completes_the_changes_that_a_killed_start_left() {
    for done in 0..=3 {
        let directory = tempfile::tempdir().unwrap();
        let mut earlier = Running::start(directory.path(), FLAGS, &[]);
        let mut client = stranger(&mut earlier).await;
        if done >= 1 {
            client.user_add("root", "hush", None).await.unwrap();
        }
        if done >= 2 {
            client.role_add("root").await.unwrap();
        }
        if done >= 3 {
            client.user_grant_role("root", "root").await.unwrap();
        }
        drop(earlier);
        check_closed(&mut Running::start(directory.path(), FLAGS, PASSWORD)).await;
    }
}

#[tokio::test]
async fn a_used_store_is_closed_and_keeps_its_keys_and_users() {
    let directory = tempfile::tempdir().unwrap();
    let mut earlier = Running::start(directory.path(), FLAGS, &[]);
    let mut client = stranger(&mut earlier).await;
    client.put("a", "1", None).await.unwrap();
    client.user_add("ann", "other", None).await.unwrap();
    drop(earlier);

    let mut server = Running::start(directory.path(), FLAGS, PASSWORD);
    check_closed(&mut server).await;
    let mut client = root(&mut server).await;
    assert_eq!(client.get("a", None).await.unwrap().count(), 1);
    assert_eq!(client.user_list().await.unwrap().users(), ["ann", "root"]);
}

#[tokio::test]
async fn a_root_that_was_added_to_the_open_store_gets_the_password() {
    for (password, options) in [("chosen", None), ("", Some(UserAddOptions::new().with_no_pwd()))] {
        let directory = tempfile::tempdir().unwrap();
        let mut earlier = Running::start(directory.path(), FLAGS, &[]);
        stranger(&mut earlier).await.user_add("root", password, options).await.unwrap();
        drop(earlier);
        check_closed(&mut Running::start(directory.path(), FLAGS, PASSWORD)).await;
    }
}

#[tokio::test]
async fn a_start_turns_authentication_on_again() {
    let directory = tempfile::tempdir().unwrap();
    let mut earlier = Running::start(directory.path(), FLAGS, PASSWORD);
    root(&mut earlier).await.auth_disable().await.unwrap();
    drop(earlier);
    check_closed(&mut Running::start(directory.path(), FLAGS, PASSWORD)).await;
}

/// Those of the passwords with which `root` can log in.
async fn valid_among(server: &mut Running, passwords: &[&'static str]) -> Vec<&'static str> {
    let mut valid = Vec::new();
    for password in passwords {
        let login = ConnectOptions::new().with_user("root", *password);
        if Client::connect([server.url().await], Some(login)).await.is_ok() {
            valid.push(*password);
        }
    }
    valid
}

#[tokio::test]
async fn a_changed_variable_replaces_the_password_and_an_unchanged_one_leaves_it() {
    let all = ["leaked", "hush", "typed", "third"];
    // Releases up to 0.9.0 do not write the file.
    for has_file in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let start = |password| {
            if !has_file {
                drop(std::fs::remove_file(directory.path().join("d/root-password")));
            }
            Running::start(directory.path(), FLAGS, &[("ETCD_ROOT_PASSWORD", password)])
        };
        assert_eq!(valid_among(&mut start("leaked"), &all).await, ["leaked"]);

        let mut server = start("hush");
        assert_eq!(valid_among(&mut server, &all).await, ["hush"]);
        root(&mut server).await.user_change_password("root", "typed").await.unwrap();
        drop(server);
        assert_eq!(valid_among(&mut start("hush"), &all).await, ["typed"]);

        let mut server = Running::start(directory.path(), FLAGS, &[("ETCD_ROOT_PASSWORD", "third")]);
        assert_eq!(valid_among(&mut server, &all).await, ["third"]);
        assert!(server.log().contains("has replaced the password") && !server.log().contains("third"));
    }
}

#[test]
fn a_misspelt_variable_stops_the_start() {
    for name in ["ETCD_ROOT_PASWORD", "ECTD_ROOT_PASSWORD", "STERNPOST_ROOT_PASSWORD"] {
        let directory = tempfile::tempdir().unwrap();
        let said = Running::start(directory.path(), FLAGS, &[(name, "hush")]).refusal();
        assert!(said.contains(&format!("{name} is not safe to ignore")) && !said.contains("hush"), "{said}");
    }
}

/// Three members, each with a directory that outlives its process.
struct Members {
    peers: [String; 3],
    directories: [tempfile::TempDir; 3],
}

impl Members {
    fn new() -> Members {
        Members {
            peers: [(); 3].map(|()| format!("http://127.0.0.1:{}", free_port())),
            directories: [(); 3].map(|()| tempfile::tempdir().unwrap()),
        }
    }

    fn start(&self, nth: usize, variables: &[(&str, &str)]) -> Running {
        let Members { peers, directories } = self;
        let cluster = format!("--initial-cluster=m0={},m1={},m2={}", peers[0], peers[1], peers[2]);
        let name = format!("--name=m{nth}");
        let listen = format!("--listen-peer-urls={}", peers[nth]);
        let advertise = format!("--initial-advertise-peer-urls={}", peers[nth]);
        Running::start(directories[nth].path(), &[FLAGS, &[&name, &listen, &advertise, &cluster]].concat(), variables)
    }
}

#[tokio::test]
async fn three_members_that_start_together_make_one_root() {
    let members = Members::new();
    for member in &mut [0, 1, 2].map(|nth| members.start(nth, PASSWORD)) {
        check_closed(member).await;
    }
}

#[tokio::test]
async fn one_member_that_restarts_with_the_password_closes_a_used_cluster() {
    let members = Members::new();
    let [mut first, mut second, mut third] = [0, 1, 2].map(|nth| members.start(nth, &[]));
    second.url().await;
    third.url().await;
    stranger(&mut first).await.put("a", "1", None).await.unwrap();
    first.stop();

    for member in &mut [members.start(0, PASSWORD), second, third] {
        check_closed(member).await;
    }
}

#[tokio::test]
async fn a_member_that_still_has_the_old_variable_does_not_bring_its_password_back() {
    let members = Members::new();
    let leaked = &[("ETCD_ROOT_PASSWORD", "leaked")];
    let mut running = Vec::from([0, 1, 2].map(|nth| members.start(nth, leaked)));
    for member in &mut running {
        member.url().await;
    }

    for (nth, variables) in [(0, PASSWORD), (1, leaked), (1, PASSWORD)] {
        running.remove(nth).stop();
        running.insert(nth, members.start(nth, variables));
        assert_eq!(valid_among(&mut running[nth], &["leaked", "hush"]).await, ["hush"]);
    }
}

/// The hash of the last variable lies in the data directory, and no snapshot has it.
#[tokio::test]
#[ignore = "restored data keeps the password that it was saved with"]
async fn known_fault_a_variable_that_has_changed_since_a_snapshot_replaces_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = Running::start(directory.path(), FLAGS, &[("ETCD_ROOT_PASSWORD", "leaked")]);
    let run = |line: &str| sternpost(line).current_dir(directory.path()).run().printed();
    run(&format!("snapshot save saved.db --user root:leaked --endpoints {}", server.url().await));
    drop(server);

    std::fs::remove_dir_all(directory.path().join("d")).unwrap();
    run("snapshot restore saved.db --data-dir d");
    let mut server = Running::start(directory.path(), FLAGS, PASSWORD);
    assert_eq!(valid_among(&mut server, &["leaked", "hush"]).await, ["hush"]);
}
