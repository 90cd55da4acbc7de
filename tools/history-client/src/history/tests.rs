//! Which changes are listed, and which make a batch, as tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::tests::{change, columns, everything};
use crate::{BatchEntry, ChangeList, ChangeStory, KeySelection, pb};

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

/// Each change is second:tool:verb:key. A number is the key of a Helm release's record, a name that of a ConfigMap, both
/// in the namespace `n`. Any other key begins with a slash.
fn entries(changes: &str) -> Vec<BatchEntry> {
    let mut entries = Vec::new();
    for (revision, word) in (1..).zip(changes.replace(':', "|").split(' ')) {
        let [second, tool, sign, name] = columns(word);
        let key = match name.strip_prefix('/') {
            Some(key) => key.replace("crds/", "apiextensions.k8s.io/customresourcedefinitions/"),
            None if name.parse::<u8>().is_ok() => format!("secrets/n/sh.helm.release.v1.web.v{name}"),
            None => format!("configmaps/n/{name}"),
        };
        let (before, after) = match sign {
            "+" => ("-", "'a':1"),
            "~" => ("'a':1", "'a':2"),
            "*" => ("'spec':{'template':{'a':1}}", "'spec':{'template':{'a':2}}"),
            "?" => ("k8s:enc:a", "k8s:enc:b"),
            ">" => ("'a':1", "'metadata':{'labels':{'status':'pending-upgrade'}}"),
            _ if name.ends_with("mine") => ("'metadata':{'managedFields':[{'manager':'kubectl'}]}", "-"),
            _ if name.ends_with("theirs") => ("'metadata':{'managedFields':[{'manager':'other'}]}", "-"),
            _ if name.ends_with("charted") => {
                ("'metadata':{'annotations':{'meta.helm.sh/release-namespace':'n'}}", "-")
            }
            _ => ("'a':1", "-"),
        };
        let moment = Some(pb::Moment { revision, time_ms: second.parse::<u64>().unwrap() * 1000 });
        let mut story = ChangeStory::new(pb::Change { moment, ..change(&key, before, after) });
        story.changes.authors = vec![tool.to_owned()];
        entries.push(BatchEntry::of(&story, &everything()));
    }
    entries
}

