//! The memory of a plan follows its keys, not their values.

use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::Stdio;

use etcd_client::{Client, GetOptions, Txn, TxnOp};

use super::connected;
use super::history::{controlled_by, object, write, write_all};
use super::last_change::{answer_late, check, text};

/// Values that fill a plan's room, and come first in it.
async fn put_ballast(client: &mut Client, prefix: &str) {
    for nth in 0..20 {
        client.put(format!("{prefix}{nth}"), vec![b'x'; 1 << 20], None).await.unwrap();
    }
}

/// Returns the last revision.
async fn put_many(client: &mut Client, numbers: Range<usize>, value: impl Fn(usize) -> String) -> i64 {
    for some in Vec::from_iter(numbers).chunks(100) {
        let puts = some.iter().map(|nth| TxnOp::put(format!("/app/{nth:05}"), value(*nth), None));
        client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
    }
    write(client, &[]).await
}

async fn contents(client: &mut Client) -> Vec<(Vec<u8>, Vec<u8>)> {
    let found = client.get("/app/0", Some(GetOptions::new().with_prefix())).await.unwrap();
    found.kvs().iter().map(|kv| (kv.key().to_vec(), kv.value().to_vec())).collect()
}

#[tokio::test]
async fn every_kind_of_undo_writes_the_keys_whose_values_its_plan_has_not_kept() {
    let (server, mut client) = connected().await;
    put_ballast(&mut client, "/app/-").await;
    let good = put_many(&mut client, 0..2500, |nth| format!("good {nth}")).await;
    let expected = contents(&mut client).await;

    for by_revisions in [false, true] {
        let first = write(&mut client, &["/app/-"]).await;
        write(&mut client, &["/app/01"]).await;
        put_many(&mut client, 2000..2700, |_| "bad".to_owned()).await;
        let last = put_many(&mut client, 2400..2500, |_| "worse".to_owned()).await;

        let words = if by_revisions {
            format!("{first}..{last}")
        } else {
            format!("--prefix /app/ --to {good} --changed --delete-new")
        };
        let said = check(&server, &words, 0, &["restores 1020, overwrites 500, deletes 200\n", "worse -> good 2499"]);
        assert!(said.rfind("\ndelete ").max(said.rfind("\nput back ")) < said.find("\nrestore "), "{words}");
        assert!(contents(&mut client).await == expected, "{words}");
    }

    let since = write(&mut client, &["/app/"]).await - 1;
    let words = format!("--deleted --since {since}");
    let (code, complaint) = answer_late(&server, &mut client, &words, &["/app/02250=mine".to_owned()]).await;
    assert!(code == Some(1) && complaint.contains("/app/02250 has changed"), "{complaint}");
    assert!(complaint.contains("wrote 2220 of 2520 keys"), "{complaint}");
    write(&mut client, &["/app/02250=good 2250"]).await;
    check(&server, &words, 0, &["wrote 299 keys"]);
    assert!(contents(&mut client).await == expected);
}

#[tokio::test]
async fn objects_whose_values_a_plan_has_not_kept_are_merged_and_revived_like_the_others() {
    let (server, mut client) = connected().await;
    let widget = |name: &str, metadata: &str, image: u8, size: u8| {
        let key = format!("a.io/widgets/n/{name}");
        object(
            &key,
            &format!(r#","generation":{image}{metadata}"#),
            &format!(r#","spec":{{"image":{image},"size":{size}}}"#),
        )
    };
    let owner = controlled_by("gone");
    put_ballast(&mut client, "/a/").await;
    let good =
        write_all(&mut client, &[widget("edited", "", 1, 1), widget("gone", "", 1, 1), widget("owned", &owner, 1, 1)])
            .await;

    write(&mut client, &["/a/"]).await;
    write_all(&mut client, &[widget("edited", "", 2, 1), widget("gone", r#","deletionTimestamp":"t""#, 1, 1)]).await;
    let last = write(&mut client, &["/registry/a.io/widgets/n/gone", "/registry/a.io/widgets/n/owned"]).await;
    write_all(&mut client, &[widget("edited", "", 2, 9)]).await;

    check(&server, &format!("{}..{last}", good + 1), 0, &["restores 22, overwrites 1,", "spec.image: 2 -> 1"]);
    assert!(text(&mut client, "a.io/widgets/n/edited").await.contains(r#""image":1,"size":9"#));
    let revived = text(&mut client, "a.io/widgets/n/gone").await;
    assert!(revived.contains(r#""image":1"#) && !revived.contains("deletionTimestamp"), "{revived}");
    assert!(text(&mut client, "a.io/widgets/n/owned").await.contains("ownerReferences"));

    write(&mut client, &["/a/"]).await;
    check(
        &server,
        &format!("--prefix / --to {good} --changed"),
        0,
        &["restores 20, overwrites 1,", "spec.size: 9 -> 1"],
    );
    assert!(text(&mut client, "a.io/widgets/n/edited").await.contains(r#""image":1,"size":1"#));
}

#[tokio::test]
async fn a_plan_does_not_hold_all_plain_values() {
    let (server, mut client) = connected().await;
    put_many(&mut client, 0..12_000, |nth| format!("{nth:10000}")).await;
    let deleted = write(&mut client, &["/app/"]).await;

    let line = format!("undo --prefix /app/ --dry-run --to {}", deleted - 1);
    let mut undo = server.client_command(&line).stdout(Stdio::piped()).spawn().unwrap();
    // The plan is complete before its counts are printed. The command then waits for this pipe.
    let mut output = BufReader::new(undo.stdout.take().unwrap()).lines();
    assert!(output.next().unwrap().unwrap().starts_with("restores 12000,"));
    let status = std::fs::read_to_string(format!("/proc/{}/status", undo.id())).unwrap();
    undo.kill().unwrap();
    undo.wait().unwrap();

    let held = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    let held_kib: usize = held.trim_end_matches("kB").trim().parse().unwrap();
    assert!(held_kib < 60 << 10, "{held_kib} KiB for 120 MB of values");
}

#[tokio::test]
async fn many_keys_that_were_made_again_are_spared_like_a_few() {
    let (server, mut client) = connected().await;
    put_many(&mut client, 0..100, |_| "old".to_owned()).await;
    let deleted = write(&mut client, &["/app/"]).await;
    put_many(&mut client, 0..80, |nth| if nth < 10 { "old" } else { "theirs" }.to_owned()).await;

    let counts = "restores 20, overwrites 0, deletes 0, spares 70\n";
    check(&server, &format!("--deleted --since {} --force --dry-run", deleted - 1), 0, &[counts]);
    check(&server, &format!("{deleted}..{deleted} --force --dry-run"), 0, &["restores 20, overwrites 70,"]);
    check(&server, &format!("{deleted}..{deleted}"), 0, &[counts]);
    assert_eq!(contents(&mut client).await.iter().filter(|(_, value)| value == b"theirs").count(), 70);
}
