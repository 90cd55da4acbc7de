//! The selectors of an undo and its exit code, in a lived-in store.

use serde_json::{Value, json};

use super::connected;
use super::history::{object, write_all};
use super::last_change::{deleted, text};
use super::lived_in::LivedInStore;

/// An object as an apiserver stores it. `path` is `NAMESPACE/NAME` or `NAME`.
pub(super) fn stored(folder: &str, kind: &str, path: &str, metadata: Value, data: &str) -> String {
    let (namespace, name) = path.split_once('/').map_or((None, path), |(namespace, name)| (Some(namespace), name));
    let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": {"v": data}});
    object["metadata"]["name"] = name.into();
    object["metadata"]["uid"] = name.into();
    if let Some(namespace) = namespace {
        object["metadata"]["namespace"] = namespace.into();
    }
    format!("/registry/{folder}/{path}={object}")
}

pub(super) fn namespace(name: &str) -> String {
    stored("namespaces", "Namespace", name, json!({}), "")
}

fn terminating(name: &str) -> String {
    stored("namespaces", "Namespace", name, json!({"deletionTimestamp": "2027-01-01T00:00:00Z"}), "")
}

pub(super) fn conf(path: &str, data: &str) -> String {
    stored("configmaps", "ConfigMap", path, json!({}), data)
}

pub(super) fn secret(path: &str) -> String {
    stored("secrets", "Secret", path, json!({}), "cGFzcw==")
}

pub(super) fn encrypted(path: &str, bytes: &str) -> String {
    format!("/registry/secrets/{path}=k8s:enc:aescbc:v1:one:{bytes}")
}

pub(super) fn controlled_by(kind: &str, name: &str) -> Value {
    json!({"ownerReferences": [{"kind": kind, "name": name, "uid": name, "controller": true}]})
}

async fn lived_in(own_prefix: &str, objects: &[String]) -> LivedInStore {
    let (server, mut client) = connected().await;
    write_all(&mut client, objects).await;
    LivedInStore::after((server, client), own_prefix, &[]).await
}

/// The namespace `shop` with these objects, beside `kube-system`.
async fn shop_with(objects: &[String]) -> LivedInStore {
    lived_in("/registry/", &[&[namespace("kube-system"), namespace("shop")], objects].concat()).await
}

/// Returns all the output of a command.
#[track_caller]
pub(super) fn check(store: &LivedInStore, user: &str, line: &str, code: i32, parts: &[&str]) -> String {
    let ended = store.run_as(user, line);
    let said = ended.stdout + &ended.stderr;
    assert!(ended.status.code() == Some(code) && parts.iter().all(|part| said.contains(part)), "{line}:\n{said}");
    said
}

/// The arguments of the last undo that an output suggests.
pub(super) fn last_undo(said: &str) -> String {
    let line = said.lines().rev().find_map(|line| line.strip_prefix("  sternpost undo ")).expect(said);
    format!("undo --yes --no-wait {line}")
}

