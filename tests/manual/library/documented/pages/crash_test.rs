//! docs/develop/test-tools.md, "Crash test".

use std::io::{self, Write};

use sternpost::fs::sim::CrashTest;
use sternpost::fs::{FileSystem, IoFile, SimFs};

/// The store keeps one value, and replaces it by a rename.
fn save(fs: &dyn FileSystem, value: &[u8]) -> io::Result<()> {
    let mut file = IoFile::create(fs, "new")?;
    file.write_all(value)?;
    fs.rename("new".as_ref(), "value".as_ref())?; // The name can reach the disk before the bytes.
    file.sync_all()?;
    fs.sync_dir(".".as_ref())
}

fn workload(disk: &SimFs) -> Result<(), Box<dyn std::error::Error>> {
    save(disk, b"blue")?;
    disk.mark(1); // The save is acknowledged.
    Ok(())
}

/// `marks` are those from before the cut.
fn check(disk: &SimFs, marks: &[u64]) -> Result<(), Box<dyn std::error::Error>> {
    match disk.contents("value") {
        Some(value) if value != b"blue" => Err("the value is damaged".into()),
        None if marks.contains(&1) => Err("the value is lost".into()),
        _ => Ok(()),
    }
}

fn main() {
    let failure = CrashTest::new().run(workload, check).unwrap_err();
    assert_eq!(failure.reason, "the value is damaged");
    println!("{failure}");
}

// The page's program ends here.

#[test]
fn the_program_runs() {
    super::in_empty_directory(module_path!(), main);
}
