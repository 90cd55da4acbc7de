//! `sternpost ls`, `dump` and `load`.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use etcd_client::{Client, Permission, PutOptions};
use kit::support::program::Run;
use kit::support::server::Server;

use super::{check, connected, fill, guarded};

/// `load` with these flags, for a file of that text.
pub(super) fn load(server: &Server, flags: &str, text: &str) -> Command {
    let path = server.scratch().join("keys.json");
    std::fs::write(&path, text).unwrap();
    let mut command = server.client_command(&format!("load {flags}"));
    command.arg(path);
    command
}

/// A dump without a prefix.
fn file_of<'a>(pairs: impl IntoIterator<Item = (String, &'a str)>) -> String {
    let keys: Vec<_> = pairs.into_iter().map(|(key, value)| serde_json::json!({"key": key, "value": value})).collect();
    serde_json::json!({"keys": keys}).to_string()
}

fn numbered(prefix: &str, count: usize) -> impl Iterator<Item = (String, &'static str)> {
    (0..count).map(move |number| (format!("{prefix}{number:05}"), "new"))
}

#[tokio::test]
async fn ls_lists_the_direct_children_and_marks_folders() {
    let (server, mut client) = connected(&["--history-retention=0"]).await;
    for key in ["/registry/pods/a", "app/db", "app/db/host", "app/db/port", "app/gone/a", "app/name", "top"] {
        client.put(key, "", None).await.unwrap();
    }
    client.delete("app/gone/a", None).await.unwrap();

    check(&server, "ls", "/registry/\napp/\ntop\n");
    check(&server, "ls app/", "app/db\napp/db/\napp/name\n");
    check(&server, "ls app", "app/db\napp/db/\napp/name\n");
    check(&server, "ls none/", "");

    fill(&mut client, "many/", 2500, "").await;
    check(&server, "ls many/", &numbered("many/", 2500).map(|(key, _)| key + "\n").collect::<String>());
}

#[tokio::test]
async fn a_dump_returns_under_another_prefix_with_its_binary_keys_and_values() {
    let (server, mut client) = connected(&[]).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("a/text", "blüe \"1\"\n", None).await.unwrap();
    client.put(&b"a/\xff"[..], &b"\0\x01"[..], None).await.unwrap();
    client.put("a/lock", "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    client.put("b", "outside", None).await.unwrap();

    let dump = r#"{
  "prefix": "a/",
  "revision": 5,
  "keys": [
    {"key": "a/lock", "value": "", "leased": true},
    {"key": "a/text", "value": "blüe \"1\"\n"},
    {"key_base64": "YS//", "value_base64": "AAE="}
  ]
}
"#;
    check(&server, "dump a/", dump);
    assert_eq!(server.run("dump a/ --rev 2").unwrap().matches("\"key").count(), 2);
    load(&server, "", &server.run("dump none/").unwrap()).run().check(0, "wrote 0 keys");

    let plan = "create    c/lock\ncreate    c/text\ncreate    c/\\xff\n3 to create, 0 to overwrite, 0 to leave\n";
    assert_eq!(load(&server, "--prefix c/ --leased", dump).run().printed(), format!("{plan}wrote 3 keys\n"));
    let moved = dump.replace("a/", "c/").replace("YS//", "Yy//").replace(": 5,", ": 6,");
    check(&server, "dump c/", &moved.replace(", \"leased\": true", ""));

    // An overwritten key keeps its lease.
    load(&server, "--yes --leased", &dump.replace("\"\"", "\"held\"")).run().check(0, "wrote 1 key");
    assert_eq!(client.get("a/lock", None).await.unwrap().kvs()[0].lease(), lease);
}

#[tokio::test]
async fn load_leaves_out_a_key_that_has_or_had_a_lease_only_if_it_is_told_to() {
    let (server, mut client) = connected(&[]).await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("leader", "pg2", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let file = r#"{"keys": [
        {"key": "leader", "value": "pg1"}, {"key": "lock", "value": "", "leased": true}, {"key": "port", "value": "1"}]}"#;

    for flags in ["--overwrite", "--dry-run"] {
        load(&server, flags, file).run().check_refusal("2 keys with a lease would be left out");
    }
    check(&server, "ls", "leader\n");

    let printed = load(&server, "--skip-leased", file).run().printed();
    assert!(printed.contains("leader: it has a lease") && printed.contains("lock: it had a lease"), "{printed}");
    check(&server, "get a --from-key", "leader\npg2\nport\n1\n");

    let cluster = r#"{"keys": [{"key": "/t/events/shop/pulled", "value": "{}", "leased": true},
        {"key": "/t/masterleases/10.0.0.1", "value": "{}", "leased": true},
        {"key": "/t/namespaces/kube-system", "value": "{}"}]}"#;
    load(&server, "--no-bump", cluster).run().check(0, "wrote 1 key");
}

