//! Copies of Kubernetes' objects with `dump` and `load`.

use etcd_client::Client;
use kit::support::program::Run;
use kit::support::server::Server;
use serde_json::json;

use super::connected;

async fn cluster() -> (Server, Client) {
    let (server, mut client) = connected(&[]).await;
    for (key, kind, name) in [("configmaps/shop/conf", "ConfigMap", "conf"), ("secrets/shop/plain", "Secret", "plain")]
    {
        let object =
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "shop", "name": name, "uid": "1"}});
        client.put(format!("/prod/{key}"), object.to_string(), None).await.unwrap();
    }
    client.put("/prod/secrets/vault/db", "k8s:enc:aescbc:v1:one:x", None).await.unwrap();
    (server, client)
}

fn load(server: &Server, dump: &str, prefix: &str) -> Result<String, String> {
    let file = server.scratch().join("dump.json");
    std::fs::write(&file, server.run(&format!("dump {dump}")).unwrap()).unwrap();
    server.run(&format!("load {} --prefix {prefix}", file.display()))
}

#[tokio::test]
async fn a_copy_into_another_namespace_is_refused_before_any_write() {
    let (server, _client) = cluster().await;
    let before = server.run("dump /").unwrap();
    for (old, new, cause) in [
        ("configmaps/shop/", "configmaps/copy/", "/prod/configmaps/copy/conf would hold the ConfigMap shop/conf"),
        ("secrets/vault/", "secrets/copy/", "would hold the encrypted object of /prod/secrets/vault/db"),
    ] {
        let said = load(&server, &format!("/prod/{old}"), &format!("/prod/{new}")).unwrap_err();
        assert!(said.contains("nothing was loaded") && said.contains(cause), "{said}");
    }
    assert_eq!(server.run("dump /").unwrap(), before);
    assert!(load(&server, "/prod/", "/staging/").unwrap().contains("wrote 3 keys"));
}

#[tokio::test]
async fn a_clone_can_lack_the_secrets() {
    let (server, _client) = cluster().await;
    let said = load(&server, "/prod/ --except secrets", "/staging/").unwrap();
    assert!(said.starts_with("create    /staging/configmaps/shop/conf\n1 to create"), "{said}");
    let said = load(&server, "/prod/ --except cm/conf --except /prod/secrets/vault/", "/test/").unwrap();
    assert!(said.starts_with("create    /test/secrets/shop/plain\n1 to create"), "{said}");

    let ended = server.client_command("dump /prod/ --except secrest").run();
    ended.check_refusal("--except secrest means none of the keys");
    assert_eq!(ended.stdout, "");
    assert_eq!(server.run("dump /prod/ --except pods"), server.run("dump /prod/"));
}
