//! Which changes are listed, and which make a batch, as tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::tests::{change, columns, everything};
use crate::{BatchEntry, ChangeBatch, ChangeList, ChangeStory, KeySelection, KubeRegistry, pb};

#[test]
fn the_writes_of_kubernetes_are_not_listed() {
    for row in [
        "plain | a | b | listed",
        "plain | a | a | listed",
        "events/n/a | - | 'a':1 | hidden",
        "pods/n/a | - | 'a':1 | listed",
        "pods/n/a | - | opaque | hidden",
        "pods/n/a | 'metadata':{'ownerReferences':[{'controller':true}]} | - | hidden",
        "pods/n/a | 'kind':'Pod','status':{'phase':'Succeeded'} | - | hidden",
        "pods/n/a | 'status':1 | 'status':2 | hidden",
        "pods/n/a | 'a':1 | 'metadata':{'deletionTimestamp':'t'} | listed",
        "pods/n/a | 'metadata':{'deletionTimestamp':'t'} | - | hidden",
        "secrets/n/a | opaque | other | listed",
        "a.io/nets/n/a | - | 'metadata':{'ownerReferences':[{}],'managedFields':[{'manager':'agent'}]} | hidden",
        "a.io/nets/n/a | 'metadata':{'ownerReferences':[{}],'managedFields':[{'manager':'agent'}]} | - | hidden",
        "secrets/n/a | - | 'metadata':{'ownerReferences':[{}],'managedFields':[{'manager':'kubectl'}]} | listed",
        "secrets/n/a | 'metadata':{'ownerReferences':[{}],'managedFields':[{'manager':'helm'}]} | - | listed",
        "a.io/apiservices/a | 'metadata':{'labels':{'kube-aggregator.kubernetes.io/automanaged':'true'}} | - | hidden",
        "a.io/apiservices/a | 'metadata':{'labels':{'kube-aggregator.kubernetes.io/automanaged':'onstart'}} | - | listed",
        "jobs/n/a | - | 'metadata':{'ownerReferences':[{'controller':true}],'managedFields':[{'manager':'kubectl-create','fieldsV1':{'f:metadata':{'f:ownerReferences':{}}}}]} | listed",
        "jobs/n/a | 'metadata':{'ownerReferences':[{'controller':true}],'managedFields':[{'manager':'kubectl-create','fieldsV1':{'f:metadata':{'f:ownerReferences':{}}}}]} | - | listed",
        "jobs/n/a | 'metadata':{'ownerReferences':[{'controller':true}],'managedFields':[{'manager':'sternpost-undo','fieldsV1':{'f:metadata':{'f:ownerReferences':{}}}}]} | - | hidden",
        "jobs/n/a | 'metadata':{'ownerReferences':[{'controller':true}],'managedFields':[{'manager':'agent','fieldsV1':{'f:metadata':{'f:ownerReferences':{}}}},{'manager':'kubectl-label'}]} | - | hidden",
        "volumeattachments/a | 'a':1 | - | hidden",
        "serviceaccounts/n/default | - | 'a':1 | hidden",
        "serviceaccounts/n/default | 'a':1 | 'a':2 | listed",
        "minions/a | - | 'metadata':{'managedFields':[{'manager':'kubelet'}]} | hidden",
        "minions/a | 'metadata':{'managedFields':[{'manager':'kubelet'}]} | - | listed",
    ] {
        let [key, before, after, expected] = columns(row);
        assert_eq!(
            ChangeStory::new(change(key, before, after)).seems_by_user(&everything()),
            expected == "listed",
            "{row}"
        );
    }
}

