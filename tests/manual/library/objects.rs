//! Typed objects under a prefix.

use std::collections::HashMap;

use sternpost::typed::{Encoding, Object, ObjectError, ObjectEvent};
use sternpost::{BoxError, Error, ErrorKind, LeaseId, Revision};

use crate::{new_keyspace, put};

#[test]
fn a_stale_write_gets_the_current_object() {
    let keyspace = new_keyspace();
    let scores = keyspace.objects::<Vec<u8>>("scores/");
    let first = scores.create("red", &vec![1]).wait().unwrap();
    assert_eq!(keyspace.get("scores/red").unwrap().unwrap().value, "[1]");

    let second = scores.modify("red", |scores| scores.push(2)).wait().unwrap();
    assert_eq!((second.create_revision, second.mod_revision, second.version), (2, 3, 2));
    assert_eq!(scores.get("red"), Ok(Some(second.clone())));

    let conflict = Err(ObjectError::Conflict(Box::new(second.clone())));
    assert_eq!(scores.create("red", &vec![]).wait(), conflict);
    assert_eq!(scores.update(&first).wait(), conflict);
    assert_eq!(scores.delete(&first).wait(), conflict);
    assert_eq!(scores.update(&second).wait().as_ref(), Ok(&second), "an unchanged value writes nothing");

    let third = scores.update(&Object::seen("red", 3, vec![3])).wait().unwrap();
    assert_eq!(scores.delete(&third).wait().as_ref(), Ok(&third));
    let missing = Err(ObjectError::NotFound { name: "red".to_owned() });
    assert_eq!(scores.update(&third).wait(), missing);
    assert_eq!(scores.modify("red", Vec::clear).wait(), missing);
}

#[test]
fn a_value_that_does_not_decode_names_its_key_and_ends_nothing() {
    let keyspace = new_keyspace();
    let numbers = keyspace.objects::<u8>("numbers/");
    let mut watch = numbers.watch().unwrap();
    put(&keyspace, "numbers/a", "many");
    put(&keyspace, b"numbers/\xff", "1");
    let good = numbers.create("b", &1).wait().unwrap();
    keyspace.delete("numbers/a").wait().unwrap();

    let complaint = watch.next_event().wait().unwrap_err().to_string();
    assert!(complaint.starts_with("cannot decode the key \"numbers/a\": "), "{complaint}");
    assert!(matches!(watch.next_event().wait(), Err(ObjectError::Undecodable { .. })));
    assert_eq!(watch.next_event().wait(), Ok(ObjectEvent::Created(good.clone())));
    let deleted = ObjectEvent::Deleted { name: "a".to_owned(), revision: Revision(5), last: None };
    assert_eq!(watch.next_event().wait(), Ok(deleted));

    let listed: Vec<_> = numbers.list().at_revision(4).map(Result::ok).collect();
    assert_eq!(listed, [None, Some(good), None]);
}

#[test]
fn a_value_that_would_not_be_read_back_is_refused() {
    let keyspace = new_keyspace();
    let refusal = keyspace.objects::<f64>("ratios/").create("a", &f64::NAN).wait();
    assert!(matches!(refusal, Err(ObjectError::Unencodable { .. })), "{refusal:?}");
    assert_eq!(keyspace.revision(), Revision(1));
}

#[test]
fn a_watch_resumes_behind_its_last_whole_revision_until_a_compaction() {
    let keyspace = new_keyspace();
    let numbers = keyspace.objects::<u8>("numbers/");
    let mut watch = numbers.watch().unwrap();
    let both = keyspace.try_transaction(|keys| ["a", "b"].iter().try_for_each(|name| numbers.put_in(keys, name, &1)));
    let revision = both.wait().unwrap().revision;

    let resumes = [(); 2].map(|()| watch.next_event().wait().map(|_| watch.revision()).unwrap());
    assert_eq!(resumes, [Revision(1), revision]);

    keyspace.compact(put(&keyspace, "other", "").0).wait().unwrap();
    let items: Vec<_> = numbers.watch_after(1).unwrap().into_iter().collect();
    assert!(matches!(items[..], [Err(ObjectError::Store(Error::Compacted { .. }))]), "{items:?}");
}

struct Text;

impl Encoding<String> for Text {
    fn encode(&self, value: &String) -> Result<Vec<u8>, BoxError> {
        Ok(value.clone().into())
    }

