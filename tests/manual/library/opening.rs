//! The builder's settings, and each reason for which it refuses a directory.

use std::path::Path;
use std::time::Duration;

use sternpost::environment::Environment;
use sternpost::fs::sim::{CrashStyle, Fault, FaultKind};
use sternpost::fs::{FileSystem, OpenMode, SimFs};
use sternpost::reply::RevisionPair;
use sternpost::{COMMAND_BYTES_MAX, Error, ErrorKind, HistoryPolicy, Keyspace, OpenError, Options, Put};
use storage::{MemberDirectory, MemberId};

use crate::{builder_on, put};

/// A disk with a closed keyspace that has one key.
fn used_disk() -> SimFs {
    let disk = SimFs::new();
    let keyspace = builder_on(&disk).open().unwrap();
    put(&keyspace, "colour", "blue");
    keyspace.close().unwrap();
    disk
}

/// The refusal of a directory, which must stay as it is.
fn refusal(disk: &SimFs) -> OpenError {
    let contents = || disk.files().into_iter().map(|file| (disk.contents(&file), file)).collect::<Vec<_>>();
    let before = contents();
    let error = builder_on(disk).open().unwrap_err();
    assert!(contents() == before, "changed by: {error}");
    error
}

#[test]
fn an_acknowledged_put_survives_a_power_cut() {
    let disk = SimFs::new();
    let keyspace = builder_on(&disk).open().unwrap();
    put(&keyspace, "colour", "blue");
    let keyspace = builder_on(&disk.crash(CrashStyle::KeepNone, 0)).open().unwrap();
    assert_eq!(keyspace.get("colour").unwrap().unwrap().value, "blue");
}

#[test]
fn the_default_options_fit_a_small_volume() {
    let disk = SimFs::new();
    disk.set_capacity(32 << 20);
    let keyspace = Keyspace::builder("/data").file_system(disk.clone()).open().unwrap();
    put(&keyspace, "colour", "blue");
    let longest_segment = disk.files().into_iter().filter(|file| file.starts_with("/data/segments"));
    let longest_segment = longest_segment.map(|file| disk.metadata(&file).unwrap().unwrap().len).max();
    assert!(longest_segment.unwrap() < Options::standard().segment_bytes);
}

#[test]
fn the_given_options_are_in_force() {
    let options = Options { quota_bytes: Some(5 << 20), ..Options::for_volume(0) };
    assert_eq!(builder_on(&SimFs::new()).options(options).open().unwrap().maintenance().data_limit().bytes, 5 << 20);
}

#[test]
fn a_large_write_needs_the_higher_limit() {
    let large = Put::new("large", vec![7; COMMAND_BYTES_MAX]).unwrap();
    let keyspace = builder_on(&SimFs::new()).open().unwrap();
    assert!(matches!(keyspace.put(large.clone()).wait(), Err(Error::RequestTooLarge { .. })));

    let keyspace = builder_on(&SimFs::new()).allow_commands_up_to(2 * COMMAND_BYTES_MAX).open().unwrap();
    keyspace.put(large).wait().unwrap();
    assert_eq!(keyspace.get("large").unwrap().unwrap().value.len(), COMMAND_BYTES_MAX);
}

#[test]
fn kept_history_stays_until_a_builder_removes_it() {
    let disk = SimFs::new();
    let keyspace = builder_on(&disk).history(HistoryPolicy::new(Duration::from_secs(3600))).open().unwrap();
    let red = put(&keyspace, "colour", "red");
    let blue = put(&keyspace, "colour", "blue");
    keyspace.compact(blue.0).wait().unwrap();
    keyspace.close().unwrap();

    let keeps_red = |keyspace: Keyspace| {
        keyspace.maintenance().wait_swept(blue).unwrap();
        matches!(keyspace.history().get(b"colour", RevisionPair::last_of(red)), Ok(Some(_)))
    };
    assert!(keeps_red(builder_on(&disk).open().unwrap()));
    assert!(!keeps_red(builder_on(&disk).without_history().open().unwrap()));
}

#[test]
fn an_open_directory_is_locked_until_it_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Keyspace::builder(&dir).options(Options::for_volume(0));
    let keyspace = builder.clone().open().unwrap();
    let error = builder.clone().open().unwrap_err();
    assert!(matches!(error, OpenError::Locked(_)), "{error:?}");
    assert!(error.to_string().contains(dir.path().to_str().unwrap()), "{error}");
    assert_eq!(Error::from(error.clone()), *error.error());
    keyspace.close().unwrap();
    builder.open().unwrap();
}

