//! The undo of a namespace that is still being deleted, or that a tool has made again.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use kit::support::program::Run;
use kit::support::server::Server;

use super::connected;
use super::history::{object, write_all};
use super::last_change::{check, deleted, follow_advice, text};

const TERMINATING: &str = r#","deletionTimestamp":"then""#;

fn shop(metadata: &str) -> String {
    object("namespaces/shop", metadata, "").replace(r#""K""#, r#""Namespace""#)
}

fn conf(name: &str, metadata: &str) -> String {
    object(&format!("configmaps/shop/{name}"), metadata, "")
}

/// Runs an undo that must stop the deletion for this reason. Returns its output.
fn check_stops(server: &Server, reason: &str) -> String {
    let ended = server.client_command("undo ns/shop --yes").run();
    let said = ended.stdout + &ended.stderr;
    assert!(ended.status.code() == Some(1) && said.contains(reason), "{said}");
    assert!(said.contains("to finish, restart kube-controller-manager"), "{said}");
    said
}

#[tokio::test]
async fn the_undo_waits_for_the_end_of_a_deletion_and_restores_all_of_it() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[shop(""), conf("a", ""), conf("b", ""), shop(TERMINATING), deleted("configmaps/shop/a")])
        .await;

    let mut command = server.client_command("undo ns/shop --yes");
    let mut undo = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(undo.stderr.take().unwrap());
    let mut said = String::new();
    progress.read_line(&mut said).unwrap();
    assert_eq!(said, "waiting for the deletion of /registry/namespaces/shop to end: 1 object left\n");
    write_all(&mut client, &[deleted("configmaps"), deleted("namespaces")]).await;
    progress.read_to_string(&mut said).unwrap();

    assert_eq!(undo.wait_with_output().unwrap().status.code(), Some(0), "{said}");
    for key in ["namespaces/shop", "configmaps/shop/a", "configmaps/shop/b"] {
        assert_ne!(text(&mut client, key).await, "", "{key}");
    }
}

