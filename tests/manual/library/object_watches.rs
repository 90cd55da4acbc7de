//! Watches of objects: previous values, subsets and selectors.

use std::time::Duration;

use sternpost::typed::{ObjectError, ObjectEvent, ObjectWatch};
use sternpost::{BoxError, Error};

use crate::{new_keyspace, put};

fn next(watch: &mut ObjectWatch<u32>) -> String {
    match watch.next_event().wait() {
        Ok(ObjectEvent::Created(object)) => format!("created {} {}", object.name, object.value),
        Ok(ObjectEvent::Updated(object)) => format!("updated {} {}", object.name, object.value),
        Ok(ObjectEvent::Deleted { name, last, .. }) => format!("deleted {name} {:?}", last.map(|last| last.value)),
        Err(ObjectError::Undecodable { .. }) => "undecodable".to_owned(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_watch_of_a_subset_shows_the_previous_object() -> Result<(), BoxError> {
    let numbers = new_keyspace().objects::<u32>("n/");
    let mut watch = numbers.prefixed("a/").watch()?;
    numbers.put("ab/1", &9).wait()?;
    let first = numbers.put("a/1", &1).wait()?;
    let second = numbers.put("a/1", &2).wait()?;
    numbers.delete(&second).wait()?;

    assert_eq!((next(&mut watch), watch.previous()), ("created a/1 1".to_owned(), None));
    assert_eq!((next(&mut watch), watch.previous()), ("updated a/1 2".to_owned(), Some(first)));
    assert_eq!((next(&mut watch), watch.previous()), ("deleted a/1 Some(2)".to_owned(), Some(second)));
    Ok(())
}

#[test]
fn a_selector_creates_and_deletes_as_objects_begin_and_stop_to_match() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let mut watch = keyspace.objects::<u32>("n/").watch()?.matching(|object| object.value % 2 == 0);
    for value in ["1", "3", "2", "4", "5", "", "6", "", "8", "no number", "", "10"] {
        if value.is_empty() {
            keyspace.delete("n/a").wait()?;
        } else {
            put(&keyspace, "n/a", value);
        }
    }

    for wanted in [
        "created a 2",
        "updated a 4",
        "deleted a Some(4)",
        "created a 6",
        "deleted a Some(6)",
        "created a 8",
        "undecodable",
        "deleted a None",
        "created a 10",
    ] {
        assert_eq!(next(&mut watch), wanted);
    }
    assert_eq!(watch.revision(), keyspace.revision());
    Ok(())
}

#[test]
fn a_selector_ends_where_the_previous_object_is_compacted() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let matched = put(&keyspace, "n/a", "2");
    keyspace.compact(put(&keyspace, "n/a", "3").0).wait()?;
    put(&keyspace, "n/b", "2");

    let mut watch = keyspace.objects::<u32>("n/").watch_after(matched)?.matching(|object| object.value == 2);
    for _ in 0..2 {
        assert!(matches!(watch.next_event().wait(), Err(ObjectError::Store(Error::Compacted { .. }))));
        assert_eq!(watch.revision(), matched);
    }
    Ok(())
}

#[test]
fn progress_passes_the_events_that_a_selector_drops() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let watch = keyspace.objects::<u32>("n/").watch()?.matching(|_| false);
    let mut watch = watch.with_progress(Duration::from_millis(1));
    let last = put(&keyspace, "n/a", "1");

    while watch.revision() < last {
        assert_eq!(watch.next_event().wait()?, ObjectEvent::Progress(watch.revision()));
    }
    Ok(())
}
