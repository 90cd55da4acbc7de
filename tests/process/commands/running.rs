//! `sternpost status`, `compact`, `defrag`, `alarm`, `lease` and `member`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use etcd_client::{AlarmAction, AlarmType, Client, CompactionOptions};
use kit::Rng;
use kit::support::program::Run;
use kit::support::server::Server;
use serde_json::Value;

use super::{advised, check, connected, guarded, run_at_terminal};

const VALUE_BYTES: u64 = 200_000;

/// Bytes that do not compress.
fn noise(rng: &mut Rng) -> Vec<u8> {
    (0..VALUE_BYTES).map(|_| u8::try_from(rng.below(256)).unwrap()).collect()
}

async fn put_noise(client: &mut Client, prefix: &str, count: usize) {
    let mut rng = Rng::new(kit::seed());
    for index in 0..count {
        client.put(format!("{prefix}{index}"), noise(&mut rng), None).await.unwrap();
    }
}

/// Live data, old revisions and kept history, each as a number of values.
fn space_by_kind(server: &Server) -> [u64; 3] {
    let status: Value = serde_json::from_str(&server.run("status -o json").unwrap()).unwrap();
    let values = |kind| (status["space"][kind].as_u64().unwrap() + VALUE_BYTES / 2) / VALUE_BYTES;
    ["live_bytes", "old_revision_bytes", "history_bytes"].map(values)
}

fn granted(server: &Server, ttl: &str) -> String {
    server.run(&format!("lease grant {ttl}")).unwrap().split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test]
async fn delete_compact_and_defrag_say_where_the_space_is() {
    let (server, mut client) = connected(&["--history-retention=24h"]).await;
    put_noise(&mut client, "junk/", 5).await;
    put_noise(&mut client, "kept/", 2).await;
    assert_eq!(space_by_kind(&server), [7, 0, 0]);
    check(&server, "del junk/ --prefix", "5\n");
    assert_eq!(space_by_kind(&server), [2, 5, 0]);
    assert!(server.client_command("defrag").run().stderr.contains("run `sternpost compact"));

    for (line, printed) in [("compact", "compacted revision 9\n"), ("defrag", "Finished defragmenting etcd member[")] {
        let ended = server.client_command(line).run();
        ended.check(0, printed);
        assert!(
            ended.stderr.contains("--history-retention=24h") && ended.stderr.contains("forget --prefix"),
            "{ended:?}"
        );
        assert_eq!(space_by_kind(&server), [2, 0, 5]);
    }
    check(&server, "compaction", "compacted revision 9\n");
    server.client_command("compact 9").run().check_refusal("has been compacted");
    server.client_command("compact 99").run().check_refusal(&advised(&server, "status"));

    server.run("forget --prefix junk/").unwrap();
    assert_eq!(space_by_kind(&server), [2, 0, 0]);
    assert_eq!(server.client_command("defrag --cluster").run().stderr, "");
}

#[tokio::test]
async fn by_default_a_compaction_leaves_no_history_and_speaks_of_none() {
    let (server, mut client) = connected(&[]).await;
    put_noise(&mut client, "junk/", 5).await;
    check(&server, "del junk/ --prefix", "5\n");
    put_noise(&mut client, "kept/", 2).await;

    for line in ["compact --physical", "defrag"] {
        assert_eq!(server.client_command(line).run().stderr, "", "{line}");
        assert_eq!(space_by_kind(&server), [2, 0, 0]);
    }
}

#[tokio::test]
async fn a_compaction_says_that_it_has_dropped_the_history_of_an_apiserver() {
    let (server, mut client) = connected(&[]).await;
    for index in 0..5 {
        let encrypted = [b"k8s:enc:".as_slice(), noise(&mut Rng::new(index)).as_ref()].concat();
        client.put(format!("junk/{index}"), encrypted, None).await.unwrap();
    }
    check(&server, "del junk/ --prefix", "5\n");
    client.put("compact_rev_key", "8", None).await.unwrap();
    client.compact(8, Some(CompactionOptions::new().with_physical())).await.unwrap();
    assert_eq!(space_by_kind(&server), [0, 0, 5]);

    client.put("later", "", None).await.unwrap();
    let ended = server.client_command("compact").run();
    ended.check(0, "compacted revision 9\n");
    assert!(ended.stderr.contains("dropped the kept history"), "{ended:?}");
}

