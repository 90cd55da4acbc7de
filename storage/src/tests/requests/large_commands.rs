//! Commands above the size of an ordinary frame.

use super::*;
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode};

const LARGE: usize = 5 << 20;

/// Nothing is flushed, so the log alone has both keys.
fn with_a_large_value() -> Machine {
    let machine = Machine::new(1);
    let options = Options { segment_bytes: 8 << 20, recent_bytes: 64 << 20, ..small() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    keyspace.put(put("small", "one")).wait().unwrap();
    let refused = keyspace.put(put("large", vec![7; LARGE])).wait();
    assert!(matches!(refused, Err(Error::RequestTooLarge { limit: COMMAND_BYTES_MAX, .. })));
    keyspace.allow_commands_up_to(2 * LARGE);
    keyspace.put(put("large", vec![7; LARGE])).wait().unwrap();
    machine.after_power_cut(CrashStyle::KeepNone)
}

#[test]
fn a_large_command_is_replayed_and_flushed_without_being_allowed_again() {
    let keyspace = with_a_large_value().open().unwrap();
    keyspace.flush().unwrap();
    keyspace.verify().unwrap();
    assert!(get(&keyspace, "large").unwrap().value == vec![7; LARGE]);
}

#[test]
fn a_large_frame_without_its_first_sector_is_a_torn_tail() {
    let machine = with_a_large_value();
    let segment = machine.disk.open(&dir().join("log/0000000000000002.log"), OpenMode::ReadWrite).unwrap();
    segment.write_at(4096, &[0; 512]).unwrap();
    let keyspace = machine.open().unwrap();
    assert!(get(&keyspace, "small").is_some() && get(&keyspace, "large").is_none());
    assert_eq!(keyspace.put(put("next", "")).wait().unwrap().revision, Revision(3));
}
