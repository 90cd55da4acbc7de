//! docs/develop/embedded-server.md.

use sternpost::Put;
use sternpost::embed::Server;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let server = Server::builder(&dir)
        .listen("http://127.0.0.1:0") // port 0 takes a free port
        .flag("--auto-compaction-retention=1h")
        .start()
        .await?;

    server.keyspace().put(Put::new("greeting", "hello")?).await?;
    println!("etcdctl --endpoints={} get greeting", server.endpoint());

    server.shutdown().await?;
    Ok(())
}

// The page's program ends here.

#[test]
fn the_program_runs() {
    main().unwrap();
}