#[tokio::test]
async fn every_selector_gives_one_plan_for_a_namespace_that_is_older_than_the_history() {
    let mut store = shop_with(&[
        conf("shop/conf", "red"),
        conf("shop/retired", "old"),
        encrypted("shop/db", "x"),
        stored("deployments", "Deployment", "shop/web", json!({}), ""),
        stored("replicasets", "ReplicaSet", "shop/web-1", controlled_by("Deployment", "web"), ""),
        stored("pods", "Pod", "shop/web-1-a", controlled_by("ReplicaSet", "web-1"), ""),
    ])
    .await;
    let since = write_all(&mut store.client, &[deleted("configmaps/shop/retired")]).await;
    let teardown = ["pods", "replicasets", "configmaps", "secrets/shop", "deployments", "namespaces/shop"].map(deleted);
    let end = write_all(&mut store.client, &[&[terminating("shop")], teardown.as_slice()].concat()).await;
    store.live_on().await;

    let selectors = [
        "ns/shop".to_owned(),
        "-n shop".to_owned(),
        format!("--deleted --since {since} -n shop"),
        format!("{}..{end} -n shop", since + 1),
        format!("{0}..{0} ns/shop", since + 1),
    ];
    let expected = [
        "restores 5, overwrites 0, deletes 0",
        "restore   /registry/namespaces/shop",
        "restore   /registry/configmaps/shop/conf",
        "restore   /registry/secrets/shop/db",
        "restore   /registry/deployments/shop/web",
        "restore   /registry/replicasets/shop/web-1",
        "left out  /registry/pods/shop/web-1-a: ReplicaSet web-1 controls it",
    ];
    for words in &selectors {
        let plan = check(&store, "ann", &format!("undo {words} --dry-run"), 0, &[]);
        let steps = plan.lines().filter(|line| line.starts_with("restore") || line.starts_with("left out"));
        assert_eq!(Vec::from_iter(steps), expected, "{words}");
    }

    let printed = last_undo(&check(&store, "ann", "history -n shop", 0, &[]));
    check(&store, "ann", &printed, 0, &["wrote 5 keys"]);
    assert!(!text(&mut store.client, "namespaces/shop").await.contains("deletionTimestamp"));
    check(&store, "ann", &printed, 0, &["nothing to write"]);
}

#[tokio::test]
async fn a_strangers_secret_changes_no_exit_code_and_force_does_not_restore_it() {
    let role = stored("clusterroles", "ClusterRole", "reader", json!({}), "");
    let mut store = shop_with(&[conf("shop/conf", ""), role, encrypted("other/leaked", "x")]).await;
    let teardown = [terminating("shop"), deleted("configmaps"), deleted("namespaces/shop"), deleted("clusterroles")];
    let end = write_all(&mut store.client, &teardown).await;
    write_all(&mut store.client, &[deleted("secrets/other")]).await;
    store.live_on().await;

    for words in [format!("{}..{end} -A", end - 3), "clusterrole/reader".to_owned(), "ns/shop".to_owned()] {
        for user in ["ann", "root"] {
            assert!(!check(&store, user, &format!("undo {words} --dry-run --force"), 0, &[]).contains("secrets/"));
        }
    }
}

#[tokio::test]
async fn a_gap_of_other_keys_fails_no_range() {
    let plain = ["/cfg/leak=old", "/cfg/x=good"].map(str::to_owned);
    let mut store = shop_with(&[&[conf("shop/conf", "good")], plain.as_slice()].concat()).await;
    let first = write_all(&mut store.client, &[conf("shop/conf", "bad")]).await;
    let last = write_all(&mut store.client, &["/cfg/x=passing".to_owned()]).await;
    write_all(&mut store.client, &["/cfg/x=other".to_owned()]).await;
    store.live_on().await;
    for keys in ["", "-A"] {
        check(&store, "root", &format!("undo {first}..{last} {keys} --dry-run"), 0, &["bad -> good"]);
    }

    let bad = write_all(&mut store.client, &["/cfg/x=bad".to_owned()]).await;
    write_all(&mut store.client, &["/cfg/leak=new".to_owned()]).await;
    check(&store, "root", "forget /cfg/leak", 0, &[]);
    check(&store, "root", &format!("undo {bad}..{bad} --yes"), 0, &["bad -> other"]);
}

