//! docs/develop/library.md, "Scans, watches and leases".

use sternpost::{BoxError, DeleteRange, Keyspace, Put, WatchSpec};

fn follow(keyspace: &Keyspace) -> Result<(), BoxError> {
    let scan = keyspace.scan_prefix("jobs/");
    let mut watch = keyspace.watch(WatchSpec::prefix("jobs/")?.starting_at(scan.revision().next()))?;

    let lease = keyspace.renewing_lease(10).wait()?; // renewed until dropped; `lost()` awaits its end
    keyspace.put(Put::new("jobs/1", "paint")?.with_lease(lease.id())).wait()?;
    keyspace.delete_range(DeleteRange::prefix("jobs/")?).wait()?;

    for event in watch.next_batch().wait()?.events {
        println!("{:?} {:?}", event.key(), event.value());
    }
    Ok(())
}

// The page's program ends here.

#[test]
fn the_program_runs() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir).open()?;
    follow(&keyspace)?;
    assert_eq!(keyspace.get_at("jobs/1", sternpost::Revision(2))?.unwrap().value, "paint");
    assert_eq!(keyspace.get("jobs/1")?, None);
    Ok(())
}
