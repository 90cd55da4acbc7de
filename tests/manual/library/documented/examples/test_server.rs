//! Tests a client of the etcd API against a power cut of its server: `cargo run --example test_server`.

use etcd_client::Client;
use sternpost::testing::Server;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut server = Server::builder().simulated_disk().start().await?;
    let mut client = Client::connect([server.endpoint()], None).await?;
    client.put("colour", "blue", None).await?;

    server.crash().await;
    assert!(client.put("colour", "red", None).await.is_err());
    println!("{} has lost power, and a put fails", server.endpoint());

    server.restart().await?;
    // The first call may still report the broken connection.
    let reply = match client.get("colour", None).await {
        Ok(reply) => reply,
        Err(_) => client.get("colour", None).await?,
    };
    assert_eq!(reply.kvs()[0].value(), b"blue");
    println!("the server is back, with the acknowledged put");
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