#[tokio::test]
async fn a_key_that_somebody_wrote_since_is_spared_and_the_undo_succeeds() {
    let mut store = shop_with(&[conf("shop/a", "1"), conf("shop/b", "1"), encrypted("shop/db", "x")]).await;
    let end = write_all(&mut store.client, &[deleted("configmaps"), deleted("secrets/shop")]).await;
    let anew = conf("shop/b", "theirs").replace(r#""uid":"b""#, r#""uid":"new""#);
    write_all(&mut store.client, &[anew, encrypted("shop/db", "reissued")]).await;
    store.live_on().await;

    for words in [format!("{}..{end}", end - 1), format!("--deleted --since {}", end - 2)] {
        let said =
            ["restores 1, overwrites 0, deletes 0, spares 2", "spared    /registry/configmaps/shop/b: a later write"];
        check(&store, "ann", &format!("undo {words} -n shop --dry-run"), 0, &said);
    }
    check(&store, "ann", "undo --deleted --since 1h -n shop --force --yes --no-wait", 0, &["wrote 1 key"]);
    assert!(text(&mut store.client, "configmaps/shop/b").await.contains("theirs"));
}

#[tokio::test]
async fn a_deletion_whose_version_is_dropped_gets_no_undo_command() {
    let mut store = shop_with(&[conf("shop/conf", "")]).await;
    let last = write_all(&mut store.client, &["/app/gone=1", "/app/gone"].map(str::to_owned)).await;
    store.client.put("compact_rev_key", last.to_string(), None).await.unwrap();
    store.client.compact(last, None).await.unwrap();

    for (line, part) in [("history /app/gone", "has no undo"), ("history --prefix /app/", "no undo for 1 change")] {
        let told = check(&store, "root", line, 0, &[part]);
        assert!(!told.contains("sternpost undo"), "{told}");
    }
}

#[tokio::test]
async fn a_secret_whose_value_is_not_kept_is_named_by_the_listings_and_by_its_own_undo() {
    let mut store = shop_with(&[conf("shop/conf", ""), secret("shop/db"), secret("blog/db")]).await;
    let end = write_all(&mut store.client, &["secrets/blog", "secrets/shop", "configmaps"].map(deleted)).await;
    let made = write_all(&mut store.client, &[secret("shop/new"), secret("shop/new").replace("cGFz", "bmV3")]).await;
    store.live_on().await;

    check(&store, "ann", "history -n shop", 0, &["/registry/secrets/shop/db  deleted (value not kept)"]);
    check(&store, "ann", "history -n shop --deleted", 0, &["(value not kept: db)"]);
    for words in [format!("{}..{end}", end - 2), "--deleted --since 1h".to_owned()] {
        let said = [", cannot restore 1\n", "restore   /registry/configmaps/shop/conf", "--history-plaintext-secrets"];
        let plan = check(&store, "ann", &format!("undo {words} -n shop --dry-run"), 1, &said);
        let lost = Vec::from_iter(plan.lines().filter_map(|line| line.strip_prefix("lost      ")?.split(':').next()));
        assert_eq!(lost, ["/registry/secrets/shop/db"], "{plan}");
    }

    // A creation goes back without any value.
    check(
        &store,
        "ann",
        &format!("undo {}..{made} -n shop --yes --no-wait", made - 1),
        0,
        &["delete    /registry/secrets"],
    );
}

#[tokio::test]
async fn the_objects_of_a_namespace_below_another_prefix_are_named_with_their_command() {
    let below = |prefix: &str, line: String| line.replace("/registry/", prefix);
    let route = below("/openshift.io/", stored("routes", "Route", "shop/web", json!({}), ""));
    let tenant = [namespace("kube-system"), namespace("shop"), conf("shop/conf", "")].map(|it| below("/tenant/", it));
    let mut store = shop_with(&[&[route], tenant.as_slice()].concat()).await;
    let others = ["/openshift.io/", "/tenant/configmaps/"].map(str::to_owned);
    write_all(&mut store.client, &[&[terminating("shop")], others.as_slice(), &[deleted("namespaces/shop")]].concat())
        .await;
    store.live_on().await;

    let undo = "undo ns/shop --etcd-prefix /registry --no-wait";
    check(&store, "ann", &format!("{undo} --dry-run"), 0, &[]);
    let said = check(&store, "root", &format!("{undo} --yes"), 1, &["withheld  /openshift.io/routes/shop/web"]);
    assert!(!said.contains("/tenant"), "{said}");
    check(&store, "root", &last_undo(&said), 0, &["restore   /openshift.io/routes/shop/web"]);
}

fn record(number: u8, status: &str) -> String {
    let path = format!("shop/sh.helm.release.v1.web.v{number}");
    stored("configmaps", "ConfigMap", &path, json!({"labels": {"status": status}}), "")
}

fn of_release(data: &str) -> String {
    let annotations = json!({"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop"});
    stored("configmaps", "ConfigMap", "shop/conf", json!({"annotations": annotations}), data)
}

#[tokio::test]
async fn the_deletions_of_an_uninstall_bring_back_the_record_that_helm_has_kept() {
    let mut store = shop_with(&[of_release(""), record(1, "deployed")]).await;
    let uninstall = [record(1, "uninstalling"), deleted("configmaps/shop/conf"), record(1, "uninstalled")];
    write_all(&mut store.client, &uninstall).await;
    store.live_on().await;

    let printed = last_undo(&check(&store, "ann", "history -n shop --deleted", 0, &[]));
    check(&store, "ann", &printed, 0, &["wrote 2 keys"]);
    assert!(text(&mut store.client, "configmaps/shop/sh.helm.release.v1.web.v1").await.contains("deployed"));
}

#[tokio::test]
async fn an_encrypted_secret_that_changed_within_a_run_of_helm_is_named_with_its_command() {
    let secrets = ["shop/db", "shop/theirs"].map(|path| encrypted(path, "good"));
    let mut store = shop_with(&[&[of_release("good"), record(1, "deployed")], secrets.as_slice()].concat()).await;
    let upgrade =
        [record(2, "pending-upgrade"), encrypted("shop/db", "bad"), of_release("bad"), record(1, "superseded")];
    write_all(&mut store.client, &upgrade).await;
    write_all(&mut store.client, &[record(2, "deployed")]).await;
    let printed = last_undo(&check(&store, "ann", "history -n shop", 0, &["of the Helm release shop/web"]));
    write_all(&mut store.client, &[encrypted("shop/theirs", "later")]).await;
    store.live_on().await;

    check(&store, "ann", &format!("{printed} --dry-run --except secret/db"), 0, &[]);
    let said =
        check(&store, "ann", &format!("{printed} --force"), 1, &["withheld  /registry/secrets/shop/db", "wrote 3"]);
    assert!(!said.contains("theirs"), "{said}");
    check(&store, "ann", &last_undo(&said), 0, &["put back  /registry/secrets/shop/db"]);
    check(&store, "ann", &printed, 0, &["nothing to write"]);
}

#[tokio::test]
async fn values_tell_the_objects_of_a_store_for_some_types_and_of_kcp() {
    for (prefix, folder) in [("/kubernetes.io/", ""), ("/registry/core/", "root/")] {
        let in_store =
            |line: String| line.replace("/registry/", prefix).replace("s/shop/", &format!("s/{folder}shop/"));
        let lease = |holder| stored("leases", "Lease", "shop/lock", json!({}), holder);
        let mut store = lived_in(prefix, &[conf("shop/conf", "good"), lease("first")].map(in_store)).await;
        let to = store.live_on().await;
        write_all(&mut store.client, &[conf("shop/conf", "bad"), lease("second")].map(in_store)).await;

        let plan = check(&store, "root", &format!("undo --prefix {prefix} --to {to} --changed --dry-run"), 0, &[]);
        assert!(plan.contains("shop/lock: a lease") && plan.contains("would write 1 key"), "{plan}");
        let printed = last_undo(&check(&store, "root", "history -n shop cm/conf", 0, &["good -> bad"]));
        check(&store, "root", &printed, 0, &["bad -> good"]);
    }
}

#[tokio::test]
async fn a_manifest_among_plain_keys_makes_no_cluster() {
    let manifest = conf("shop/conf", "").replace("/registry/", "/app/").replace(r#","uid":"conf""#, "");
    let mut store = lived_in("/other/", &[manifest, "/app/flags/colour=good".to_owned()]).await;
    let bad = write_all(&mut store.client, &["/app/flags/colour=bad".to_owned()]).await;
    check(&store, "root", &format!("undo {bad}..{bad} --prefix /app/ --yes"), 0, &["bad -> good"]);
}

#[tokio::test]
async fn a_gap_fails_the_undo_of_a_namespace_or_definition_only_if_it_may_hide_their_objects() {
    let definition = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
    let mut store =
        shop_with(&[object(definition, "", ""), object("example.com/widgets/shop/w", "", ""), secret("shop/db")]).await;
    let first = write_all(&mut store.client, &[deleted("example.com/"), deleted(definition)]).await;
    let began = write_all(&mut store.client, &[terminating("shop")]).await;
    write_all(&mut store.client, &[deleted("secrets/shop/db"), deleted("namespaces/shop")]).await;
    check(&store, "root", "forget --prefix /registry/secrets/", 0, &[]);

    for words in [format!("{began}..{began} -A"), "ns/shop".to_owned(), "--deleted --since 1h -n shop".to_owned()] {
        let said =
            check(&store, "ann", &format!("undo {words} --dry-run"), 1, &["restore   /registry/namespaces/shop"]);
        assert_eq!(said.matches("\nlost      /registry/secrets/: ").count(), 1, "{said}");
    }
    check(&store, "ann", &format!("undo {first}..{first} crd/widgets.example.com --dry-run"), 0, &["restores 1,"]);
}

#[tokio::test]
async fn what_is_not_kept_is_neither_called_missing_nor_offered_as_an_undo() {
    let mut store = shop_with(&[secret("shop/db")]).await;
    let lease = |holder| stored("leases", "Lease", "shop/lock", json!({}), holder);
    write_all(&mut store.client, &[lease("a")]).await;
    let then = store.client.put("/then", "", None).await.unwrap().header().unwrap().revision();
    write_all(&mut store.client, &[lease("b")]).await;
    store.client.delete("/registry/secrets/shop/db", None).await.unwrap();
    store.live_on().await;

    let said = check(&store, "ann", &format!("show -n shop lease/lock --at {then}"), 1, &["/registry/leases/"]);
    assert!(!said.contains("did not exist"), "{said}");
    for keys in ["-n shop secret/db".to_owned(), format!("-n shop --since {then}")] {
        let said = check(&store, "ann", &format!("history {keys}"), 0, &["the old value is not kept"]);
        assert!(!said.contains("sternpost undo"), "{said}");
    }
}

fn by_kubectl() -> Value {
    json!({"managedFields": [{"manager": "kubectl-patch", "operation": "Update"}]})
}

#[tokio::test]
async fn a_namespace_that_a_colleague_has_made_again_stays_theirs_and_gets_its_objects_back() {
    let mut store = shop_with(&[conf("shop/conf", "red"), conf("shop/retired", "old")]).await;
    write_all(&mut store.client, &[terminating("shop"), deleted("configmaps"), deleted("namespaces/shop")]).await;
    let anew =
        stored("namespaces", "Namespace", "shop", json!({}), "theirs").replace(r#""uid":"shop""#, r#""uid":"new""#);
    write_all(&mut store.client, &[anew]).await;

    check(&store, "ann", "undo ns/shop --except cm/retired --yes --no-wait", 0, &["wrote 1 key"]);
    assert!(text(&mut store.client, "namespaces/shop").await.contains("theirs"));
    assert!(text(&mut store.client, "configmaps/shop/conf").await.contains("red"));
}

#[tokio::test]
async fn what_a_person_has_added_to_the_objects_of_controllers_returns() {
    let account = stored("serviceaccounts", "ServiceAccount", "shop/default", json!({}), "");
    let mut store = shop_with(&[
        account.replace(r#""kind":"#, r#""imagePullSecrets":[{"name":"pull secrets"}],"kind":"#),
        stored("statefulsets", "StatefulSet", "shop/db", json!({}), ""),
        stored("persistentvolumeclaims", "PersistentVolumeClaim", "shop/data", controlled_by("StatefulSet", "db"), ""),
        stored("services/specs", "Service", "shop/outside", by_kubectl(), ""),
        stored("services/endpoints", "Endpoints", "shop/outside", by_kubectl(), "10.0.0.9"),
    ])
    .await;
    let blank = account.replace(r#""uid":"default""#, r#""uid":"new""#);
    let first = write_all(&mut store.client, &[deleted("serviceaccounts")]).await;
    let last = write_all(&mut store.client, &[blank, deleted("persistentvolumeclaims")]).await;
    write_all(&mut store.client, &[deleted("services/specs"), deleted("services/endpoints")]).await;

    let parts = ["restores 1, overwrites 1,", "/serviceaccounts/shop/default", "/persistentvolumeclaims/shop/data"];
    for words in [format!("{first}..{last}"), format!("--deleted --since {} --until {last}", first - 1)] {
        check(&store, "ann", &format!("undo {words} -n shop --dry-run"), 0, &parts);
    }
    check(&store, "ann", &format!("undo {first}..{first} -n shop --yes --no-wait"), 0, &["wrote 1 key"]);
    assert!(text(&mut store.client, "serviceaccounts/shop/default").await.contains("pull secrets"));
    check(
        &store,
        "ann",
        "undo -n shop svc/outside --dry-run",
        0,
        &["restore   /registry/services/endpoints/shop/outside"],
    );
}

#[tokio::test]
async fn a_key_that_ended_with_a_mistaken_lease_is_not_spared() {
    let mut store = lived_in("/app/", &["/app/a=good".to_owned()]).await;
    let lease = store.client.lease_grant(60, None).await.unwrap().id();
    let leased = store.client.put("/app/a", "bad", Some(etcd_client::PutOptions::new().with_lease(lease))).await;
    let bad = leased.unwrap().header().unwrap().revision();
    store.client.lease_revoke(lease).await.unwrap();

    check(&store, "ann", &format!("undo {bad}..{bad} /app/a --yes"), 1, &["--force"]);
    check(&store, "ann", &format!("undo {bad}..{bad} /app/a --yes --force"), 0, &["wrote 1 key"]);
    assert_eq!(store.client.get("/app/a", None).await.unwrap().kvs()[0].value(), b"good");
}

#[tokio::test]
async fn two_deletions_and_the_creation_between_them_are_undone_newest_first() {
    let mut store = lived_in("/app/", &["/app/a=good".to_owned()]).await;
    let first = store.client.delete("/app/a", None).await.unwrap().header().unwrap().revision();
    write_all(&mut store.client, &["/app/a=bad".to_owned()]).await;
    store.client.delete("/app/a", None).await.unwrap();

    for revision in (first..first + 3).rev() {
        check(&store, "ann", &format!("undo {revision}..{revision} /app/a --yes"), 0, &["wrote 1 key"]);
    }
    assert_eq!(store.client.get("/app/a", None).await.unwrap().kvs()[0].value(), b"good");
}

#[tokio::test]
async fn an_item_that_takes_the_place_of_a_removed_one_does_not_replace_it() {
    let hosts =
        |items: &[&str]| format!("/app/a={}", json!({"hosts": Vec::from_iter(items.iter().map(|n| json!({"n": n})))}));
    let mut store = lived_in("/app/", &[hosts(&["a", "b"])]).await;
    let bad = write_all(&mut store.client, &[hosts(&["a"])]).await;
    write_all(&mut store.client, &[hosts(&["a", "c"])]).await;
    check(&store, "ann", &format!("undo {bad}..{bad} /app/a --yes"), 1, &["conflict"]);
}
