//! The sources and kinds of errors.

use std::error::Error as StdError;
use std::num::ParseIntError;

use sternpost::fs::{FileSystem, RealFs};
use sternpost::{BoxError, Error, ErrorKind, Keyspace, Options, UpdateError};

use crate::{new_keyspace, put};

fn kind_of_source(error: &dyn StdError) -> Option<ErrorKind> {
    error.source()?.downcast_ref::<Error>().map(Error::kind)
}

#[test]
fn the_error_of_the_store_is_the_source() {
    let keyspace = new_keyspace();
    keyspace.close().unwrap();

    let of_object = keyspace.objects::<u32>("n/").get("a").unwrap_err();
    assert_eq!(kind_of_source(&of_object), Some(ErrorKind::Stopped));
    let of_transaction = keyspace.transaction(|keys| Ok(keys.get("a")?)).wait().unwrap_err();
    assert_eq!(kind_of_source(&of_transaction), Some(ErrorKind::Stopped));
    assert_eq!([of_object.kind(), of_transaction.kind()], [Some(ErrorKind::Stopped); 2]);
    assert_eq!(kind_of_source(&*of_transaction.flatten()), Some(ErrorKind::Stopped));
}

#[test]
fn flatten_gives_the_error_of_the_closure() {
    let aborted = new_keyspace().transaction(|_| Ok("x".parse::<u32>()?)).wait().unwrap_err();
    assert_eq!(aborted.kind(), None);
    assert!(aborted.flatten().is::<ParseIntError>());
    assert_eq!(UpdateError::<BoxError>::Conflict.flatten().downcast_ref(), Some(&<UpdateError>::Conflict));
}

#[test]
fn a_second_open_in_one_process_names_the_handles_that_hold_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Keyspace::builder(&dir).options(Options::for_volume(0));
    let forgotten = builder.clone().open().unwrap().objects::<u32>("n/");

    let refusal = builder.clone().open().unwrap_err();
    let text = refusal.to_string();
    assert!(text.contains("this process holds it") && text.contains("Objects"), "{text}");
    assert_eq!(kind_of_source(&refusal), Some(ErrorKind::Locked));

    // A lock that the library has not taken counts as another process's, although the note has this process's id.
    drop(forgotten);
    let stranger = std::fs::File::open(dir.path().join("lock")).unwrap();
    stranger.lock().unwrap();
    let refusal = builder.open().unwrap_err();
    assert!(refusal.to_string().contains("another process holds it"), "{refusal}");
    assert!(refusal.to_string().contains(&RealFs.process_id().to_string()), "{refusal}");
    assert_eq!(refusal.error().kind(), ErrorKind::Locked);
}

#[test]
fn a_second_open_is_refused_although_the_lock_file_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Keyspace::builder(&dir).options(Options::for_volume(0));
    let lock_file = dir.path().join("lock");

    // The first start creates the folder of the WAL, and the second finds it.
    for key in ["created", "reopened"] {
        let keyspace = builder.clone().open().unwrap();
        std::fs::remove_file(&lock_file).unwrap();
        assert_eq!(builder.clone().open().unwrap_err().kind(), ErrorKind::Locked);

        put(&keyspace, key, "");
        keyspace.close().unwrap();
    }
    assert_eq!(builder.clone().open().unwrap().scan_prefix("").count(), 2);

    // This is all that another process holds after the deletion.
    let stranger = std::fs::File::open(dir.path().join("segments")).unwrap();
    stranger.lock().unwrap();
    std::fs::remove_file(&lock_file).unwrap();
    let refusal = builder.open().unwrap_err();
    assert!(refusal.to_string().contains("another process holds it"), "{refusal}");
    assert!(!lock_file.exists());
}

#[test]
fn an_io_error_keeps_the_systems_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let refusal = Keyspace::builder(file.path().join("below")).open().unwrap_err();

    let Some(Error::Io { cause, .. }) = refusal.source().unwrap().downcast_ref() else { panic!("{refusal:?}") };
    assert_eq!(cause.kind(), std::io::ErrorKind::NotADirectory);
    let system = refusal.source().unwrap().source().unwrap().downcast_ref::<std::io::Error>().unwrap();
    assert_eq!(system.raw_os_error(), Some(20));
}
