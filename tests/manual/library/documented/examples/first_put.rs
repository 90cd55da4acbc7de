//! Opens a keyspace, writes a key, and finds it again after a restart: `cargo run --example first_put`.

use sternpost::{Keyspace, Put};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;

    let keyspace = Keyspace::builder(&dir).open()?;
    // When `wait` returns, the write is on the disk. Async code writes `.await` instead.
    let reply = keyspace.put(Put::new("colour", "blue")?).wait()?;
    println!("wrote revision {}", reply.revision);
    keyspace.close()?;

    let keyspace = Keyspace::builder(&dir).open()?;
    let colour = keyspace.get("colour")?.ok_or("the key is gone")?;
    println!("the colour is {}", str::from_utf8(&colour.value)?);
    assert_eq!(colour.value, "blue");
    assert_eq!(colour.mod_revision, reply.revision.0);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