/// Each change is second:tool:verb:key, and a second of `=` repeats the revision. A number is the key of a Helm release's
/// record, a name that of a ConfigMap, both in the namespace `n`. Any other object begins with a slash, and a plain key or
/// another cluster's with two.
fn entries(changes: &str, selection: &KeySelection) -> Vec<BatchEntry> {
    let mut entries = Vec::new();
    let mut moment = pb::Moment::default();
    for word in changes.replace(':', "|").split(' ') {
        let [second, tool, sign, name] = columns(word);
        if let Ok(second) = second.parse::<u64>() {
            moment = pb::Moment { revision: moment.revision + 1, time_ms: second * 1000 };
        }
        let key = match name.strip_prefix('/') {
            Some(key) if key.starts_with('/') => key.to_owned(),
            Some(key) => {
                format!("/registry/{}", key.replace("crds/", "apiextensions.k8s.io/customresourcedefinitions/"))
            }
            None if name.parse::<u8>().is_ok() => format!("/registry/secrets/n/sh.helm.release.v1.web.v{name}"),
            None => format!("/registry/configmaps/n/{name}"),
        };

        let metadata = match name.rsplit('/').next().unwrap() {
            "theirs" => "'managedFields':[{'manager':'flux'}]",
            "owner" => "'uid':'u'",
            "owned" => "'ownerReferences':[{'uid':'u'}]",
            "hook" => "'annotations':{'helm.sh/hook':'pre-upgrade'}",
            "chart" => "'annotations':{'meta.helm.sh/release-name':'web','meta.helm.sh/release-namespace':'n'}",
            _ if sign == "+" || sign == ">" => "'labels':{'status':'pending-upgrade'}",
            _ => "'labels':{'status':'deployed'}",
        };
        let [old, new] = [1, 2].map(|value| format!("'a':{value},'metadata':{{{metadata}}}"));
        let (before, after) = match sign {
            "+" => ("-", new.as_str()),
            "~" | ">" => (old.as_str(), new.as_str()),
            "!" => ("-", "k8s:enc:a"),
            "?" => ("k8s:enc:a", "k8s:enc:b"),
            "L" => ("leased", "leased"),
            _ => (old.as_str(), "-"),
        };
        let is_by_undo = tool == "sternpost-undo";
        let change = pb::Change { key: key.into(), moment: Some(moment), is_by_undo, ..change("", before, after) };
        let mut story = ChangeStory::new(change);
        story.changes.authors = vec![tool.to_owned()];
        entries.push(BatchEntry::of(&story, selection));
    }
    entries
}

fn batches(changes: &str, selection: &KeySelection) -> Vec<ChangeBatch> {
    let mut list = ChangeList::new(selection, 0, usize::MAX);
    list.add(entries(changes, selection));
    list.finish()
}

/// Each row has changes, and the revisions of their batches: with `-A` beyond the selection, and `+N` for folded changes.
#[track_caller]
fn check(selection: &KeySelection, rows: &[&str]) {
    for row in rows {
        let [changes, expected] = columns(row);
        let spelt = |batch: &ChangeBatch| {
            let folded = if batch.folded > 0 { format!("+{}", batch.folded) } else { String::new() };
            format!("{}{}{folded}", batch.revisions().unwrap(), if batch.is_wider { "-A" } else { "" })
        };
        assert_eq!(Vec::from_iter(batches(changes, selection).iter().map(spelt)).join(" "), expected, "{row}");
    }
}

#[test]
fn objects_share_a_batch_for_the_same_tool_or_action_in_one_place() {
    let rows = [
        "1:apply:~:a 1::-:b 2:apply:+:c | 2..2 1..1,3..3",
        "1:apply:~:a 1:apply:~:b 1:apply:~:a | 1..2 3..3",
        "1:apply:~:a 4:apply:~:b | 1..1 2..2",
        "0:apply:~:a 0:apply:~:b | 1..1 2..2",
        "1:apply:~:a 1:apply:~:/configmaps/m/a 1:apply:~:/clusterroles/a | 1..1 2..2 3..3",
        "1::-:a 1::-:/secrets/n/b 2:replace:+:a | 1..2 3..3",
        "1::-:a 1::-:theirs 1::-:/clusterroles/a 1::-:/persistentvolumes/a 1::-:b | 2..2 3..3 4..4 1..1,5..5",
        "1::?:a 1::-:a 1:apply:~:b 1::+:c | 1..1 2..2 3..3 4..4",
        "1::?:a 1::?:b 1::-:/clusterroles/a 1::-:/clusterroles/b | 1..1 2..2 3..3 4..4",
        "1::-:a 1:sternpost-undo:+:a 1::-:a | 1..1 2..2 3..3",
    ];
    check(&everything(), &rows);
}