    fn decode(&self, bytes: &[u8]) -> Result<String, BoxError> {
        Ok(String::from_utf8(bytes.to_vec())?)
    }
}

#[test]
fn the_encoding_can_be_exchanged() {
    let keyspace = new_keyspace();
    let notes = keyspace.objects_with("", Text);
    notes.put("colour", &"blue".to_owned()).wait().unwrap();
    assert_eq!(keyspace.get("colour").unwrap().unwrap().value, "blue");
    assert_eq!(notes.list().next_back().unwrap().unwrap().value, "blue");
}

#[test]
fn an_object_keeps_its_lease_through_writes_and_ends_with_it() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let workers = keyspace.objects::<u32>("workers/");
    let lease = keyspace.lease_grant(None, 600).wait()?.id;

    let created = workers.create_with_lease("ada", &1, lease).wait()?;
    assert_eq!((created.lease(), workers.get("ada")?), (Some(lease), Some(created.clone())));
    assert!(matches!(workers.create_with_lease("ada", &1, lease).wait(), Err(ObjectError::Conflict(_))));
    assert_eq!(workers.update(&Object::seen("ada", created.mod_revision, 2)).wait()?.lease(), Some(lease));
    assert_eq!(workers.put("ada", &3).wait()?.lease(), Some(lease));

    // A new lease is a change, although the value is the same.
    assert_eq!(workers.put("bob", &1).wait()?.lease(), None);
    assert_eq!(workers.put_with_lease("bob", &1, lease).wait()?.version, 2);
    assert_eq!(workers.put_with_lease("bob", &1, lease).wait()?.version, 2);
    let detached = workers.put_with_lease("bob", &1, LeaseId(0)).wait()?;

    keyspace.lease_revoke(lease).wait()?;
    assert_eq!(workers.list().collect::<Result<Vec<_>, _>>()?, [detached]);
    assert_eq!(workers.create_with_lease("ada", &1, lease).wait(), Err(Error::LeaseNotFound(lease).into()));
    Ok(())
}

#[test]
fn a_subset_is_listed_and_counted_at_one_revision() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let pods = keyspace.objects::<u32>("pods/");
    let other = pods.create("shopping/1", &0).wait()?;
    for number in 10..40 {
        pods.create(&format!("shop/{number}"), &number).wait()?;
    }
    assert_eq!((pods.count()?, pods.prefixed("shop/").count()?, pods.prefixed("x").count()?), (31, 30, 0));

    let mut list = pods.prefixed("shop/").list().after("shop/11");
    assert_eq!(list.next().unwrap()?.name, "shop/12");
    assert_eq!(list.next_back().unwrap()?.name, "shop/39");
    pods.delete(&pods.get("shop/25")?.unwrap()).wait()?;
    pods.put("shopping/1", &1).wait()?;
    assert_eq!(pods.get_at("shopping/1", other.mod_revision)?, Some(other.clone()));

    keyspace.compact(keyspace.revision().0).wait()?;
    assert_eq!((list.remaining()?, list.count()), (26, 26));
    assert!(matches!(pods.get_at("shopping/1", other.mod_revision), Err(ObjectError::Store(Error::Compacted { .. }))));
    assert!(pods.list().at_revision(other.mod_revision).remaining().is_err());
    Ok(())
}

