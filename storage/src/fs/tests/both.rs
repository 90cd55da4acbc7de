//! What holds for every file system.

use std::io::ErrorKind;
use std::path::Path;

use crate::fs::system::IS_PORTABLE;
use crate::fs::{FileSystem, OpenMode, RealFs, SimFs};

/// Runs a check on the real disk and on the simulated one.
fn check(run: impl Fn(&dyn FileSystem, &Path)) {
    let dir = tempfile::tempdir().unwrap();
    run(&RealFs, dir.path());
    check_simulated(run);
}

fn check_simulated(run: impl Fn(&dyn FileSystem, &Path)) {
    let disk = SimFs::new();
    let root = Path::new("/root");
    disk.create_dir(root).unwrap();
    run(&disk, root);
}

/// The same for a feature that the portable fallback lacks.
fn check_unless_portable(run: impl Fn(&dyn FileSystem, &Path)) {
    if IS_PORTABLE { check_simulated(run) } else { check(run) }
}

#[test]
fn files_hold_what_was_written_and_zeros_between() {
    check(|fs, root| {
        let path = root.join("file");
        let file = fs.open(&path, OpenMode::CreateNew).unwrap();
        assert!(file.is_empty().unwrap());
        file.write_at(5000, b"five").unwrap();
        file.write_at(4094, b"across").unwrap();
        assert_eq!(file.len().unwrap(), 5004);
        let mut bytes = [1; 12];
        file.read_at(4091, &mut bytes).unwrap();
        assert_eq!(&bytes, b"\0\0\0across\0\0\0");
        assert_eq!(file.read_at(5000, &mut [0; 5]).unwrap_err().kind(), ErrorKind::UnexpectedEof);
        file.set_len(5002).unwrap();
        file.set_len(5004).unwrap();
        let again = fs.open(&path, OpenMode::Read).unwrap();
        let mut bytes = [1; 4];
        again.read_at(5000, &mut bytes).unwrap();
        assert_eq!(&bytes, b"fi\0\0");
        file.sync().unwrap();
        assert!(again.write_at(0, b"no").is_err());
    });
}

#[test]
fn allocation_takes_space_and_keeps_bytes_and_a_longer_length_takes_none() {
    check_unless_portable(|fs, root| {
        let file = fs.open(&root.join("file"), OpenMode::CreateNew).unwrap();
        file.write_at(10, b"kept").unwrap();
        file.sync().unwrap();
        file.set_len(1 << 20).unwrap();
        assert!(file.allocated_bytes().unwrap() <= 64 * 1024);
        file.allocate(0, 1 << 20).unwrap();
        assert!(file.allocated_bytes().unwrap() >= 1 << 20);
        file.allocate(1 << 20, 4096).unwrap();
        assert_eq!(file.len().unwrap(), (1 << 20) + 4096);
        let mut bytes = [1; 6];
        file.read_at(9, &mut bytes).unwrap();
        assert_eq!(&bytes, b"\0kept\0");
    });
}

#[test]
fn allocation_at_the_end_takes_space_and_allocation_within_cuts_nothing() {
    check(|fs, root| {
        let len = (1 << 20) + 100;
        let file = fs.open(&root.join("file"), OpenMode::CreateNew).unwrap();
        file.write_at(10, b"kept").unwrap();

        file.allocate(0, len).unwrap();
        assert!(file.allocated_bytes().unwrap() >= len);
        file.allocate(0, 4096).unwrap();
        assert_eq!(file.len().unwrap(), len);

        let mut bytes = [1; 6];
        file.read_at(9, &mut bytes).unwrap();
        assert_eq!(&bytes, b"\0kept\0");
    });
}

#[test]
fn names_are_made_listed_renamed_and_removed() {
    check(|fs, root| {
        let (a, b, deep) = (root.join("a"), root.join("b"), root.join("x/y/z"));
        fs.create_dir(&deep).unwrap();
        fs.create_dir(&deep).unwrap();
        fs.open(&a, OpenMode::CreateNew).unwrap().write_at(0, b"a").unwrap();
        fs.open(&b, OpenMode::CreateNew).unwrap();
        assert_eq!(fs.list(root).unwrap(), ["a", "b", "x"]);
        assert_eq!(fs.open(&a, OpenMode::CreateNew).unwrap_err().kind(), ErrorKind::AlreadyExists);
        let found = fs.metadata(&a).unwrap().unwrap();
        assert_eq!((found.is_dir, found.len, found.mode), (false, 1, 0o600));
        let found = fs.metadata(&root.join("x/y")).unwrap().unwrap();
        assert_eq!((found.is_dir, found.mode), (true, 0o700));
        fs.rename(&a, &b).unwrap();
        assert_eq!(fs.metadata(&b).unwrap().unwrap().len, 1);
        assert_eq!(fs.metadata(&a).unwrap(), None);
        fs.remove(&b).unwrap();
        fs.sync_dir(root).unwrap();
        for error in [
            fs.remove(&b).unwrap_err(),
            fs.rename(&b, &a).unwrap_err(),
            fs.open(&b, OpenMode::Read).unwrap_err(),
            fs.open(&root.join("none/file"), OpenMode::CreateNew).unwrap_err(),
            fs.list(&root.join("none")).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::NotFound);
        }
        let volume = fs.volume(root).unwrap();
        assert!(volume.free > 0 && volume.free <= volume.total);
    });
}

