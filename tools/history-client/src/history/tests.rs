//! Which changes are listed, and which make a batch, as tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use super::batches::WriteKind;
use crate::tests::{change, columns, everything};
use crate::{BatchEntry, ChangeBatches, ChangeStory, pb};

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

#[test]
fn a_batch_is_one_run_of_a_tool() {
    // Each change is second:tool:verb:key. A number is the key of a Helm release's record.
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
        "1:apply:+:/n/a 2::-:/namespaces/n 3:edit:~:x 40::-:/n/a | 1..1 3..3 2..2,4..4",
        "1::-:/namespaces/n 6::-:/n/a 20:sternpost-undo:+:/n/a 60::-:/n/a | 1..2 3..3 4..4",
        "1::-:a 20:helm:+:2 20:helm:+:a 20:helm:~:b 20:helm:~:2 | 1..1 2..5",
        "1:helm:+:2 1:helm:~:1 1:helm:~:2 20::-:1 20::-:2 | 1..3 4..5",
        "1::-:/namespaces/n 30:create:+:/namespaces/n 31:create:+:/n/a 60::-:/n/a | 1..1 2..3 4..4",
        "1::-:/namespaces/n 9:apply:~:/n/a 40::-:/n/a | 2..2 1..1,3..3",
        "1::+:a 1:apply:+:b 7::-:c | 1..2 3..3",
    ] {
        let [changes, expected] = columns(row);
        let mut batches = ChangeBatches::default();
        for (revision, word) in (1..).zip(changes.replace(':', "|").split(' ')) {
            let [second, tool, sign, key] = columns(word);
            batches.add(BatchEntry {
                key: format!("/sh.helm.release.v1.web.v{key}").into(),
                moment: pb::Moment { revision, time_ms: second.parse::<u64>().unwrap() * 1000 },
                managers: Vec::from_iter((key == "theirs").then(|| "other".to_owned())),
                kind: [
                    WriteKind::Creation,
                    WriteKind::Edit,
                    WriteKind::Deletion,
                    WriteKind::OpaqueEdit,
                    WriteKind::Progress,
                ]["+~-?>".find(sign).unwrap()],
                tool: tool.to_owned(),
            });
        }
        assert_eq!(batches.0.iter().map(|batch| batch.revisions.to_string()).collect::<Vec<_>>().join(" "), expected);
    }
}
