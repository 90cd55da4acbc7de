//! Tests a small store of your own against power cuts: `cargo run --example crash_recovery`.
//!
//! The store is a journal that appends records to one file. It reaches the disk through the trait `FileSystem`, so it
//! runs on `RealFs` in production and on `SimFs` here. The test finds two typical mistakes, and passes the sound store.

use std::error::Error;
use std::io::{self, Read, Write};
use std::path::Path;

use sternpost::fs::sim::{CrashFailure, CrashReport, CrashTest};
use sternpost::fs::{FileSystem, IoFile};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    /// The file is fsynced, but its name is not.
    NoDirectorySync,
    /// A record counts as whole if the file is long enough for it.
    NoChecksum,
}

fn create(fs: &dyn FileSystem, mistake: Option<Mistake>) -> io::Result<IoFile> {
    let journal = IoFile::create(fs, "journal")?;
    if mistake != Some(Mistake::NoDirectorySync) {
        fs.sync_dir(Path::new("."))?;
    }
    Ok(journal)
}

/// A record is its length, its checksum and its data. It is durable when this returns.
fn append(journal: &mut IoFile, record: &[u8]) -> io::Result<()> {
    let len = u32::try_from(record.len()).map_err(io::Error::other)?;
    journal.write_all(&[&len.to_le_bytes(), &crc32fast::hash(record).to_le_bytes(), record].concat())?;
    journal.sync_all()
}

/// The whole records.
fn recover(fs: &dyn FileSystem, mistake: Option<Mistake>) -> io::Result<Vec<Vec<u8>>> {
    let mut bytes = Vec::new();
    match IoFile::open(fs, "journal") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        journal => _ = journal?.read_to_end(&mut bytes)?,
    }

    let mut rest = bytes.as_slice();
    let next = || {
        let len = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
        let sum = rest.split_off(..4)?;
        let record = rest.split_off(..len as usize).filter(|record| !record.is_empty())?;
        (mistake == Some(Mistake::NoChecksum) || sum == crc32fast::hash(record).to_le_bytes()).then(|| record.to_vec())
    };
    Ok(std::iter::from_fn(next).collect())
}

fn crash_test(test: &CrashTest, mistake: Option<Mistake>) -> Result<CrashReport, CrashFailure> {
    let records: Vec<Vec<u8>> = (1..=20).map(|number| vec![number; 100 * usize::from(number)]).collect();
    test.run(
        |disk| {
            let mut journal = create(disk, mistake)?;
            for (number, record) in (0..).zip(&records) {
                append(&mut journal, record)?;
                disk.mark(number);
            }
            Ok(())
        },
        // An append that never returned may have happened.
        |disk, acknowledged| match recover(disk, mistake)? {
            found if found.len() < acknowledged.len() => Err("an acknowledged record is lost".into()),
            found if !records.starts_with(&found) => Err("a record appears that nobody wrote".into()),
            _ => Ok(()),
        },
    )
}

fn main() -> Result<(), Box<dyn Error>> {
    let failures = tempfile::tempdir()?;
    let test = CrashTest::new().save_in(failures.path());
    for mistake in [Mistake::NoDirectorySync, Mistake::NoChecksum] {
        println!("{mistake:?}: {}\n", crash_test(&test, Some(mistake)).unwrap_err());
    }

    println!("the sound journal passes {} power cuts", crash_test(&test, None)?.cuts);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