#[test]
fn a_lock_excludes_others_and_names_its_holder() {
    check(|fs, root| {
        let path = root.join("lock");
        let held = fs.lock(&path, "first").unwrap();
        let refused = fs.lock(&path, "second").unwrap_err();
        assert_eq!((refused.kind(), refused.to_string().as_str()), (ErrorKind::WouldBlock, "first"));
        drop(held);
        let held = fs.lock(&path, "2nd").unwrap();
        assert_eq!(fs.lock(&path, "third").unwrap_err().to_string(), "2nd");
        drop(held);
        // Without a note it only excludes.
        let held = fs.lock(&path, "").unwrap();
        assert_eq!(fs.lock(&path, "4th").unwrap_err().to_string(), "2nd");
        drop(held);
        assert_eq!(fs.lock(&root.join("none"), "").unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(fs.metadata(&root.join("none")).unwrap(), None);
    });
}

#[test]
fn what_is_written_back_stays_and_there_may_be_less_than_that() {
    check(|fs, root| {
        let file = fs.open(&root.join("file"), OpenMode::CreateNew).unwrap();
        file.write_at(5000, b"kept").unwrap();
        file.write_back(4096, 4096).unwrap();
        file.write_back(1 << 20, 4096).unwrap();
        file.sync().unwrap();
        let mut bytes = [1; 4];
        file.read_at(5000, &mut bytes).unwrap();
        assert_eq!((&bytes, file.len().unwrap()), (b"kept", 5004));
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_name_that_is_not_utf_8_is_listed() {
    use std::os::unix::ffi::OsStrExt;

    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(std::ffi::OsStr::from_bytes(b"caf\xe9")), "").unwrap();
    assert_eq!(RealFs.list(dir.path()).unwrap(), ["caf\u{fffd}"]);
}

#[test]
fn directories_are_renamed_and_removed_with_all_that_they_hold() {
    check(|fs, root| {
        let path = |name: &str| root.join(name);
        fs.create_dir(&path("a/inner")).unwrap();
        fs.open(&path("a/inner/file"), OpenMode::CreateNew).unwrap();
        fs.open(&path("guard"), OpenMode::CreateNew).unwrap();
        fs.create_dir(&path("full/inner")).unwrap();

        assert_eq!(fs.rename(&path("a"), &path("full")).unwrap_err().kind(), ErrorKind::DirectoryNotEmpty);
        assert_eq!(fs.rename(&path("a"), &path("guard")).unwrap_err().kind(), ErrorKind::NotADirectory);
        assert_eq!(fs.rename(&path("guard"), &path("a")).unwrap_err().kind(), ErrorKind::IsADirectory);
        assert_eq!(fs.remove_dir(&path("a")).unwrap_err().kind(), ErrorKind::DirectoryNotEmpty);

        fs.rename(&path("a"), &path("b")).unwrap();
        assert_eq!(fs.list(&path("b/inner")).unwrap(), ["file"]);

        fs.remove_tree(&path("b")).unwrap();
        assert_eq!(fs.list(root).unwrap(), ["full", "guard"]);
    });
}

#[test]
fn a_directory_and_a_file_exchange_their_names() {
    check_unless_portable(|fs, root| {
        let path = |name: &str| root.join(name);
        fs.create_dir(&path("a/inner")).unwrap();
        fs.open(&path("a/inner/file"), OpenMode::CreateNew).unwrap();
        fs.open(&path("guard"), OpenMode::CreateNew).unwrap();
        assert_eq!(fs.exchange(&path("a"), &path("none")).unwrap_err().kind(), ErrorKind::NotFound);

        fs.exchange(&path("a"), &path("guard")).unwrap();
        assert_eq!(fs.list(root).unwrap(), ["a", "guard"]);
        assert_eq!(fs.list(&path("guard/inner")).unwrap(), ["file"]);
        assert!(!fs.metadata(&path("a")).unwrap().unwrap().is_dir);
    });
}

#[test]
#[cfg(feature = "portable")]
fn the_fallback_claims_nothing_that_it_cannot_do() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();

    assert_eq!(RealFs.exchange(&root.join("a"), &root.join("b")).unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!((RealFs.writes_in_place(root), RealFs.sector_bytes(root)), (false, 4096));
}

#[test]
fn a_directory_has_one_lock() {
    check(|fs, root| {
        let held = fs.lock_dir(root).unwrap();
        assert_eq!(fs.lock_dir(root).unwrap_err().kind(), ErrorKind::WouldBlock);
        drop(held);
        assert!(fs.lock_dir(root).unwrap().is_some());
    });
}
