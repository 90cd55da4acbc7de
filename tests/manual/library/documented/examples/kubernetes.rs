//! Tests against a real kube-apiserver whose store loses power: `cargo run --example kubernetes`.
//!
//! It needs `kube-apiserver` and `kubectl`, in `KUBEBUILDER_ASSETS` or on the `PATH`. Any client takes the kubeconfig.

use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use serde_json::{Value, json};
use sternpost::testing::Kubernetes;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";

/// Sends an object to a path. The error is kubectl's complaint.
fn send(kubernetes: &Kubernetes, verb: &str, path: &str, object: &Value) -> Result<Value, Box<dyn Error>> {
    let mut kubectl = kubernetes.kubectl()?;
    kubectl.args([verb, "--raw", &format!("{DEPLOYMENTS}{path}"), "-f", "-"]);
    let mut running = kubectl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    write!(running.stdin.take().ok_or("no input")?, "{object}")?;

    let output = running.wait_with_output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut kubernetes = Kubernetes::start().await?;
    let labels = json!({"app": "web"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web:1"}]}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": pod});
    let created = send(&kubernetes, "create", "", &json!({"metadata": {"name": "web"}, "spec": spec}))?;

    let since = created["metadata"]["resourceVersion"].as_str().ok_or("no resourceVersion")?;
    let watch = format!("{DEPLOYMENTS}?watch=1&timeoutSeconds=120&resourceVersion={since}");
    let mut watch = kubernetes.kubectl()?.args(["get", "--raw", &watch]).stdout(Stdio::piped()).spawn()?;
    let events = BufReader::new(watch.stdout.take().ok_or("no output")?).lines();
    let mut events = events.map(|line| Ok::<Value, Box<dyn Error>>(serde_json::from_str(&line?)?));

    let mut wanted = created.clone();
    wanted["spec"]["replicas"] = json!(3);
    let mut scaled = send(&kubernetes, "replace", "/web", &wanted)?;
    assert_eq!(events.next().ok_or("the watch has ended")??["object"], scaled);

    let refusal = send(&kubernetes, "replace", "/web", &created).unwrap_err().to_string();
    assert!(refusal.contains("(Conflict)"), "{refusal}");
    println!("an update from an old resourceVersion gets 409");

    kubernetes.cut_power().await?;
    let stored = kubernetes.keyspace().ok_or("the store is down")?.get("/registry/deployments/default/web")?;
    assert_eq!(stored.ok_or("it is lost")?.mod_revision.to_string(), scaled["metadata"]["resourceVersion"]);

    // No controller runs, so the test reports the status itself.
    scaled["status"] = json!({"observedGeneration": scaled["metadata"]["generation"]});
    send(&kubernetes, "replace", "/web/status", &scaled)?;
    let seen = events.next().ok_or("the watch has ended")??;
    assert_eq!([&seen["object"]["metadata"]["generation"], &seen["object"]["status"]["observedGeneration"]], [2, 2]);
    println!("the watch from before the power cut sees observedGeneration 2");

    watch.kill()?;
    watch.wait()?;
    Ok(())
}