#[test]
fn a_deletion_takes_the_later_ones_of_its_contents_and_dependents() {
    let rows = [
        "1:apply:+:a 2::-:/namespaces/n 3:edit:~:x 40::-:a | 1..1 3..3 2..2,4..4",
        "1::-:a 2::-:/namespaces/n 2::-:/namespaces/m | 1..1 2..2 3..3",
        "1::-:/namespaces/n 6::-:a 20:sternpost-undo:+:a 60::-:a | 1..2 3..3 4..4",
        "1::-:/namespaces/n 2:create:+:/namespaces/n 3::-:a | 1..1 2..2 3..3",
        "1::-:/crds/ws.a.io 1::-:/a.io/ws/n/a 9::-:/a.io/ws/m/a | 1..3",
        "1::-:/a.io/ws/owner 9::-:owned 9::-:a | 1..2 3..3",
    ];
    check(&everything(), &rows);
}

#[test]
fn a_run_of_helm_lasts_as_long_as_its_record_says() {
    let rows = [
        "1:helm:+:1 1:helm:~:1 2:helm:+:2 2:helm:~:chart 9:edit:~:x 99:helm:~:1 99:helm:~:2 | 1..2 5..5 3..4,6..7",
        "1::!:2 1:helm:~:chart 9:edit:~:x 99::?:1 99::?:2 | 3..3 1..2,4..5",
        "1::!:1 1::?:1 1:helm:+:hook 30:helm:+:chart 30::?:1 31::?:1 | 3..3 1..2,4..5 6..6",
        "1:helm:+:2 2:edit:~:chart 2::-:a 2::?:b 3:helm:~:2 | 2..2 3..3 4..4 1..1,5..5",
        "1:helm:+:2 9:helm:~:a 9:helm:~:chart 9:helm:~:2 | 2..2 1..1,3..4",
        "1:helm:+:2 2::-:chart 9::-:/secrets/n/chart 30:helm:~:2 | 3..3 1..2,4..4",
        "1:helm:+:2 1:helm:+:chart 1::-:chart 1::-:2 | 1..2 3..4",
        "1:helm:+:2 1:helm:>:2 1:helm:+:hook 30::-:hook 30:helm:~:2 31:helm:>:2 90::-:chart 90::-:1 90::-:2 | 3..3 4..4 1..2,5..5 6..9",
        "1::!:2 1::?:2 30:helm:~:chart 30::?:1 30::?:2 31::?:2 31::-:chart 31::-:2 | 1..5 6..8",
        "1:helm:+:2 1:helm:~:1 1:helm:~:2 1::-:1 1::-:chart | 1..3 4..5",
        "1:helm:+:2 9:sternpost-undo:~:1 9:sternpost-undo:~:chart | 1..1 2..3",
    ];
    check(&everything(), &rows);
}

#[test]
fn plain_keys_share_a_batch_only_in_a_series_of_one_action_that_nothing_else_in_their_folder_interrupts() {
    let series = |sign: &str, numbers: std::ops::Range<u8>| {
        Vec::from_iter(numbers.map(|nth| format!("1::{sign}://c/k{nth}"))).join(" ")
    };
    let [first, rest] = [series("~", 0..5), series("~", 5..10)];
    let rows = [
        "1::~://c/a 1::~://c/b 1::-://c/k1 1::-://c/k2 | 1..1 2..2 3..3 4..4",
        "1::~://c/a =::~://c/b 1::~://c/c =::~://c/d | 1..1 2..2",
        &format!("{first} {rest} | 1..10"),
        &format!("{} {} | 1..10 11..20", series("-", 0..10), series("+", 0..10)),
        &format!("{first} 1::+://o/1 {rest} | 6..6 1..11"),
        &format!("{first} 1::+://c/sub/1 {rest} | 6..6 1..5,7..11"),
        &format!(
            "{} | 1..19 2..20",
            Vec::from_iter((0..10).map(|nth| format!("1::+://new/{nth} 1::-://old/{nth}"))).join(" ")
        ),
        "1:sternpost-undo:+://c/a =:sternpost-undo:+://c/b 1:sternpost-undo:+://c/c 1:sternpost-undo:-://c/d | 1..3",
        &format!("{first} 1::L://c/leader {rest} | 1..5 7..11"),
        &format!("1::~://c/a {first} 1::~://c/b {rest} 1::~://c/c | 1..1 2..6 7..7 8..12 13..13"),
        &format!("{first} 1::?://c/k77 {rest} | 1..5 6..6 7..11"),
        &format!("{first} 1::~://c/beat 1::~://c/beat 1::~://c/beat {rest} | 1..5 6..6 7..7 8..8 9..13"),
    ];
    check(&everything(), &rows);
}

