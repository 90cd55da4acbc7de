//! Typed objects under a prefix.

use sternpost::typed::{Encoding, Object, ObjectError, ObjectEvent};
use sternpost::{BoxError, Error, Revision};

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
