//! What is given back: memory of changes that are in the database file, by the maintenance thread, whoever read them
//! last; disk that the WAL keeps.

use std::sync::mpsc::{Sender, channel};

use super::*;

/// A value that tells which thread frees it.
struct Told(Sender<Option<String>>);

impl AsRef<[u8]> for Told {
    fn as_ref(&self) -> &[u8] {
        &[7; 1000]
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        drop(self.0.send(std::thread::current().name().map(str::to_owned)));
    }
}

#[test]
fn the_maintenance_thread_frees_what_it_has_flushed_also_where_others_let_go_later() {
    let keyspace = Machine::new(1).open().unwrap();
    let (sender, freed) = channel();
    for read_from in [false, true] {
        let revision = keyspace.put(put("a", "1")).wait().unwrap().revision;
        let view = keyspace.inner.shared.view();
        // As a transaction's second change, since the value of a request is copied.
        let value = Bytes::from_owner(Told(sender.clone()));
        let kind = ChangeKind::Put { create: revision, version: 1, lease: 0, value };
        let at = RevisionPair { main: revision, sub: 1 };
        view.sources.active.write().push(Change { key: format!("b{revision}").into(), at, kind });
        let view = read_from.then_some(view);
        keyspace.flush().unwrap();
        if let Some(view) = view {
            assert!(freed.try_recv().is_err(), "it is still read from");
            drop(view);
        }
        let by = freed.recv_timeout(Duration::from_secs(10)).expect("it is freed");
        assert_eq!(by.as_deref(), Some("maintenance"));
    }
}

#[test]
fn the_log_keeps_its_files_while_there_is_work_and_gives_them_back_when_there_is_none() {
    const SEGMENT: u64 = 64 << 10;
    let options = Options { segment_bytes: SEGMENT, memtable_bytes: 8 << 20, memtable_changes: 10_000, ..small() };
    let machine = Machine::new(1);
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    // Files that hold values are not reused.
    keyspace.inner.shared.db().value_files().close();
    let log_bytes = || {
        keyspace.hooks().rest();
        let status = keyspace.status();
        status.size_bytes - status.db_bytes
    };
    for number in 0..60 {
        keyspace.put(put(&format!("{number}"), "v".repeat(10_000))).wait().unwrap();
    }
    keyspace.flush().unwrap();
    assert!(log_bytes() > 4 * SEGMENT, "{} bytes", log_bytes());
    keyspace.flush().unwrap();
    assert_eq!(log_bytes(), SEGMENT);
}
