//! docs/develop/library.md, "Kubernetes in a test". The page has no `ignore`.

#[ignore = "needs a kube-apiserver"]
#[tokio::test]
async fn my_controller() -> Result<(), Box<dyn std::error::Error>> {
    let mut kubernetes = sternpost::testing::Kubernetes::start().await?;
    // Any client takes the file kubernetes.kubeconfig().
    assert!(kubernetes.kubectl()?.args(["create", "configmap", "colour"]).status()?.success());

    kubernetes.cut_power().await?;
    assert!(kubernetes.keyspace().unwrap().get("/registry/configmaps/default/colour")?.is_some());
    Ok(())
}