#[tokio::test]
async fn a_deletion_that_would_take_a_volumes_data_is_stopped_and_the_printed_step_finishes_the_undo() {
    let (server, mut client) = connected().await;
    let volume = object("persistentvolumes/disk", "", r#","spec":{"persistentVolumeReclaimPolicy":"Delete"}"#);
    let claim = object("persistentvolumeclaims/shop/data", "", r#","spec":{"volumeName":"disk"}"#);
    write_all(&mut client, &[shop(""), conf("a", ""), volume, claim, shop(TERMINATING)]).await;
    let said = check_stops(&server, "it may delete the data of /registry/persistentvolumeclaims/shop/data");

    write_all(&mut client, &[deleted("configmaps")]).await;
    let listing = "history namespaces/shop --deleted --since 5";
    assert!(said.contains(&format!("\n  sternpost {listing} --endpoints ")), "{said}");
    let told = server.run(listing).unwrap();
    write_all(&mut client, &[deleted("persistentvolumeclaims")]).await;

    assert_eq!(follow_advice(&server, &told), ["--deleted --since 5 --until 8 -n shop"]);
    assert_ne!(text(&mut client, "configmaps/shop/a").await, "");
    assert_eq!(text(&mut client, "persistentvolumeclaims/shop/data").await, "");
}

#[tokio::test]
async fn the_deletions_of_a_definition_have_an_undo_with_its_objects() {
    let (server, mut client) = connected().await;
    let keys = ["apiextensions.k8s.io/customresourcedefinitions/ws.a.io", "a.io/ws/shop/a"];
    write_all(&mut client, &[object(keys[0], "", ""), object(keys[1], "", ""), deleted("a.io")]).await;

    let told = server.run("history crd/ws.a.io --deleted --since 3").unwrap();
    assert!(follow_advice(&server, &told)[0].starts_with("--deleted --since 3 --until 4 "), "{told}");
    assert_ne!(text(&mut client, keys[1]).await, "");
}

#[tokio::test]
async fn a_deletion_that_a_finalizer_holds_is_stopped_and_its_range_is_not_undone_while_objects_are_missing() {
    let (server, mut client) = connected().await;
    let held = conf("held", &format!(r#"{TERMINATING},"finalizers":["a.io/slow"]"#));
    write_all(&mut client, &[shop(""), conf("held", ""), conf("late", ""), shop(TERMINATING), held]).await;
    check_stops(&server, "a finalizer holds /registry/configmaps/shop/held");

    write_all(&mut client, &[deleted("configmaps/shop/late")]).await;
    check(&server, "5..5 -n shop", 0, &["restore   configmaps/shop/late"]);
    check(&server, "5..5 -n shop", 0, &["nothing to write"]);
}

#[tokio::test]
async fn a_namespace_that_a_tool_has_made_again_gets_its_missing_objects_back() {
    let made_again = |line: String| line.replace(r#""uid":""#, r#""uid":"new-"#);
    let synced = object("secrets/shop/synced", "", r#","data":"same""#);
    for words in ["ns/shop", "-n shop", "ns/shop --deleted", "6..6 -n shop"] {
        let (server, mut client) = connected().await;
        write_all(&mut client, &[shop(""), conf("mine", ""), conf("unwanted", ""), synced.clone(), shop(TERMINATING)])
            .await;
        write_all(&mut client, &[deleted("configmaps"), deleted("secrets"), deleted("namespaces")]).await;
        write_all(&mut client, &[shop(""), synced.clone(), conf("unwanted", "")].map(made_again)).await;
        write_all(&mut client, &[deleted("configmaps/shop/unwanted")]).await;

        check(&server, words, 0, &["restore   configmaps/shop/mine", "wrote 1 key"]);
    }
}

#[tokio::test]
async fn a_deletion_is_stopped_before_an_operator_cleans_up() {
    for key in ["a.io/databases/shop/orders", "services/specs/shop/web"] {
        let (server, mut client) = connected().await;
        write_all(&mut client, &[shop(""), object(key, r#","finalizers":["a.io/drop"]"#, ""), shop(TERMINATING)]).await;
        check_stops(&server, &format!("a finalizer of /registry/{key} may delete something"));
    }
}

#[tokio::test]
async fn the_last_write_of_an_encrypted_namespace_may_be_the_mark_of_its_deletion() {
    let (server, mut client) = connected().await;
    let encrypted = |bytes: &str| format!("/registry/namespaces/shop=k8s:enc:aescbc:v1:one:{bytes}");
    write_all(&mut client, &[encrypted("a"), encrypted("b")]).await;

    check(&server, "ns/shop", 1, &["may still be terminating"]);
    check(&server, "ns/shop --force", 0, &["put back  namespaces/shop"]);
}

#[tokio::test]
async fn the_user_picks_between_the_deletion_of_a_remade_namespace_and_its_later_edit() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[shop(""), conf("mine", ""), shop(TERMINATING)]).await;
    write_all(&mut client, &[deleted("configmaps"), deleted("namespaces")]).await;
    let made_again =
        [shop(""), shop(r#","labels":{"a":"b"}"#)].map(|line| line.replace(r#""uid":""#, r#""uid":"new-"#));
    write_all(&mut client, &made_again).await;

    check(&server, "ns/shop", 1, &["4..4 restores its objects, and 8..8 undoes the edit"]);
    check(&server, "4..4 ns/shop", 0, &["restore   configmaps/shop/mine", "wrote 1 key"]);
    assert_eq!(follow_advice(&server, &server.run("history ns/shop").unwrap()), ["8..8 ns/shop"]);
}

#[tokio::test]
async fn the_first_deletion_of_a_namespace_has_no_object_of_its_second_life() {
    let (server, mut client) = connected().await;
    for life in ["first", "second"] {
        let both = conf("both", &format!(r#","labels":{{"life":"{life}"}}"#));
        write_all(&mut client, &[shop(""), conf(life, ""), both, shop(TERMINATING)]).await;
        write_all(&mut client, &[deleted("configmaps"), deleted("namespaces")]).await;
    }

    check(&server, "5..5 -n shop", 1, &["a later write created it anew, and another deleted it"]);
    check(&server, "5..5 -n shop --force", 0, &["restore   configmaps/shop/first", "wrote 3 keys"]);
    assert!(text(&mut client, "configmaps/shop/both").await.contains("first"));
}

#[tokio::test]
async fn an_undo_fails_if_the_namespace_of_some_objects_is_gone() {
    let (server, mut client) = connected().await;
    write_all(&mut client, &[shop(""), conf("a", ""), object("clusterroles/a", "", "")]).await;
    write_all(&mut client, &[deleted("configmaps"), deleted("clusterroles"), deleted("namespaces")]).await;

    check(&server, "5..6 -A", 1, &["restore   clusterroles/a", "it needs namespaces/shop, which is deleted"]);
}