/// The revisions of each batch, with `-A` if they reach beyond the selection, and a word for each folded line.
fn listed(changes: &str, selection: &KeySelection) -> String {
    let entries = entries(changes);
    let list = ChangeList::of(&entries, selection);
    let batches = list.batches.iter().map(|batch| {
        format!("{}{}", list.revisions(&batch.entries).unwrap(), if list.is_wider(&batch.entries) { "-A" } else { "" })
    });
    batches.chain(list.chatter_lines().iter().map(|_| "folded".to_owned())).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_batch_is_one_run_of_a_tool() {
    for row in [
        "1:apply:~:a 1::-:b 2:apply:+:c | 1..3",
        "1:apply:~:a 1:apply:~:b 1:apply:~:a | 1..2 3..3",
        "1:apply:~:a 60:apply:~:b | 1..1 2..2",
        "1:apply:~:a 1:edit:~:x 1:apply:~:b | 2..2 1..1,3..3",
        "1::-:a 1::-:b 2:replace:+:a 2:replace:+:b | 1..4",
        "1:create:+:a 2::-:a 60:create:+:a | 1..1 2..3",
        "1:helm:+:1 1:helm:~:1 2:helm:+:2 2:helm:~:a 9:edit:~:x 99:helm:~:1 99:helm:~:2 | 1..2 5..5 3..4,6..7",
        "1::+:2 1:helm:~:a 9:edit:~:x 99::~:1 99::~:2 | 3..3 1..2,4..5",
        "1::+:2 2:edit:~:x 3:helm:~:a | 2..2 1..1,3..3",
        "1:helm:+:2 2:helm:~:a 9000::-:b | 1..2 3..3",
        "1:helm:+:1 1:helm:~:1 2:helm:~:1 2::-:a 99::-:1 | 1..2 3..5",
        "1::-:a 2:edit:~:x 3:create:+:a | 2..2 1..1,3..3",
        "1::?:a 3::-:a 60::~:b 61::-:b | 1..2 3..3 4..4",
        "1:helm:+:2 1:helm:>:2 30:helm:~:a 30:helm:~:1 30:helm:~:2 31:helm:>:2 90::-:a 90::-:2 | 1..5 6..8",
        "1::+:2 1::?:2 30:helm:~:a 30::?:1 30::?:2 31::?:2 | 1..5 6..6",
        "1:helm:+:2 2::-:theirs 3:helm:~:2 | 2..2 1..1,3..3",
        "1:apply:+:a 2::-:/namespaces/n 3:edit:~:x 40::-:a | 1..1 3..3 2..2,4..4",
        "1::-:/namespaces/n 6::-:a 20:sternpost-undo:+:a 60::-:a | 1..2 3..3 4..4",
        "1::-:a 20:helm:+:2 20:helm:+:a 20:helm:~:b 20:helm:~:2 | 1..1 2..5",
        "1:helm:+:2 1:helm:~:1 1:helm:~:2 20::-:1 20::-:2 | 1..3 4..5",
        "1::-:/namespaces/n 30:create:+:/namespaces/n 31:create:+:a 60::-:a | 1..1 2..3 4..4",
        "1::-:/namespaces/n 9:apply:~:a 40::-:a | 2..2 1..1,3..3",
        "1::+:a 1:apply:+:b 7::-:c | 1..2 3..3",
        "1::+:a 2::-:/namespaces/n | 1..1 2..2",
        "1::-:a 2::-:/namespaces/n | 1..2",
        "1::-:/namespaces/n 2:create:+:/namespaces/n 3::-:/namespaces/n | 1..1 2..2 3..3",
        "1:apply:~:a 2::-:/namespaces/n 3:create:+:/namespaces/n 4:apply:+:b | 1..1 2..2 3..3 4..4",
        "1::?:a 1:apply:~:b | 1..2",
        "1::-:x 6::?:a 6:apply:~:b | 1..1 2..3",
        "1:helm:+:2 2::?:/secrets/m/a 3:helm:~:2 | 2..2 1..1,3..3",
        "1:apply:~:a 1:apply:~:/configmaps/m/a | 1..1 2..2",
        "1::-:/crds/ws.a.io 1::-:/a.io/ws/n/a 9::-:/a.io/ws/m/a | 1..3",
    ] {
        let [changes, expected] = columns(row);
        assert_eq!(listed(changes, &everything()), expected, "{row}");
    }
}

#[test]
fn a_namespace_lists_its_batches_whole_and_nothing_of_another() {
    let namespace = KeySelection::namespace(everything().registry, "n");
    for row in [
        "1::-:a 1::-:/clusterroles/a | 1..2-A",
        "1::-:/clusterroles/a 1::-:a | 1..2-A",
        "1::-:a 6::-:/clusterroles/a | 1..1",
        "1::-:mine 1::-:/clusterroles/mine | 1..2-A",
        "1::-:a 1::-:/clusterroles/a 1::-:/rolebindings/m/a 1::-:/clusterrolebindings/a 1::-:b | 1..2,4..5-A",
        "1:apply:~:a 1:apply:~:/configmaps/m/a 1:apply:~:b | 1..3",
        "1:apply:~:/clusterroles/a 1:edit:~:/configmaps/m/a 1:apply:~:b | 1..1,3..3-A",
        "1:apply:~:a 6:apply:~:/clusterroles/a 6:apply:~:/configmaps/m/a | 1..1",
        "1:helm:>:1 9::-:/roles/m/charted 30::-:/crds/charted 31::-:1 | 1..4-A",
    ] {
        let [changes, expected] = columns(row);
        assert_eq!(listed(changes, &namespace), expected, "{row}");
    }
}

#[test]
fn the_deletions_of_an_add_on_stay_out_of_a_persons_batch() {
    let chatter = "1:other:~:x 2:other:~:x 3:other:~:x 4:other:~:x 5:other:~:x";
    for deletions in [
        "9::-:mine 9::-:theirs",
        "9::-:mine 9::-:/a.io/handles/theirs",
        "9::-:/a.io/handles/theirs 9::-:mine",
        "9::-:/a.io/handles/theirs 9::-:/namespaces/mine",
    ] {
        assert_eq!(listed(&format!("{chatter} {deletions}"), &everything()), "6..6 7..7 folded", "{deletions}");
        // A person may delete the objects of several tools with one command.
        assert_eq!(listed(deletions, &everything()), "1..2", "{deletions}");
    }
}

#[test]
fn a_batch_names_the_other_namespaces_that_its_tool_wrote_at_the_time() {
    let namespace = KeySelection::namespace(everything().registry, "n");
    let entries = entries("1:kubectl:~:a 1:kubectl:~:/secrets/m/a 1:helm:~:/secrets/o/a 9:kubectl:~:/secrets/p/a");
    let list = ChangeList::of(&entries, &namespace);
    assert_eq!(Vec::from_iter(list.neighbours(&list.batches[0])), ["m"]);
}

#[test]
fn only_the_recurring_batches_of_an_add_on_are_folded() {
    for row in [
        "1:bot:~:a 2:bot:~:a 2:kubectl:~:b 3:bot:~:a 4:bot:~:a 5:bot:~:a | 3..3 folded",
        "1:bot:~:a 2:bot:~:a 2::?:/secrets/n/b 3:bot:~:a 4:bot:~:a 5:bot:~:a | 3..3 folded",
        "1:bot:+:a 21:bot:+:b 41:bot:+:c 61:bot:+:d 81:bot:+:e | folded",
        "1::?:a 2::?:a 3::?:a 4::?:a 5::?:a | folded",
        "1:ci:~:a 2:ci:~:a 3:ci:~:a 4:ci:~:a 5:ci:~:a 9000:ci:~:a | 6..6 folded",
        "1:bot:~:a 2:bot:~:a 3:bot:~:a 4:bot:~:a 5:bot:~:a 6:bot:~:a 6:bot:~:/secrets/n/b | 6..7 folded",
        "1:kubectl:~:a 2:kubectl:~:a 3:kubectl:~:a 4:kubectl:~:a 5:kubectl:~:a | 1..1 2..2 3..3 4..4 5..5",
        "1:ci:*:a 2:ci:*:a 3:ci:*:a 4:ci:*:a 5:ci:*:a | 1..1 2..2 3..3 4..4 5..5",
        "1:ci:~:a 2:ci:~:a 3:ci:~:a 4:ci:~:a 4000:ci:~:a | 1..1 2..2 3..3 4..4 5..5",
        "1::-:a 21::-:b 41::-:c 61::-:d 81::-:e | 1..1 2..2 3..3 4..4 5..5",
    ] {
        let [changes, expected] = columns(row);
        assert_eq!(listed(changes, &everything()), expected, "{row}");
    }
}