#[tokio::test]
async fn at_a_terminal_a_compaction_asks_only_if_it_would_drop_history() {
    let (server, mut client) = connected(&[]).await;
    let compact =
        |flags: &str, answer| run_at_terminal(&mut server.client_command(&format!("compact {flags}")), answer);
    for value in ["1", "2"] {
        client.put("a", value, None).await.unwrap();
        compact("", "n").check(0, "compacted revision");
    }

    client.put("compact_rev_key", "0", None).await.unwrap();
    for (flags, answer) in [("", "y"), ("--yes", "n")] {
        let revision = client.put("a", "3", None).await.unwrap().header().unwrap().revision();
        let declined = compact("", "n");
        assert!(declined.status.code() == Some(1) && declined.stderr.contains("nothing was compacted"), "{declined:?}");
        server.run(&format!("get a --rev {}", revision - 1)).unwrap();
        compact(flags, answer).check(0, "compacted revision");
    }
}

#[tokio::test]
async fn no_compaction_is_advised_where_an_apiserver_or_the_server_compacts() {
    for (flags, key) in [(&[][..], "compact_rev_key"), (&["--auto-compaction-retention=1h"], "other")] {
        let (server, mut client) = connected(flags).await;
        client.put(key, "0", None).await.unwrap();
        for _ in 0..3 {
            put_noise(&mut client, "busy/", 1).await;
        }

        assert_eq!(space_by_kind(&server), [1, 2, 0]);
        for line in ["status", "defrag"] {
            let said = server.client_command(line).run().text();
            assert!(!said.contains("sternpost compact"), "{said}");
        }
    }
}

#[tokio::test]
async fn a_store_that_compresses_well_is_advised_to_compact_too() {
    let (server, mut client) = connected(&[]).await;
    let mut rng = Rng::new(kit::seed());
    for (prefix, count) in [("junk/", 20), ("kept/", 20)] {
        for index in 0..count {
            client
                .put(format!("{prefix}{index}"), [rng.bytes(20_000), vec![b' '; 80_000]].concat(), None)
                .await
                .unwrap();
        }
    }
    assert_eq!(server.client_command("defrag").run().stderr, "");

    check(&server, "del junk/ --prefix", "20\n");
    let status = server.run("status").unwrap();
    assert!(status.contains("Old revisions stay until `sternpost compact"), "{status}");
    assert!(server.client_command("defrag").run().stderr.contains("run `sternpost compact"));
}

#[tokio::test]
async fn the_messages_lead_out_of_a_full_store() {
    let (server, mut client) = connected(&["--quota-backend-bytes=4MiB"]).await;
    let mut rng = Rng::new(kit::seed());
    let mut puts = 0;
    while client.put("busy", noise(&mut rng), None).await.is_ok() {
        puts += 1;
        assert!(puts < 100, "the quota has no effect");
    }

    server.client_command("put a 1").run().check_refusal(&advised(&server, "compact"));
    let status = server.client_command("status").run();
    status.check(1, "is unhealthy: alarm NOSPACE");
    assert!(status.stdout.contains("Old revisions stay until `sternpost compact"), "{status:?}");
    assert!(!status.stdout.contains("`sternpost compact`"), "{status:?}");

    server.client_command("compact").run().check(0, "compacted revision");
    while !server.run("alarm list").unwrap().is_empty() {
        puts += 1;
        assert!(puts < 1000, "the alarm stays");
    }
    check(&server, "put a 1", "OK\n");
}

