//! The undo of revisions: conflicts, creations, dependents, kubectl commands, and another prefix than `/registry`.

use std::process::Command;

use etcd_client::{PutOptions, Txn, TxnOp};
use kit::support::program::Run;

use super::connected;
use super::history::{controlled_by, object, write, write_all};
use super::last_change::{answer_late, check, deleted, follow_advice, text};

fn web(image: &str, replicas: u8) -> String {
    object("statefulsets/a/web", "", &format!(r#","spec":{{"image":"{image}","replicas":{replicas}}}"#))
}

#[tokio::test]
async fn later_fields_stay_and_a_spared_object_needs_force() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[web("good", 1), web("bad", 1), web("bad", 8)]).await;
    assert_eq!(answer_late(&server, &mut client, "3..3", &[web("bad", 9)]).await.0, Some(0));
    assert!(text(&mut client, "statefulsets/a/web").await.contains(r#""good","replicas":9"#));
    check(&server, "3..3", 0, &["nothing to write"]);

    write_all(&mut client, &[web("theirs", 7)]).await;
    check(
        &server,
        "3..3 -n a sts/web",
        0,
        &["spared    statefulsets/a/web: a later write changed spec.image (bad -> theirs)"],
    );
    check(&server, "3..3 --force", 0, &[]);
    assert!(text(&mut client, "statefulsets/a/web").await.contains(r#""good","replicas":7"#));
}

#[tokio::test]
async fn wrong_revisions_are_refused_and_a_key_may_look_like_a_range() {
    let (server, mut client) = connected().await;
    write(&mut client, &["a=1", "2..2=old", "2..2=new"]).await;
    check(&server, "3..2", 2, &["the lower number first"]);
    check(&server, "2..9", 1, &["9 is a future revision"]);
    check(&server, "2..2", 2, &["2..2 is also a key"]);
    check(&server, "2..2 --prefix=", 0, &["delete    a", "wrote 1 key"]);
    assert_eq!(follow_advice(&server, &server.run("history 2..2").unwrap()), ["4..4 2..2"]);
    assert_eq!(client.get("2..2", None).await.unwrap().kvs()[0].value(), b"old");
}

#[tokio::test]
async fn a_batch_that_the_limit_cuts_is_undone_whole() {
    let (server, mut client) = connected().await;
    client.txn(Txn::new().and_then(["/a", "/b"].map(|key| TxnOp::put(key, "1", None)))).await.unwrap();
    write(&mut client, &["/c=1"]).await;
    let told = server.run("history --prefix / --limit 2").unwrap();
    assert!(!told.contains("/a  ") && told.contains("and 1 more in this batch"), "{told}");
    assert_eq!(follow_advice(&server, &told), ["2..2 /a /b", "3..3 /c"]);
}

#[tokio::test]
async fn a_creation_goes_back_to_the_earlier_life_or_is_deleted() {
    let (server, mut client) = connected().await;
    write(&mut client, &["a=good", "a", "a=bad", "b=1"]).await;
    check(&server, "4..4 --dry-run", 0, &["delete    a", "also undo its deletion, revision 3"]);
    check(&server, "a", 0, &["bad -> good"]);
    check(&server, "b", 0, &["delete    b"]);

    write_all(&mut client, &[web("good", 1), object("persistentvolumeclaims/a/data", &controlled_by("web"), "")]).await;
    for name in ["sts/web", "pvc/data"] {
        check(&server, &format!("-n a {name}"), 1, &["other data may depend on it"]);
        check(&server, &format!("-n a {name} --force --dry-run"), 0, &["delete  "]);
    }
}

#[tokio::test]
async fn a_claim_returns_with_its_owner() {
    let (server, mut client) = connected().await;
    let claim = object("persistentvolumeclaims/a/data", &controlled_by("web"), "");
    write_all(&mut client, &[web("good", 2), claim, deleted("statefulsets"), deleted("persistent")]).await;
    let told = server.run("history -n a --since 3").unwrap();
    assert!(told.contains("a/data"), "{told}");
    check(&server, "4..4 -n a sts/web", 0, &["wrote 2 keys"]);
    assert_ne!(text(&mut client, "persistentvolumeclaims/a/data").await, "");
}

#[tokio::test]
async fn a_taken_pod_range_and_a_newer_helm_release_withhold_a_key() {
    let (server, mut client) = connected().await;
    let node = |key| object(key, "", r#","spec":{"podCIDRs":["10.244.0.0/24"]}"#);
    write_all(&mut client, &[node("minions/old"), deleted("minions"), node("minions/new")]).await;
    check(&server, "node/old", 1, &["its pod range 10.244.0.0/24 belongs to the Node new"]);

    let record = |nth: u8, state| {
        object(&format!("secrets/a/sh.helm.release.v1.web.v{nth}"), "", &format!(r#","data":"{state}""#))
    };
    write_all(&mut client, &[record(1, "deployed"), record(2, "deployed"), record(1, "superseded")]).await;
    check(&server, "-n a --to 5 --changed", 1, &["revision 2 of this Helm release stays"]);
    assert!(!check(&server, "6..7 -o patch", 1, &["add --show-secrets"]).contains("deployed"));
    check(&server, "6..7", 0, &["wrote 2 keys"]);
}

#[tokio::test]
async fn a_shell_passes_the_stored_text_of_a_patch_on_as_text() {
    let (server, mut client) = connected().await;
    let odd = r#"'; echo $(echo x) `echo y` \\ \n\u001b"#;
    write_all(&mut client, &[web(odd, 1), web("bad", 1)]).await;

    let script = format!("kubectl() {{ printf %s \"$6\"; }}\n{}", server.run("undo 3..3 -o patch").unwrap());
    let patch = Command::new("sh").args(["-c", &script]).run().printed();
    assert!(patch.ends_with(&format!(r#"{{"op":"add","path":"/spec/image","value":"{odd}"}}]"#)), "{patch}");
    assert!(text(&mut client, "statefulsets/a/web").await.contains("bad"));
}

#[tokio::test]
async fn clusters_without_namespaces_are_found_behind_many_plain_keys() {
    let (server, mut client) = connected().await;
    for (folder, hundreds) in [("/app/big/", 101), ("/", 1), ("/one/", 1)] {
        for hundred in 0..hundreds {
            let puts = (0..100).map(|nth| TxnOp::put(format!("{folder}{hundred}-{nth}"), "plain", None));
            client.txn(Txn::new().and_then(Vec::from_iter(puts))).await.unwrap();
        }
    }
    for prefix in ["/one/", "/t/a/c1/", "/t/a/c2/"] {
        let line =
            object("configmaps/a/conf", "", "").replace("/registry/", prefix).replace(r#""K""#, r#""ConfigMap""#);
        write_all(&mut client, &[line]).await;
    }
    check(&server, "-n a cm/conf", 1, &["--etcd-prefix: /one/, /t/a/c1/, /t/a/c2/"]);
}

#[tokio::test]
async fn the_prefix_of_kubernetes_is_found_and_a_leased_key_returns_only_on_request() {
    let (server, mut client) = connected().await;
    let cluster = |prefix: &str| {
        [object("namespaces/kube-system", "", ""), object("events/a/e", "", ""), web("good", 1), web("bad", 1)]
            .map(|line| line.replace("/registry/", prefix))
    };
    write_all(&mut client, &cluster("/one/")).await;
    check(&server, "-n a sts/web --dry-run", 0, &["put back  /one/statefulsets/a/web"]);
    write_all(&mut client, &cluster("/two/")).await;
    check(&server, "-n a sts/web", 1, &["--etcd-prefix: /one/, /two/"]);

    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("/two/lock", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    write(&mut client, &["/two/"]).await;
    check(&server, "--prefix /two/ --to 10", 1, &["a/e: an event", "withheld  /two/lock: it had a lease"]);
    check(&server, "/two/lock --leased", 0, &["restore   /two/lock"]);
}

#[tokio::test]
async fn no_deletion_takes_a_claim_a_namespace_or_a_lock_along() {
    let (server, mut client) = connected().await;
    let lines = [
        object("a.io/databases/a/db", "", ""),
        object("statefulsets/a/web", &controlled_by("db"), ""),
        object("persistentvolumeclaims/a/data", &controlled_by("web"), ""),
        object("a.io/tenants/team", "", ""),
        object("namespaces/b", &controlled_by("team"), ""),
        object("namespaces/c", "", "").replace("/registry/", "/other/"),
        object("a.io/databases/a/unused", "", ""),
    ];
    write_all(&mut client, &lines).await;
    for revisions in ["2..2", "5..5", "7..7"] {
        check(&server, revisions, 1, &["other data may depend on it"]);
    }

    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("lock", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    check(&server, "8..9", 1, &["withheld  lock: it has a lease", "wrote 1 key"]);
}

#[tokio::test]
async fn a_withheld_edit_keeps_what_was_created_with_it() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[web("good", 1), object("configmaps/a/new", "", ""), web("bad", 2), web("theirs", 2)])
        .await;
    check(&server, "3..4", 1, &["a/new: statefulsets/a/web is not undone, and may need it"]);
    check(&server, "3..5", 0, &["delete    configmaps/a/new", "wrote 2 keys"]);
}

#[tokio::test]
async fn a_namespace_returns_without_what_was_deleted_before_it() {
    let (server, mut client) = connected().await;
    let lines = [
        object("namespaces/b", "", ""),
        object("secrets/b/leaked", "", ""),
        object("configmaps/b/conf", "", ""),
        web("good", 1),
        deleted("statefulsets"),
        deleted("secrets"),
        object("namespaces/b", r#","deletionTimestamp":"2026-01-01T00:00:00Z""#, ""),
        deleted("configmaps"),
        deleted("namespaces"),
    ];
    write_all(&mut client, &lines).await;
    assert!(!check(&server, "6..6,8..8", 0, &["restore   configmaps/b/conf"]).contains("leaked"));
}

#[tokio::test]
async fn replicas_outside_an_autoscalers_bounds_are_an_edit() {
    let (server, mut client) = connected().await;
    let scaler = r#","spec":{"scaleTargetRef":{"kind":"K","name":"web"},"maxReplicas":9}"#;
    let scaled = |image: &str, replicas: u8| web(image, replicas).replace(r#""uid""#, r#""namespace":"a","uid""#);
    let lines =
        [object("horizontalpodautoscalers/a/web", "", scaler), scaled("old", 1), scaled("new", 1), scaled("new", 8)];
    write_all(&mut client, &lines).await;
    check(&server, "-n a sts/web --dry-run", 0, &["new -> old"]);

    write_all(&mut client, &[scaled("new", 0)]).await;
    check(&server, "-n a sts/web --dry-run", 0, &["0 -> 8"]);
}

#[tokio::test]
async fn half_a_run_of_helm_is_withheld_and_a_typed_range_names_its_cluster_role() {
    let (server, mut client) = connected().await;
    let record =
        |status| object("secrets/a/sh.helm.release.v1.web.v1", &format!(r#","labels":{{"status":"{status}"}}"#), "");
    write_all(&mut client, &[record("pending-install"), object("clusterroles/reader", "", ""), record("deployed")])
        .await;
    check(&server, "4..4 -n a", 1, &["Helm was still at work then"]);
    check(&server, "2..4 -n a", 0, &["clusterroles/reader: this cluster-wide object has a change", "wrote 1 key"]);
}