#[tokio::test]
async fn an_encrypted_value_is_loaded_wherever_it_can_be_decrypted() {
    let (server, _) = connected(&[]).await;
    for (provider, new) in [("aesgcm", "a/"), ("aescbc", "b/"), ("secretbox", "c/")] {
        let file = file_of([("a/s".to_owned(), format!("k8s:enc:{provider}:v1:k:x").as_str())]);
        load(&server, &format!("--old-prefix a/ --prefix {new}"), &file).run().check(0, "wrote 1 key");
    }
}

#[tokio::test]
async fn load_overwrites_nothing_unasked() {
    let (server, mut client) = connected(&[]).await;
    client.put("changed", "old", None).await.unwrap();
    client.put("same", "new", None).await.unwrap();
    let file = file_of(["same", "missing", "changed"].map(|key| (key.to_owned(), "new")));
    let plan = "create    missing\noverwrite changed\n1 to create, 1 to overwrite, 1 to leave\n";

    assert_eq!(load(&server, "--dry-run --overwrite", &file).run().printed(), plan);
    let ended = load(&server, "", &file).run();
    ended.check_refusal("1 key would be overwritten: give --overwrite");
    assert_eq!(ended.stdout, plan);
    check(&server, "ls", "changed\nsame\n");

    load(&server, "--skip-existing", &file).run().check(0, "skip      changed\n");
    check(&server, "get a --from-key --print-value-only", "old\nnew\nnew\n");
    load(&server, "--overwrite", &file).run().check(0, "wrote 1 key\n");
    check(&server, "get a --from-key --print-value-only", "new\nnew\nnew\n");
}

#[tokio::test]
async fn load_keeps_a_key_that_changes_after_the_comparison() {
    let (server, mut client) = connected(&[]).await;
    // The plan is longer than a pipe holds, so the command waits for its reader.
    let prefix = "x".repeat(1000);
    let mut command = load(&server, "--overwrite", &file_of(numbered(&prefix, 1000)));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut plan = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = plan.nth(200).unwrap().unwrap();
    let key = line.strip_prefix("create    ").unwrap();

    client.put(key, "theirs", None).await.unwrap();
    plan.for_each(drop);
    let ended = child.wait_with_output().unwrap();
    let error = String::from_utf8(ended.stderr).unwrap();
    assert!(!ended.status.success() && error.contains("since it was compared; wrote 128 keys"), "{error}");
    assert_eq!(client.get(key, None).await.unwrap().kvs()[0].value(), b"theirs");
}

