//! The suite `namespace`: many applications in one Kubernetes namespace are relabelled, deleted and restored.

use crate::calls::client::{DELETE, deletion, put};
use crate::calls::command::Expected::{MoreLinesThan, Text};
use crate::calls::timer::{Outcome, Row, Timer, expect_count};
use crate::calls::values::managed_fields;
use crate::pb::etcdserverpb as pb;

const NAMESPACE_KEY: &str = "/registry/namespaces/shop";
const AT_ONCE: usize = 128;

/// The folder, API and kind of each object of an application. A controller writes the ReplicaSet, and a user the others.
const OBJECTS: [(&str, &str, &str); 4] = [
    ("deployments", "apps/v1", "Deployment"),
    ("replicasets", "apps/v1", "ReplicaSet"),
    ("services/specs", "v1", "Service"),
    ("configmaps", "v1", "ConfigMap"),
];

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    let applications = timer.keys() / 80;
    let client = timer.store.client.clone();
    client.put(NAMESPACE_KEY, &namespace("", "Active")).await?;
    client.put_each(AT_ONCE, objects(applications, 0)).await?;
    let first = client.revision().await? + 1;
    client.put_each(AT_ONCE, objects(applications, 1)).await?;
    let revisions = format!("{first}..{}", client.revision().await?);
    timer.settle().await?;

    let edited = 3 * applications;
    timer.command(Row::read("namespace: history"), &["history", "-n", "shop"], Text("by kubectl-label")).await?;
    timer
        .command(
            Row::read("namespace: history --limit 10"),
            &["history", "-n", "shop", "--limit=10"],
            MoreLinesThan(10),
        )
        .await?;
    let words = ["undo", &revisions, "-n", "shop", "--yes", "--no-wait"];
    timer
        .command(Row::write("namespace: undo FIRST..LAST, written"), &words, Text(&format!("wrote {edited} keys")))
        .await?;

    let before = client.revision().await?.to_string();
    client.put(NAMESPACE_KEY, &namespace(r#","deletionTimestamp":"2026-01-01T00:00:00Z""#, "Terminating")).await?;
    let deletions = objects(applications, 0).map(|put| pb::DeleteRangeRequest { key: put.key, ..Default::default() });
    let is_deleted = |reply: pb::DeleteRangeResponse| expect_count("deleted keys", reply.deleted, 1);
    client.call_each(DELETE, AT_ONCE, deletions, is_deleted).await?;
    is_deleted(client.call(DELETE, &deletion(NAMESPACE_KEY)).await?)?;
    timer.settle().await?;

    let all = 4 * applications + 1;
    let words = ["history", "-n", "shop", "--since", &before];
    timer.command(Row::read("namespace: history after its deletion"), &words, Text("deleted")).await?;
    let words = ["undo", "ns/shop", "--dry-run"];
    timer
        .command(Row::read("namespace: undo of its deletion, plan"), &words, Text(&format!("would write {all} keys")))
        .await?;
    let words = ["undo", "ns/shop", "--yes", "--no-wait"];
    timer
        .command(Row::write("namespace: undo of its deletion, written"), &words, Text(&format!("wrote {all} keys")))
        .await
}

fn namespace(more_metadata: &str, phase: &str) -> String {
    let metadata = format!(r#""name":"shop","uid":"shop"{more_metadata}"#);
    format!(r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{{metadata}}},"status":{{"phase":"{phase}"}}}}"#)
}

/// All objects, with the version as a label.
fn objects(applications: u64, version: u64) -> impl Iterator<Item = pb::PutRequest> {
    (0..applications).flat_map(move |number| {
        OBJECTS.map(|(folder, api, kind)| {
            let value = format!(r#"{{"apiVersion":"{api}","kind":"{kind}",{}}}"#, fields(kind, number, version));
            put(&format!("/registry/{folder}/shop/app-{number}"), &value)
        })
    })
}

fn fields(kind: &str, number: u64, version: u64) -> String {
    let mut metadata = format!(r#""name":"app-{number}","namespace":"shop","uid":"{kind}-{number}""#);
    let mut manager = "kubectl-label";
    if kind == "ReplicaSet" {
        let owner =
            format!(r#""apiVersion":"apps/v1","kind":"Deployment","name":"app-{number}","uid":"Deployment-{number}""#);
        metadata += &format!(r#","ownerReferences":[{{{owner},"controller":true}}]"#);
        manager = "kube-controller-manager";
    }
    let writer = managed_fields(manager, version, r#"{"f:metadata":{"f:labels":{"f:v":{}}}}"#);

    let address = format!("10.{}.{}.{}", 96 + (number >> 16), (number >> 8) % 256, number % 256);
    let spec = match kind {
        "Service" => format!(r#""clusterIP":"{address}","clusterIPs":["{address}"]"#),
        "ConfigMap" => String::new(),
        _ => r#""replicas":1"#.to_owned(),
    };
    format!(r#""metadata":{{{metadata},"labels":{{"v":"{version}"}},{writer}}},"spec":{{{spec}}}"#)
}