#[test]
fn no_batch_spans_two_clusters() {
    let store = everything().among(["/registry", "/t"].map(KubeRegistry::new).to_vec());
    let found = batches("1:apply:~:a 1:apply:~://t/configmaps/n/a 1::-:a =::-://t/configmaps/n/a =::-://u/a", &store);
    let expected = [
        "1..1 -n n configmaps/a --etcd-prefix /registry",
        "2..2 -n n configmaps/a --etcd-prefix /t",
        "3..3 -n n configmaps/a --etcd-prefix /registry",
        "3..3 -n n configmaps/a --etcd-prefix /t",
        "3..3 /u/a",
    ];
    let commands = Vec::from_iter(found.iter().map(|batch| batch.command(&store, "").unwrap()));
    assert_eq!(commands, expected.map(|words| format!("sternpost undo {words}")));
}

#[test]
fn a_namespace_also_lists_what_the_same_command_may_have_changed() {
    let namespace = KeySelection::namespace(everything().registry, "n");
    let rows = [
        "1::-:a 1::-:/clusterroles/a | 1..1 2..2-A",
        "1::-:a 6::-:/clusterroles/a | 1..1",
        "1:kubectl:~:a 1::-:/clusterroles/a | 1..1",
        "1:apply:~:a 1:apply:~:/configmaps/m/a 1:apply:~:b | 1..3",
        "1:helm:>:1 9::-:/roles/m/chart 9::-:/roles/m/a 30::-:/crds/chart 31::-:1 | 1..2,4..5-A",
    ];
    check(&namespace, &rows);
}

#[test]
fn a_recurring_change_is_folded_into_its_newest_repetition() {
    let orders = Vec::from_iter((1..=50).map(|nth| format!("{}::+://o/{nth}", nth * 9))).join(" ");
    let rows = [
        "1:bot:~:a 2:bot:~:a 2:kubectl:~:b 3:bot:~:a 4:bot:~:a 5:bot:~:a | 3..3 6..6+4",
        "1::~://c/a 2::~://c/a 3::~://c/a 4::~://c/a 5::~://c/a | 5..5+4",
        "1:bot:~:a 2:bot:~:a 3:bot:~:a 3:bot:~:b 4:bot:~:a 5:bot:~:a | 3..4 6..6+3",
        "1:kubectl:~:a 2:kubectl:~:a 3:kubectl:~:a 4:kubectl:~:a 5:kubectl:~:a | 1..1 2..2 3..3 4..4 5..5",
        "1::-:a 21::-:b 41::-:c 61::-:d 81::-:e | 1..1 2..2 3..3 4..4 5..5",
        &format!("{orders} | 50..50+49"),
    ];
    check(&everything(), &rows);
}

#[test]
fn a_batch_whose_beginning_was_not_read_has_no_undo() {
    let store = everything();
    let read = entries("1:apply:~:a 1:apply:~:b 1:apply:~:a 9:edit:~:a", &store);
    let mut list = ChangeList::new(&store, 0, usize::MAX);
    list.cut_at(read[0].moment);
    list.add(read);
    assert_eq!(Vec::from_iter(list.finish().iter().map(|batch| batch.revisions().is_some())), [false, true, true]);
}

#[test]
fn a_long_listing_is_not_held_and_a_long_batch_keeps_its_whole_undo() {
    let store = everything();
    let changes = |spell: fn(usize) -> String| entries(&Vec::from_iter((1..=9000).map(spell)).join(" "), &store);

    let mut list = ChangeList::new(&store, 0, 10);
    let mut taken = 0;
    for chunk in changes(|nth| format!("1::-://{nth}/a")).chunks(1000) {
        list.add(chunk.to_vec());
        taken += list.take_older().len();
    }
    assert!(taken > 4000);
    assert_eq!(taken + list.finish().len(), 9000);

    let mut list = ChangeList::new(&store, 0, 10);
    list.add(changes(|nth| format!("1::-://c/{nth}")));
    let [batch] = list.finish().try_into().unwrap();
    assert_eq!(
        (batch.entries.len(), batch.count, batch.revisions().unwrap().to_string()),
        (10, 9000, "1..9000".into())
    );
}