#[tokio::test]
async fn a_fault_at_the_end_of_the_file_keeps_load_from_its_first_write() {
    let (server, _) = connected(&["--max-request-bytes=20000", "--max-txn-ops=10"]).await;
    let with =
        |key: &str, value: &str| file_of(numbered("a/", 300).map(|(key, _)| (key, "new")).chain([(key.into(), value)]));
    let good = with("a/last", &"x".repeat(19_000));

    for (flags, file, cause) in [
        ("", good.replace("]}", ""), "it is empty or cut off"),
        ("", format!("{good} // the end"), "without comments"),
        ("", with("a/00007", ""), "the key a/00007 stands twice"),
        ("", with("a/large", &"x".repeat(30_000)), "a/large: "),
        ("", with("b", "").replacen('{', r#"{"prefix": "a/","#, 1), "the key b does not begin with the prefix 'a/'"),
        ("--prefix b/", good.clone(), "it names no prefix"),
        ("--prefix b", good.replacen('{', r#"{"prefix": "a/","#, 1), "only one of the prefixes 'a/' and 'b' ends"),
        ("--prefix b/", good.replacen('{', r#"{"prefix": "a","#, 1), "only one of the prefixes 'a' and 'b/' ends"),
        ("--old-prefix a/ --prefix b", good.clone(), "ends with a slash"),
        ("--old-prefix a --prefix b/", good.clone(), "ends with a slash"),
        ("--old-prefix a/ --prefix b/", with("a/s", "k8s:enc:aesgcm:v1:k:x"), "a/s is encrypted for its key"),
        ("--old-prefix a/ --prefix b/", with("a/s", "k8s:enc:kms:v2:k:x"), "a/s is encrypted for its key"),
        ("--old-prefix a/ --prefix=", with("a/", ""), "the key a/ would become empty"),
    ] {
        load(&server, flags, &file).run().check_refusal(cause);
        check(&server, "ls", "");
    }
    load(&server, "", &good).run().check(0, "wrote 301 keys");
}

#[tokio::test]
async fn load_reads_the_output_of_etcdctl_from_standard_input() {
    let (server, _) = connected(&[]).await;
    let path = server.scratch().join("etcdctl.json");
    let kvs = r#"[{"key":"YS9i","create_revision":2,"mod_revision":2,"version":1,"value":"Ymx1ZQ=="}]"#;
    std::fs::write(&path, format!(r#"{{"header":{{"revision":2}},"kvs":{kvs},"count":1}}"#)).unwrap();

    for flags in ["", "--old-prefix= --prefix copy/", "--old-prefix a/ --prefix c/"] {
        server
            .client_command(&format!("load - {flags}"))
            .stdin(File::open(&path).unwrap())
            .run()
            .check(0, "wrote 1 key");
    }

    let keys_only = r#"{"header":{"revision":2},"kvs":[{"key":"YS9i","version":1}],"count":1}"#;
    for flags in ["--overwrite", "--old-prefix a/ --prefix new/"] {
        let ended = load(&server, flags, keys_only).run();
        assert!(ended.stderr.contains("would write 1 key without one"), "{}", ended.stderr);
    }
    check(&server, "get a --from-key", "a/b\nblue\nc/b\nblue\ncopy/a/b\nblue\n");
}

#[tokio::test]
async fn all_three_obey_rbac_and_load_knows_its_rights_before_its_first_write() {
    let server = guarded().await;
    let root = etcd_client::ConnectOptions::new().with_user("root", "secret");
    let mut root = Client::connect([server.url()], Some(root)).await.unwrap();
    root.role_grant_permission("ann", Permission::read("shared/").with_prefix()).await.unwrap();
    root.put("secret/a", "1", None).await.unwrap();

    for line in ["ls", "ls secret/", "dump secret/"] {
        let ended = server.client_command(&format!("{line} --user ann:secret")).run();
        ended.check_refusal("permission denied");
        assert_eq!(ended.stdout, "");
    }

    let with = |key: &str| file_of(numbered("ann/", 300).chain([(key.to_owned(), "new")]));
    load(&server, "--user ann:secret --dry-run", &with("shared/a")).run().check(0, "301 to create");
    for key in ["shared/a", "secret/a"] {
        load(&server, "--user ann:secret", &with(key)).run().check_refusal("permission denied");
    }
    check(&server, "ls ann/ --user ann:secret", "");

    load(&server, "--user ann:secret", &with("ann/last")).run().check(0, "wrote 301 keys");
    assert_eq!(server.run("dump ann/ --user ann:secret").unwrap().matches("\"new\"").count(), 301);
}

#[cfg(target_os = "linux")]
mod memory_use {
    use std::io::Read;

    use super::*;

    /// The most memory of a command, in KiB, up to its last lines.
    fn peak_kib(command: &mut Command, output_bytes: u64) -> u64 {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut output = child.stdout.take().unwrap();
        // The rest is longer than a pipe holds, so the command still runs.
        std::io::copy(&mut output.by_ref().take(output_bytes - (1 << 20)), &mut std::io::sink()).unwrap();
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();

        std::io::copy(&mut output, &mut std::io::sink()).unwrap();
        assert!(child.wait().unwrap().success());
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse().ok()).unwrap()
    }

    #[tokio::test]
    async fn the_memory_of_dump_and_load_does_not_grow_with_the_file() {
        if kit::size(true, false, false) {
            return kit::skip("it needs STERNPOST_TEST_SIZE=long");
        }

        let (server, _) = connected(&[]).await;
        let peaks = [2000, 8000].map(|count| {
            let prefix = format!("{count}/{}", "x".repeat(10_000));
            let bytes = (count * prefix.len()) as u64;
            let loading = peak_kib(&mut load(&server, "", &file_of(numbered(&prefix, count))), bytes);
            [loading, peak_kib(&mut server.client_command(&format!("dump {count}/")), bytes)]
        });

        let [small, large] = peaks;
        assert!(small.iter().zip(large).all(|(small, large)| large < small + (30 << 10)), "{peaks:?}");
    }
}
