//! The two programs of the crate's front page. As in rustdoc, each is the body of a function, with its hidden lines.

#[test]
fn the_first_example_runs() -> Result<(), Box<dyn std::error::Error>> {
    use sternpost::{Keyspace, Put};

    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    let keyspace = Keyspace::builder(dir).open()?;
    keyspace.put(Put::new("colour", "blue")?).wait()?;
    let colour = keyspace.get("colour")?;
    assert_eq!(colour.unwrap().value, "blue");
    Ok::<(), Box<dyn std::error::Error>>(())
}

#[test]
fn the_example_of_transactions_and_watches_runs() -> Result<(), Box<dyn std::error::Error>> {
    use sternpost::{Compare, Error, Keyspace, Put, Txn, WatchSpec};

    async fn repaint(keyspace: &Keyspace) -> Result<(), Error> {
        let red = keyspace.put(Put::new("colour", "red")?).await?.revision;
        let mut watch = keyspace.watch(WatchSpec::key("colour")?)?;

        // Write only if nobody else has written since.
        let swap = Txn::new()
            .when(Compare::mod_revision("colour", red)?)
            .then(Put::new("colour", "blue")?);
        assert!(keyspace.txn(swap).await?.succeeded);

        let batch = watch.next_batch().await?;
        assert_eq!(batch.events[0].value().unwrap(), "blue");

        // The old value stays readable until a compaction.
        assert_eq!(keyspace.get_at("colour", red)?.unwrap().value, "red");
        keyspace.compact(batch.revision).await?;
        assert!(matches!(keyspace.get_at("colour", red), Err(Error::Compacted { .. })));
        Ok(())
    }
    let keyspace = Keyspace::builder("/data").file_system(sternpost::fs::SimFs::new()).open()?;
    tokio::runtime::Builder::new_current_thread().build()?.block_on(repaint(&keyspace))?;
    Ok::<(), Box<dyn std::error::Error>>(())
}