#[test]
fn a_closure_that_changes_nothing_keeps_the_stored_bytes() -> Result<(), BoxError> {
    #[derive(Debug, serde::Serialize, serde::Deserialize)]
    struct OldJob {
        tags: HashMap<String, u32>,
    }

    let keyspace = new_keyspace();
    let stored = put(&keyspace, "jobs/1", r#"{"tags": {"a": 1, "b": 2, "c": 3, "d": 4}, "tries": 3}"#);
    let jobs = keyspace.objects::<OldJob>("jobs/");
    jobs.modify("1", |_| ()).wait()?;
    jobs.compute("1", async |job| Ok::<_, BoxError>(job.map(|job| job.value))).wait()?;
    assert_eq!(keyspace.revision(), stored);

    jobs.modify("1", |job| job.tags.clear()).wait()?;
    assert_eq!(keyspace.get("jobs/1")?.unwrap().value, r#"{"tags":{}}"#);
    Ok(())
}

#[test]
fn compute_creates_changes_and_deletes() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let numbers = keyspace.objects::<u32>("n/");
    let set = |value| numbers.compute("a", move |_| std::future::ready(Ok::<_, BoxError>(value))).wait();

    let nothing = set(None)?;
    assert_eq!((nothing.revision, nothing.object, nothing.previous), (Revision(1), None, None));
    let created = set(Some(1))?;
    assert_eq!((&created.object, created.previous), (&numbers.get("a")?, None));
    let changed = set(Some(2))?;
    assert_eq!((&changed.object, changed.previous), (&numbers.get("a")?, created.object));

    let refusal = numbers.compute("a", async |_| Err::<_, BoxError>("not admitted".into())).wait().unwrap_err();
    assert_eq!(refusal.to_string(), "not admitted");
    let deleted = set(None)?;
    assert_eq!((deleted.revision, deleted.object, deleted.previous), (Revision(4), None, changed.object));
    Ok(())
}

#[test]
fn compute_attaches_a_lease_to_an_unchanged_value_too() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let names = keyspace.objects::<String>("n/");
    let lease = keyspace.lease_grant(None, 600).wait()?.id;
    let new = names.create("a", &"ada".to_owned()).wait()?.value;

    let computed = names.compute_with_lease("a", lease, async |_| Ok::<_, BoxError>(Some(new.clone()))).wait()?;
    assert_eq!(computed.object.unwrap().lease(), Some(lease));
    keyspace.lease_revoke(lease).wait()?;
    assert_eq!(names.get("a")?, None);
    Ok(())
}

#[test]
fn compute_runs_again_after_a_write_during_its_await_until_its_bound() -> Result<(), BoxError> {
    let numbers = new_keyspace().objects::<u32>("n/");
    let add_ten = numbers.compute("a", async |current| {
        let Some(current) = current else { return numbers.create("a", &1).await.map(|_| Some(0)) };
        Ok(Some(current.value + 10))
    });
    assert_eq!(add_ten.wait()?.object.unwrap().value, 11);

    let loser = numbers.compute("a", async |_| numbers.modify("a", |value| *value += 1).await.map(|_| None));
    assert_eq!(loser.wait(), Err(ObjectError::Contended { name: "a".to_owned() }));
    assert_eq!(numbers.get("a")?.unwrap().value, 1011);
    Ok(())
}

#[test]
fn a_deletion_checks_the_current_object_and_returns_its_own_revision() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let numbers = keyspace.objects::<u32>("n/");
    let stored = numbers.create("a", &1).wait()?;
    let delete_if = |wanted| {
        let check = move |object: &Object<u32>| if object.value == wanted { Ok(()) } else { Err("another".into()) };
        numbers.try_delete::<BoxError>("a", check).wait()
    };

    assert_eq!(delete_if(2).unwrap_err().to_string(), "another");
    let deletion = delete_if(1)?;
    assert_eq!((deletion.revision, deletion.last), (Revision(3), stored));
    assert!(matches!(delete_if(1).unwrap_err().downcast_ref(), Some(ObjectError::<u32>::NotFound { .. })));
    Ok(())
}

#[test]
fn only_an_error_of_the_store_has_a_kind() {
    let jobs = new_keyspace().objects::<u8>("jobs/");
    jobs.create("a", &1).wait().unwrap();

    assert_eq!(jobs.create("a", &1).wait().unwrap_err().kind(), None);
    assert_eq!(jobs.modify("b", |_| {}).wait().unwrap_err().kind(), None);
    assert_eq!(jobs.get_at("a", 99).unwrap_err().kind(), Some(ErrorKind::Future));
}

#[test]
fn an_equal_object_makes_no_revision_but_an_equal_put_does() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let beats = keyspace.objects::<u8>("beats/");
    let first = beats.put("a", &1).wait()?;

    beats.put("a", &1).wait()?;
    beats.update(&first).wait()?;
    keyspace.transaction(|keys| Ok(beats.put_in(keys, "a", &1)?)).wait()?;
    assert_eq!(keyspace.revision(), first.mod_revision);

    assert_eq!(put(&keyspace, beats.key("a"), "1"), first.mod_revision + 1);
    Ok(())
}

#[test]
fn a_transaction_reads_the_value_or_the_whole_object() -> Result<(), BoxError> {
    let keyspace = new_keyspace();
    let jobs = keyspace.objects::<u8>("jobs/");
    let job = jobs.put("a", &1).wait()?;

    let read = keyspace.transaction(|keys| Ok((jobs.get_in(keys, "a")?, jobs.object_in(keys, "a")?)));
    assert_eq!(read.wait()?.value, (Some(1), Some(job)));
    Ok(())
}