#[test]
fn the_data_of_another_store_and_a_plain_file_are_foreign() {
    for file in ["/data/member/snap/db", "/data/PG_VERSION", "/data"] {
        let disk = SimFs::new();
        disk.create_dir(Path::new(file).parent().unwrap()).unwrap();
        disk.open(Path::new(file), OpenMode::CreateNew).unwrap().write_at(0, b"theirs").unwrap();
        assert!(
            matches!(refusal(&disk), OpenError::Foreign(error) if error.kind() == ErrorKind::ForeignDirectory),
            "{file}"
        );
    }
}

#[test]
fn the_directory_of_a_member_is_foreign() {
    let disk = SimFs::new();
    let environment = Environment { fs: std::sync::Arc::new(disk.clone()), ..Environment::system() };
    let mut directory = MemberDirectory::lock(Path::new("/data"), Options::for_volume(0), &environment).unwrap();
    drop(directory.open_records().unwrap());
    directory.become_member(1, MemberId(2)).unwrap();
    drop(directory);
    assert!(
        matches!(builder_on(&disk).open(), Err(OpenError::Foreign(error)) if error.kind() == ErrorKind::ForeignDirectory)
    );
}

#[test]
fn a_newer_identity_is_a_newer_format() {
    let disk = used_disk();
    disk.damage("/data/identity", 8, &99_u32.to_le_bytes()).unwrap();
    assert!(matches!(refusal(&disk), OpenError::NewerFormat(error) if error.kind() == ErrorKind::NewerFormat));
}

#[test]
fn a_newer_log_is_a_newer_format() {
    let disk = used_disk();
    for segment in disk.files().iter().filter(|file| file.extension().is_some_and(|suffix| suffix == "seg")) {
        disk.damage(segment, 8, &99_u16.to_le_bytes()).unwrap();
        let checksum = crc32fast::hash(&disk.contents(segment).unwrap()[..56]);
        disk.damage(segment, 56, &checksum.to_le_bytes()).unwrap();
    }
    assert!(matches!(refusal(&disk), OpenError::NewerFormat(error) if error.kind() == ErrorKind::NewerFormat));
}

#[test]
fn a_newer_database_file_is_a_newer_format() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Keyspace::builder(&dir).options(Options::for_volume(0));
    builder.clone().open().unwrap().close().unwrap();

    let format = 99_u32.to_be_bytes();
    let checksum = crc32fast::hash(&[b"format".as_slice(), &format].concat());
    let row = [checksum.to_be_bytes(), format].concat();
    let database = redb::Database::open(dir.path().join("base.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    let meta = redb::TableDefinition::<&[u8], &[u8]>::new("meta");
    transaction.open_table(meta).unwrap().insert(b"format".as_slice(), row.as_slice()).unwrap();
    transaction.commit().unwrap();
    drop(database);

    let error = builder.open().unwrap_err();
    assert!(matches!(error, OpenError::NewerFormat(_)), "{error:?}");
    assert_eq!(error.error().kind(), ErrorKind::NewerFormat);
}

#[test]
fn damage_and_a_failing_disk_are_errors_of_the_store() {
    let disk = used_disk();
    disk.flip_bit("/data/identity", 20 * 8).unwrap();
    assert!(matches!(refusal(&disk), OpenError::Store(Error::Corrupt { .. })));

    let disk = used_disk();
    disk.inject(Fault::new(FaultKind::Io, 1).lasting());
    assert!(matches!(refusal(&disk), OpenError::Store(Error::Io { .. })));
}

#[test]
fn a_relative_path_keeps_its_meaning_when_the_working_directory_changes() {
    // The working directory belongs to the whole process, so the test runs in one of its own.
    const ALONE: &str = "STERNPOST_TEST_ALONE";
    if std::env::var_os(ALONE).is_none() {
        let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
        let ended = alone.arg("a_relative_path_keeps").env(ALONE, "1").output().unwrap();
        let said = String::from_utf8_lossy(&ended.stdout);
        assert!(ended.status.success() && said.contains(" 1 passed"), "{said}");
        return;
    }
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    std::env::set_current_dir(&first).unwrap();
    assert!(matches!(Keyspace::builder("").open(), Err(OpenError::Foreign(_))));
    assert_eq!(first.path().read_dir().unwrap().count(), 0);

    let options = Options { segment_bytes: 64 << 10, ballast_bytes: 0, ..Options::standard() };
    let keyspace = Keyspace::builder("store").options(options).open().unwrap();
    std::env::set_current_dir(&second).unwrap();
    (0..40).for_each(|nth| _ = put(&keyspace, nth.to_string(), &"v".repeat(30_000)));
    drop(keyspace);
    assert_eq!(Keyspace::builder(first.path().join("store")).open().unwrap().revision().0, 41);
}