#[tokio::test]
async fn an_alarm_is_listed_and_cleared() {
    let (server, mut client) = connected(&[]).await;
    let status = server.run("status").unwrap();
    assert!(status.contains("is healthy") && status.lines().count() <= 24, "{status}");

    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    check(&server, "alarm list", "alarm:NOSPACE\n");
    let status = server.client_command("status").run();
    status.check(1, "alarm NOSPACE");
    assert!(status.stdout.contains(&advised(&server, "alarm disarm")), "{status:?}");
    check(&server, "alarm disarm", "alarm:NOSPACE\n");
    check(&server, "alarm list", "");
}

#[tokio::test]
async fn a_lease_is_granted_inspected_and_revoked() {
    let server = Server::start(&[]).await;
    let id = granted(&server, "2h");
    check(&server, &format!("put a 1 --lease {id}"), "OK\n");
    check(&server, "lease list", &format!("found 1 leases\n{id}\n"));
    server.client_command(&format!("lease timetolive {id} --keys")).run().check(0, "s), attached keys([a])\n");
    check(&server, &format!("lease keep-alive --once {id}"), &format!("lease {id} keepalived with TTL(7200)\n"));

    check(&server, &format!("lease revoke {id}"), &format!("lease {id} revoked\n"));
    check(&server, "get a -w simple", "");
    check(&server, &format!("lease keep-alive {id}"), &format!("lease {id} expired or revoked.\n"));
    server
        .client_command(&format!("lease keep-alive --once {id}"))
        .run()
        .check_refusal(&advised(&server, "lease list"));
}

#[tokio::test]
async fn a_lease_is_renewed_across_a_crash() {
    let mut server = Server::start(&[]).await;
    let id = granted(&server, "18");
    let mut command = server.client_command(&format!("lease keep-alive {id}"));
    let mut renewing = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(renewing.stdout.take().unwrap()).lines();
    let renewal = format!("lease {id} keepalived with TTL(18)");
    assert_eq!(lines.next().unwrap().unwrap(), renewal);

    server.kill();
    server.start_again().await;
    let after_crash = lines.next();
    renewing.kill().unwrap();
    renewing.wait().unwrap();
    assert_eq!(after_crash.unwrap().unwrap(), renewal);
}

#[tokio::test]
async fn keep_alive_ends_when_a_ttl_has_passed_without_a_renewal() {
    let mut server = Server::start(&[]).await;
    let id = granted(&server, "6");
    let mut command = server.client_command(&format!("lease keep-alive {id}"));
    let mut renewing = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(renewing.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("keepalived"));

    server.kill();
    let ended = renewing.wait_with_output().unwrap();
    assert!(ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains("within the TTL"), "{ended:?}");
    assert_eq!(lines.map(Result::unwrap).last().unwrap(), format!("lease {id} expired or revoked."));
}

#[tokio::test]
async fn a_watch_ends_at_once_if_its_password_has_changed() {
    let server = guarded().await;
    server.run("put seen 1 --user root:secret").unwrap();
    let mut command = server.client_command("watch seen --rev 1 --user root:secret");
    let mut watching = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watching.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();

    let login = etcd_client::ConnectOptions::new().with_user("root", "secret");
    Client::connect([server.url()], Some(login)).await.unwrap().user_change_password("root", "new").await.unwrap();
    let said = String::from_utf8(watching.wait_with_output().unwrap().stderr).unwrap();
    assert!(said.contains("authentication failed") && !said.contains("gave up"), "{said}");
}

#[tokio::test]
async fn maintenance_needs_root_and_status_only_a_user() {
    let server = guarded().await;
    server.client_command("status").run().check_refusal("give --user");
    server.client_command("status --user ann:secret").run().check(0, "is healthy");
    for line in ["compact", "defrag", "member remove 1"] {
        server.client_command(&format!("{line} --user ann:secret")).run().check_refusal("the role root");
    }
    server.client_command("compact --user root:secret").run().check(0, "compacted revision");
    server.client_command("member list --user ann:secret").run().check(0, ", started, default, ");
}
