//! docs/develop/library.md, "A server in a test".

#[tokio::test]
async fn my_test() -> Result<(), etcd_client::Error> {
    let server = sternpost::testing::Server::start().await;
    let mut client = etcd_client::Client::connect([server.endpoint()], None).await?;
    client.put("colour", "blue", None).await?;
    Ok(())
}
