//! Keeps a copy of some objects up to date, with a list and a watch: `cargo run --example watch`.

use std::collections::BTreeMap;

use sternpost::Keyspace;
use sternpost::typed::ObjectEvent;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir).open()?;
    let progress = keyspace.objects::<u8>("progress/");
    progress.create("paint", &0).await?;

    let list = progress.list();
    // The watch begins right behind the list, so it also gets the writes that are made in between.
    let mut watch = progress.watch_after(list.revision())?;
    let mut copy: BTreeMap<_, _> = list.map(|job| job.map(|job| (job.name, job.value))).collect::<Result<_, _>>()?;

    let painted = progress.modify("paint", |percent| *percent = 100).await?;
    progress.create("dry", &5).await?;
    progress.delete(&painted).await?;

    while watch.revision() < keyspace.revision() {
        // Without a runtime: `watch.next_event().wait()?`.
        match watch.next_event().await? {
            ObjectEvent::Created(job) | ObjectEvent::Updated(job) => copy.insert(job.name, job.value),
            ObjectEvent::Deleted { name, .. } => copy.remove(&name),
            _ => None,
        };
        println!("revision {}: {copy:?}", watch.revision());
    }
    assert_eq!(copy, BTreeMap::from([("dry".to_owned(), 5)]));
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
