//! docs/start/key-value-service.md, "Rust". It is only compiled: it calls whatever server has port 2379.

#[tokio::main]
async fn main() -> Result<(), etcd_client::Error> {
    let mut client = etcd_client::Client::connect(["localhost:2379"], None).await?;
    client.put("rust/colour", "blue", None).await?;
    let found = client.get("rust/colour", None).await?;
    println!("{}", found.kvs()[0].value_str()?);
    Ok(())
}
