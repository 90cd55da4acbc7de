//! The batches that `history` lists with their commands, and the edits that an undo must tell from the work of programs.

use etcd_client::PutOptions;

use super::connected;
use super::history::{object, write_all};
use super::last_change::{answer_late, check, deleted, follow_advice, text};

/// The metadata of an object whose `spec` one tool manages.
fn by(tool: &str) -> String {
    format!(r#","managedFields":[{{"manager":"{tool}","fieldsV1":{{"f:spec":{{}}}}}}]"#)
}

fn written(key: &str, tool: &str, spec: usize) -> String {
    object(key, &by(tool), &format!(r#","spec":{spec}"#))
}

#[tokio::test]
async fn an_add_on_neither_buries_a_change_nor_takes_its_command() {
    let (server, mut client) = connected().await;
    let status = |round| written("configmaps/a/status", "scaler", round);
    let since = write_all(&mut client, &[written("configmaps/a/dns", "kubectl-create", 1), status(0)]).await;
    write_all(&mut client, &[written("configmaps/a/dns", "kubectl-edit", 2)]).await;
    write_all(&mut client, &Vec::from_iter((1..=150).map(status))).await;
    let owned = by("agent") + r#","ownerReferences":[{"uid":"pod"}]"#;
    write_all(&mut client, &[object("a.io/links/a/pod", &owned, "")]).await;

    let limited = server.run("history -n a --limit 1").unwrap();
    assert!(limited.contains("spec: 1 -> 2") && !limited.contains("kubectl-create"), "{limited}");
    let told = server.run(&format!("history -n a --since {since}")).unwrap();
    assert!(told.contains("spec: 149 -> 150\nfolded: 149 earlier changes"), "{told}");
    assert!(told.lines().count() < 15 && !told.contains("links"), "{told}");
    assert_eq!(follow_advice(&server, &told), ["4..4 -n a configmaps/dns", "154..154 -n a configmaps/status"]);
    assert!(text(&mut client, "configmaps/a/dns").await.contains(r#""spec":1"#));
}

#[tokio::test]
async fn the_keys_of_a_revoked_lease_get_advice_and_no_command() {
    let (server, mut client) = connected().await;
    let lease = client.lease_grant(600, None).await.unwrap().id();
    client.put("/locks/a", "me", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    assert!(!server.run("history --prefix /locks/").unwrap().contains("--leased"));
    client.lease_revoke(lease).await.unwrap();

    let told = server.run("history --prefix /locks/").unwrap();
    assert!(told.contains("among them 1 deletion") && told.contains("`undo KEY --leased`"), "{told}");
    assert!(!told.contains("sternpost undo"), "{told}");
    check(&server, "/locks/a", 1, &["it had a lease"]);
    check(&server, "/locks/a --leased", 0, &["comes back without one"]);
}

#[tokio::test]
async fn each_command_follows_its_batch_and_covers_all_of_it_and_nothing_else() {
    let (server, mut client) = connected().await;
    let keys = ["clusterroles/reader", "configmaps/b/theirs", "configmaps/a/conf", "configmaps/a/other"];
    let since = write_all(&mut client, &keys.map(|key| written(key, "kubectl-create", 1))).await;
    let tools = ["kubectl-apply", "kubectl-edit", "kubectl-apply", "kubectl-patch"];
    write_all(&mut client, &Vec::from_iter(keys.iter().zip(tools).map(|(key, tool)| written(key, tool, 2)))).await;

    let told = server.run(&format!("history -n a --since {since}")).unwrap();
    let order = [
        "clusterroles/reader",
        "1 cluster-wide change",
        "a/conf",
        "by kubectl-apply:\n  sternpost undo 8",
        "a/other",
        "by kubectl-patch:",
    ];
    assert!(order.map(|part| told.find(part).expect(&told)).is_sorted() && !told.contains("theirs"), "{told}");
    assert_eq!(
        follow_advice(&server, &told),
        ["6..6 clusterroles/reader", "8..8 -n a configmaps/conf", "9..9 -n a configmaps/other"]
    );
    for (key, spec) in keys.into_iter().zip([1, 2, 1, 1]) {
        assert!(text(&mut client, key).await.contains(&format!(r#""spec":{spec}"#)), "{key}");
    }
}

#[tokio::test]
async fn a_printed_undo_of_deletions_spares_later_ones_and_revives_a_terminating_object() {
    let (server, mut client) = connected().await;
    let keys = ["configmaps/a/gone", "secrets/a/held", "secrets/a/leaked", "configmaps/a/retired"];
    let since = write_all(&mut client, &keys.map(|key| object(key, "", ""))).await;
    let marked = |key| object(key, r#","deletionTimestamp":"then""#, "");
    write_all(&mut client, &[marked(keys[1])]).await;
    let told = server.run(&format!("history --deleted --since {since}")).unwrap();
    assert!(told.contains("held (1 terminating)"), "{told}");

    write_all(&mut client, &[deleted(keys[0])]).await;
    let told = server.run(&format!("history --deleted --since {since}")).unwrap();
    write_all(&mut client, &[deleted(keys[1]), deleted(keys[2]), marked(keys[3])]).await;
    assert_eq!(follow_advice(&server, &told), ["--deleted --since 5 --until 7 -n a"]);
    for (key, is_alive) in keys.into_iter().zip([true, true, false, false]) {
        let stored = text(&mut client, key).await;
        assert_eq!(!stored.is_empty() && !stored.contains("deletionTimestamp"), is_alive, "{key}: {stored}");
    }
}

#[tokio::test]
async fn an_edit_of_a_terminating_object_is_a_conflict_and_the_writes_of_its_deletion_are_none() {
    let (server, mut client) = connected().await;
    // Each of three commands, with and without an edit, before and after the end of the deletion.
    for round in 0..12 {
        let (is_edited, has_ended) = (round % 2 == 0, round % 4 < 2);
        let key = format!("configmaps/n{round}x/conf");
        let marked = |grace: u8, finalizers: &str, size: u8| {
            let mark = format!(r#","deletionTimestamp":"in {grace}","deletionGracePeriodSeconds":{grace}"#);
            let metadata = format!(r#"{mark},"generation":{grace},"finalizers":[{finalizers}]"#);
            object(&key, &metadata, &format!(r#","spec":{size},"status":{grace}"#))
        };
        let since = write_all(&mut client, &[object(&key, "", r#","spec":1"#)]).await;
        let began = write_all(&mut client, &[marked(30, r#""a","b""#, 1)]).await;
        let size = if is_edited { 2 } else { 1 };
        write_all(&mut client, &[marked(30, r#""a","b""#, size), marked(5, r#""a""#, size)]).await;
        if has_ended {
            write_all(&mut client, &[deleted(&key)]).await;
        }

        let mut flags = match round / 4 {
            0 => format!("{began}..{began} -n n{round}x"),
            1 => format!("--deleted --since {since} -n n{round}x"),
            _ => format!("cm/conf -n n{round}x"),
        };
        if is_edited {
            let before = text(&mut client, &key).await;
            check(&server, &flags, 1, &["conflict: a later write changed spec (1 -> 2); --force"]);
            assert_eq!(text(&mut client, &key).await, before, "{flags}");
            flags += " --force";
        }
        check(&server, &flags, 0, &[]);
        let stored = text(&mut client, &key).await;
        assert!(stored.contains(r#""spec":1"#) && !stored.contains("deletionTimestamp"), "{flags}: {stored}");
    }
}

#[tokio::test]
async fn a_moment_restores_a_deleted_or_terminating_object_as_it_was_and_spares_a_living_one() {
    let (server, mut client) = connected().await;
    let keys = ["configmaps/a/gone", "configmaps/a/held", "configmaps/a/living"];
    let to = write_all(&mut client, &keys.map(|key| object(key, "", r#","spec":1"#))).await;
    write_all(&mut client, &keys.map(|key| object(key, "", r#","spec":2"#))).await;
    let marked = |size: u8| object(keys[1], r#","deletionTimestamp":"then""#, &format!(r#","spec":{size}"#));
    write_all(&mut client, &[deleted(keys[0]), marked(2), marked(3)]).await;

    check(&server, &format!("-n a --to {to}"), 0, &["spec: 3 -> 1"]);
    for (key, spec) in keys.into_iter().zip([1, 1, 2]) {
        let stored = text(&mut client, key).await;
        assert!(stored.contains(&format!(r#""spec":{spec}"#)) && !stored.contains("deletionTimestamp"), "{stored}");
    }
}

#[tokio::test]
async fn the_command_of_a_small_batch_names_its_objects_and_any_plan_can_leave_one_out() {
    let (server, mut client) = connected().await;
    let keys = ["configmaps/a/mistake", "configmaps/a/slip", "configmaps/a/theirs"];
    for (spec, tool) in [(1, "kubectl-create"), (2, "kubectl-apply")] {
        write_all(&mut client, &keys.map(|key| written(key, tool, spec))).await;
    }
    let told = server.run("history -n a --since 4").unwrap();
    let named = "5..7 -n a configmaps/mistake configmaps/slip configmaps/theirs";
    assert!(told.contains(&format!("  sternpost undo {named} --endpoints")), "{told}");

    let without_theirs = [
        "5..7 -n a cm/mistake cm/slip",
        "5..7 /registry/configmaps/a/mistake /registry/configmaps/a/slip",
        "5..7 -n a --except cm/theirs",
        "-n a --to 4 --changed --except /registry/configmaps/a/theirs",
    ];
    for words in without_theirs {
        let plan = check(&server, &format!("{words} --dry-run"), 0, &["would write 2 keys"]);
        assert!(!plan.contains("put back  configmaps/a/theirs"), "{plan}");
    }
    check(&server, "5..7 -n a --except cm/thiers", 1, &["cm/thiers has no history"]);
    check(&server, "-n a cm/mistake cm/slip cm/theirs", 2, &["several keys need revisions"]);

    check(&server, &format!("{named} --except cm/theirs"), 0, &["configmaps/a/theirs: it is given as --except"]);
    for (key, spec) in keys.into_iter().zip([1, 1, 2]) {
        assert!(text(&mut client, key).await.contains(&format!(r#""spec":{spec}"#)), "{key}");
    }
}

#[tokio::test]
async fn a_script_that_alternates_between_two_folders_gets_a_command_for_each() {
    let (server, mut client) = connected().await;
    let since = write_all(&mut client, &Vec::from_iter((0..12).map(|nth| format!("/app/old/{nth:02}=user")))).await;
    for nth in 0..12 {
        write_all(&mut client, &[format!("/app/new/{nth:02}=broken"), format!("/app/old/{nth:02}")]).await;
    }
    write_all(&mut client, &["/app/old/late=sign-up".to_owned()]).await;

    let told = server.run(&format!("history --prefix /app/ --since {since}")).unwrap();
    let (of_script, _) = told.rsplit_once("\n\n").unwrap();
    assert_eq!(follow_advice(&server, of_script), ["14..36 --prefix /app/new/", "15..37 --prefix /app/old/"]);
    assert_eq!(server.run("get --prefix /app/ --count-only").unwrap().trim(), "13");
}

#[tokio::test]
async fn every_listing_of_deletions_has_the_terminating_objects_in_their_place() {
    let (server, mut client) = connected().await;
    let keys = ["a", "b", "c", "d"].map(|name| format!("configmaps/n/{name}"));
    write_all(&mut client, &keys.each_ref().map(|key| object(key, "", ""))).await;
    let marked = |key| object(key, r#","deletionTimestamp":"then""#, "");
    write_all(&mut client, &[deleted(&keys[0]), marked(&keys[1]), deleted(&keys[2]), marked(&keys[3])]).await;

    let all = ["a  deleted", "b  terminating", "c  deleted", "d  terminating"];
    for (flags, first) in [("-v", 0), ("-v --since 7", 2), ("--limit 9", 0), ("--limit 3", 1), ("--limit 1", 3)] {
        let told = server.run(&format!("history -n n --deleted {flags}")).unwrap();
        let listed = Vec::from_iter(told.lines().filter_map(|line| Some(line.split_once("configmaps/n/")?.1)));
        assert_eq!(listed, all[first..], "{flags}");
    }
    let json = server.run("history -n n --deleted -o json").unwrap();
    let actions =
        Vec::from_iter(json.lines().filter_map(|line| line.strip_prefix(r#"{"action":""#)?.split('"').next()));
    assert_eq!(actions, ["deleted", "terminating", "deleted", "terminating"]);
}

#[tokio::test]
async fn every_command_stays_within_one_of_three_clusters() {
    let (server, mut client) = connected().await;
    let clusters = ["/a/", "/registry/", "/t/"];
    let in_each = |line: String| clusters.map(|cluster| line.replace("/registry/", cluster));
    let lines = ["namespaces/kube-system", "configmaps/shop/conf"].map(|key| in_each(object(key, "", "")));
    let since = write_all(&mut client, &lines.concat()).await;
    write_all(&mut client, &in_each(deleted("configmaps"))).await;

    for line in ["history -n shop", "undo --deleted --since 7", "undo --prefix / --to 7", "undo 8..10"] {
        assert!(server.run(line).unwrap_err().contains("several clusters; give one as --etcd-prefix"), "{line}");
    }
    assert!(server.run("history --prefix /t/ --etcd-prefix /a").unwrap_err().contains("outside --etcd-prefix /a"));
    check(&server, "9..9 -n shop --dry-run", 0, &["restore   configmaps/shop/conf"]);

    let told = server.run(&format!("history --deleted --since {since}")).unwrap();
    assert_eq!(told.matches("--until 10 -n shop --etcd-prefix").count(), 3, "{told}");
    for (nth, choice) in ["--prefix /a/", "--etcd-prefix /registry", "--prefix /t"].into_iter().enumerate() {
        follow_advice(&server, &server.run(&format!("history --deleted --since {since} {choice}")).unwrap());
        for (other, cluster) in clusters.into_iter().enumerate() {
            let found = client.get(format!("{cluster}configmaps/shop/conf"), None).await.unwrap();
            assert_eq!(found.count() == 1, other <= nth, "{cluster} after {choice}");
        }
    }
}

#[tokio::test]
async fn the_apiservers_own_apiservice_is_left_out() {
    let (server, mut client) = connected().await;
    let label = r#","labels":{"kube-aggregator.kubernetes.io/automanaged":"true"}"#;
    let service = object("apiregistration.k8s.io/apiservices/v1.a.io", label, "");
    let own = object("services/specs/default/kubernetes", &by("kube-apiserver"), "");
    write_all(&mut client, &[service, own.clone(), object("configmaps/a/conf", "", ""), deleted("")]).await;

    check(&server, "--deleted --since 1 --dry-run", 0, &["v1.a.io: the apiserver repairs it"]);
    assert_eq!(answer_late(&server, &mut client, "--deleted --since 1", &[own]).await.0, Some(0));
    assert_ne!(text(&mut client, "configmaps/a/conf").await, "");
}

#[tokio::test]
async fn an_autoscalers_replicas_stay_and_a_persons_are_a_conflict() {
    let (server, mut client) = connected().await;
    let web = |image: &str, replicas: u8, scaler: &str| {
        let managers = format!(
            r#","managedFields":[{{"manager":"helm","fieldsV1":{{"f:spec":{{"f:image":{{}}}}}}}},
            {{"manager":{scaler},"fieldsV1":{{"f:spec":{{"f:replicas":{{}}}}}}}}]"#
        );
        object("deployments/a/web", &managers, &format!(r#","spec":{{"image":"{image}","replicas":{replicas}}}"#))
    };
    let [helm, autoscaler, person] =
        [r#""helm","operation":"Apply""#, r#""keda","subresource":"scale""#, r#""kubectl","subresource":"scale""#];
    write_all(&mut client, &[web("good", 5, autoscaler), web("bad", 2, helm), web("bad", 3, person)]).await;
    check(&server, "3..3", 1, &["conflict: a later write changed spec.replicas (2 -> 3)"]);

    write_all(&mut client, &[web("bad", 8, autoscaler)]).await;
    check(&server, "3..3", 0, &["bad -> good"]);
    assert!(text(&mut client, "deployments/a/web").await.contains(r#""good","replicas":8"#));

    check(&server, "4..4", 0, &["spared    deployments/a/web: a later write of an autoscaler"]);
}

#[tokio::test]
async fn a_field_that_is_newer_than_our_tables_is_an_edit_even_if_it_is_false() {
    let (server, mut client) = connected().await;
    let field = |number: u8, content: &[u8]| [&[(number << 3) | 2, content.len() as u8], content].concat();
    let kind = field(1, &[field(1, b"apps/v1"), field(2, b"Deployment")].concat());
    let web = |spec: &[u8]| {
        [&b"k8s\0"[..], &kind, &field(2, &[field(1, &field(1, b"web")), field(2, spec)].concat())].concat()
    };
    // The replicas are field 1, and the last version has a field 99 of 0.
    for spec in [&b"\x08\x01"[..], b"\x08\x02", b"\x08\x02\x98\x06\x00"] {
        client.put("/registry/deployments/a/web", web(spec), None).await.unwrap();
    }

    check(&server, "-n a deploy/web -o patch", 1, &["does not know the name of a changed field"]);
    assert!(!check(&server, "-n a deploy/web", 0, &["spec.unknownField99"]).contains("replicas"));
    let stored = client.get("/registry/deployments/a/web", None).await.unwrap();
    assert!(!stored.kvs()[0].value().windows(3).any(|bytes| bytes == b"\x98\x06\x00"));
}
