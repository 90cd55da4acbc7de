//! What an undo would harm is withheld, and its plan begins with what it destroys.

use etcd_client::PutOptions;

use super::connected;
use super::history::{controlled_by, object, write, write_all};
use super::last_change::{check, deleted, text};

fn encrypted(key: &str, content: &str) -> String {
    format!("/registry/{key}=k8s:enc:aescbc:v1:one:{content}")
}

fn database(replicas: u8) -> String {
    let spec =
        format!(r#","spec":{{"replicas":{replicas},"volumeClaimTemplates":[{{"metadata":{{"name":"data"}}}}]}}"#);
    object("statefulsets/a/db", "", &spec)
}

fn claim(ordinal: u8, metadata: &str) -> String {
    object(&format!("persistentvolumeclaims/a/data-db-{ordinal}"), metadata, "")
}

fn with_pod_spec(key: &str, metadata: &str, members: &str) -> String {
    object(
        key,
        metadata,
        &format!(r#","spec":{{"template":{{"spec":{{"containers":[{{"name":"app"}}],{members}}}}}}}"#),
    )
}

#[tokio::test]
async fn only_its_own_flag_writes_a_key_that_has_or_had_a_lease() {
    let (server, mut client) = connected().await;
    for holder in ["pg1", "pg2"] {
        let lease = client.lease_grant(600, None).await.unwrap().id();
        client.put("/db/leader", holder, Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    for words in
        ["3..3", "2..3", "2..2 --force", "/db/leader", "3..3 /db/leader --force", "--prefix /db/ --to 2 --changed"]
    {
        check(&server, words, 1, &["withheld 1 key: /db/leader: it has a lease"]);
    }
    check(&server, "3..3 --leased --dry-run", 0, &["pg2 -> pg1"]);

    write(&mut client, &["/db/config=1", "/db/"]).await;
    for words in ["5..5", "--deleted --since 4", "--prefix /db/ --to 4"] {
        let said = ["withholds 1", "restore   /db/config", "withheld  /db/leader: it had a lease"];
        check(&server, &format!("{words} --dry-run"), 1, &said);
    }
    check(&server, "5..5 --leased", 0, &["comes back without one", "wrote 2 keys"]);
}

#[tokio::test]
async fn the_claims_that_a_scale_down_deleted_return_with_the_replicas() {
    let (server, mut client) = connected().await;
    let of_pod = controlled_by("db-1").replace(r#""K""#, r#""Pod""#);
    let scaled = write_all(&mut client, &[database(2), claim(0, ""), claim(1, ""), database(1)]).await;
    write_all(&mut client, &[claim(1, &of_pod), deleted("persistentvolumeclaims/a/data-db-1")]).await;

    let step = "restore   persistentvolumeclaims/a/data-db-1\n";
    check(&server, &format!("{scaled}..{scaled}"), 0, &[step, "wrote 2 keys"]);
    let restored = text(&mut client, "persistentvolumeclaims/a/data-db-1").await;
    assert!(restored.contains("data-db-1") && !restored.contains("ownerReferences"), "{restored}");
}

#[tokio::test]
async fn a_workload_is_withheld_while_a_claim_that_it_gains_is_gone() {
    let (server, mut client) = connected().await;
    let gone = "statefulsets/a/db: its volume claim persistentvolumeclaims/a/data-db-1 is gone";
    write_all(&mut client, &[database(2), claim(0, ""), claim(1, ""), database(1)]).await;
    write(&mut client, &["/registry/persistentvolumeclaims/a/data-db-1"]).await;
    check(&server, "5..5", 1, &[gone]);
    check(&server, "5..5 --force --dry-run", 0, &["1 -> 2"]);
    check(&server, "5..6", 0, &["wrote 2 keys"]);

    // The claim was deleted before the workload, or another has its name.
    let last = write(&mut client, &["/registry/persistentvolumeclaims/a/data-db-1", "/registry/statefulsets"]).await;
    check(&server, &format!("{last}..{last}"), 1, &[gone]);
    write_all(&mut client, &[claim(1, "").replace(r#""uid":""#, r#""uid":"new"#)]).await;
    check(&server, "/registry/statefulsets/a/db --to 4", 1, &[gone]);
}

#[tokio::test]
async fn a_claim_whose_volume_was_reclaimed_stays_deleted_with_that_volume() {
    let (server, mut client) = connected().await;
    let volume = object("persistentvolumes/disk", "", r#","spec":{"persistentVolumeReclaimPolicy":"Delete"}"#);
    let lines = [
        volume.replace(r#""K""#, r#""PersistentVolume""#),
        object("persistentvolumeclaims/a/data-db-0", "", r#","spec":{"volumeName":"disk"}"#),
        database(1),
        object("configmaps/a/conf", "", ""),
        deleted(""),
    ];
    write_all(&mut client, &lines).await;

    let said = [
        "withheld  persistentvolumes/disk: the volume disk had the reclaim policy Delete",
        "withheld  persistentvolumeclaims/a/data-db-0: the volume disk",
        "withheld  statefulsets/a/db: its volume claim",
        "wrote 1 key",
    ];
    check(&server, "--deleted --since 1", 1, &said);
}

#[tokio::test]
async fn an_object_that_a_living_workload_names_is_not_deleted() {
    let (server, mut client) = connected().await;
    for (key, members) in [
        ("secrets/a/s", r#""volumes":[{"secret":{"secretName":"s"}}]"#),
        ("secrets/a/t", r#""imagePullSecrets":[{"name":"t"}]"#),
        ("configmaps/a/c", r#""initContainers":[{"env":[{"valueFrom":{"configMapKeyRef":{"name":"c"}}}]}]"#),
        ("serviceaccounts/a/robot", r#""serviceAccountName":"robot""#),
        ("priorityclasses/high", r#""priorityClassName":"high""#),
    ] {
        let created = write_all(&mut client, &[object(key, "", "")]).await;
        let of_deployment = controlled_by("web").replace(r#""K""#, r#""Deployment""#);
        let workloads = [
            with_pod_spec("deployments/a/web", "", members),
            with_pod_spec("replicasets/a/set", &of_deployment, members),
        ];
        write_all(&mut client, &workloads).await;

        check(&server, &format!("{created}..{created}"), 1, &[&format!("{key}: deployment/web uses it")]);
        check(&server, &format!("{created}..{created} --force --dry-run"), 0, &["deletes 1"]);
        check(&server, &format!("{created}..{} --dry-run", created + 1), 0, &[&format!("delete    {key}")]);
    }

    let deletion = write_all(&mut client, &[deleted("priorityclasses")]).await;
    let creation = write_all(&mut client, &[object("priorityclasses/high", "", r#","a":1"#)]).await;
    let advice = format!("undo the revisions {deletion}..{creation} to get its earlier life back");
    check(&server, &format!("{creation}..{creation}"), 1, &[&advice]);
    check(&server, &format!("{deletion}..{creation}"), 0, &["overwrites 1"]);
}

#[tokio::test]
async fn no_undo_guesses_whether_an_opaque_write_began_the_deletion() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[encrypted("secrets/a/db", "first"), encrypted("secrets/a/db", "last"), deleted("")]).await;
    for words in ["4..4", "-n a secret/db", "--deleted --since 1"] {
        check(&server, words, 1, &["--to 3 to keep them, or with --to 2 to drop them"]);
    }
    check(&server, "-n a secret/db --to 3", 0, &[]);
    assert!(text(&mut client, "secrets/a/db").await.ends_with("last"));
}

#[tokio::test]
async fn of_helms_encrypted_records_only_the_newest_loses_its_last_write() {
    let (server, mut client) = connected().await;
    let key = |number: u8| format!("secrets/a/sh.helm.release.v1.web.v{number}");
    let states = [(1, "deployed"), (2, "deployed"), (1, "superseded"), (2, "uninstalling")];
    write_all(&mut client, &states.map(|(number, state)| encrypted(&key(number), state))).await;
    write(&mut client, &["/registry/"]).await;

    check(&server, "--deleted --since 1", 0, &[]);
    assert!(text(&mut client, &key(1)).await.ends_with("superseded"));
    assert!(text(&mut client, &key(2)).await.ends_with("deployed"));
}

#[tokio::test]
async fn a_plan_begins_with_its_counts_and_its_risky_steps() {
    let (server, mut client) = connected().await;
    let grant = r#","roleRef":{"kind":"ClusterRole","name":"admin"},"subjects":[{"kind":"User","name":"bob"}]"#;
    let to = write(&mut client, &["/a=1", "/y=1", &object("rolebindings/a/bob", "", grant)]).await;
    write(&mut client, &["/a", "/registry/", "/y=2", "/z=1"]).await;

    let said = check(&server, &format!("--prefix / --to {to} --changed --delete-new --dry-run"), 0, &[]);
    let lines: Vec<&str> = said.lines().filter(|line| !line.starts_with([' ', 'a'])).collect();
    let expected = [
        "restores 2, overwrites 1, deletes 1; grants access through 1 RBAC binding",
        "restore   rolebindings/a/bob (grants ClusterRole admin to User bob)",
        "put back  /y (now at revision 7)",
        "delete    /z (now at revision 8)",
        "restore   /a",
        "dry run: would write 4 keys",
    ];
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn a_value_that_somebody_chose_again_is_a_conflict_unless_an_undo_wrote_it() {
    let managers = r#","managedFields":[{"manager":"kubectl-edit","operation":"Update","fieldsV1":{"f:data":{}}}]"#;
    let conf = |mode: &str, size: u8| {
        object("configmaps/a/conf", managers, &format!(r#","data":{{"mode":"{mode}","size":"{size}"}}"#))
    };
    let (server, mut client) = connected().await;
    write_all(&mut client, &[conf("on", 1), conf("off", 1), conf("on", 1), conf("off", 1)]).await;
    check(&server, "3..3", 1, &["conflict: a later write changed data.mode (on -> off)"]);
    check(&server, "3..3 --force --dry-run", 0, &["off -> on"]);

    // A field that somebody has put back by hand does not hold up the rest.
    write_all(&mut client, &[conf("bad", 2), conf("worse", 2), conf("worse", 1)]).await;
    check(&server, "7..7", 0, &["worse -> bad"]);
    check(&server, "6..6", 0, &["bad -> off"]);
    assert!(text(&mut client, "configmaps/a/conf").await.contains(r#""mode":"off","size":"1""#));
}

#[tokio::test]
async fn a_plain_key_that_a_colleague_has_given_the_same_state_again_is_withheld() {
    let (server, mut client) = connected().await;
    for changes in [
        ["/a=on", "/a=off", "/a=test", "/a=off"].as_slice(),
        &["/b=on", "/b=off", "/b=off"],
        &["/c=on", "/c", "/c=mine", "/c"],
        &["/other=1", "/d=new", "/d", "/d=new"],
    ] {
        let mistake = write(&mut client, &changes[..2]).await;
        write(&mut client, &changes[2..]).await;
        check(&server, &format!("{mistake}..{mistake}"), 1, &["withheld 1 key", "conflict"]);
        check(&server, &format!("{mistake}..{mistake} --force"), 0, &["wrote 1 key"]);
    }
}

#[tokio::test]
async fn the_changes_of_one_key_are_undone_in_turn() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/a=good", "/a=bad", "/a", "/a=worse", "/a=worst"]).await;
    for revision in (3..=6).rev() {
        check(&server, &format!("{revision}..{revision}"), 0, &["wrote 1 key"]);
    }
    assert_eq!(client.get("/a", None).await.unwrap().kvs()[0].value(), b"good");

    // The undo of a later write does not hide the colleague's before it.
    let mistake = write(&mut client, &["/a=bad"]).await;
    let last = write(&mut client, &["/a=mine", "/a=bad", "/a=other"]).await;
    check(&server, &format!("{last}..{last}"), 0, &["other -> bad"]);
    check(&server, &format!("{mistake}..{mistake}"), 1, &["chose this value again"]);
}

#[tokio::test]
async fn an_undo_to_a_moment_takes_back_no_write_after_its_end() {
    let (server, mut client) = connected().await;
    write(&mut client, &["/a=good", "/a=bad", "/a=mine"]).await;
    check(&server, "/a --to 2 --until 3 --changed", 1, &["/a has changed"]);
    check(&server, "/a --to 2 --until 4 --changed", 0, &["mine -> good"]);
}
