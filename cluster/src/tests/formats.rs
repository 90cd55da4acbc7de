//! The bytes of records and packets, and the rules for versions.

use storage::fs::sim::Prng;
use storage::{MemberId, Position};

use super::simulation::{new_store, reopen};
use crate::encoding::{decode, encode};
use crate::node::RaftNode;
use crate::records::{HardRecord, LogEntry, RaftRecord};
use crate::*;

fn table() -> MemberTable {
    MemberTable::founding([(MemberId(1), vec!["a".to_owned()]), (MemberId(2), Vec::new())])
}

fn entry(index: u64) -> LogEntry {
    LogEntry { index, term: 2, is_table: false, content: "x".into() }
}

#[test]
fn the_bytes_of_records_are_fixed() {
    let own = Publication { name: "n".into(), client_urls: Vec::new(), directory: 9, log_version: 1 };
    let table = table().changed(MemberId(2), &MemberChange::Publish(own)).unwrap();
    let mut bytes = Vec::new();
    encode(&RaftRecord::Entry(entry(7)), &mut bytes);
    encode(&RaftRecord::Hard(HardRecord { term: 3, vote: 4, commit: 5, starts: 6 }), &mut bytes);
    encode(&RaftRecord::Point(LogPoint { index: 7, term: 2, table }, true), &mut bytes);
    encode(&RaftRecord::Outvoted(true), &mut bytes);
    let point = [2, 7, 2, 1, 1, 2, 1, 1, 1, b'a', 0, 0, 2, 0, 0, 1, 1, b'n', 0, 9, 1, 0, 1];
    assert_eq!(bytes, [&[0, 7, 2, 0, 1, b'x', 1, 3, 4, 5, 6][..], &point, &[3, 1]].concat());
    assert_eq!([RaftRecord::Entry(entry(7)), RaftRecord::Outvoted(true)].map(|record| record.format()), [1, 2]);
}

#[test]
fn no_cut_or_altered_packet_passes_and_noise_is_no_panic() {
    let (whole, mut random) = (packet(&table()), Prng::new(1));
    let read = |bytes: &[u8]| {
        let mut reader = PacketReader::default();
        reader.push(bytes);
        reader.take::<MemberTable>(100).ok().flatten()
    };
    assert_eq!(read(&whole), Some(table()));
    for bit in 0..whole.len() * 8 {
        let mut altered = whole.clone();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert_eq!([read(&altered), read(&whole[..bit / 8])], [None, None]);
    }
    let mut noise = || (0..10).map(|_| [0, 0, 1, 9, 253][random.below(5) as usize]).collect::<Vec<u8>>();
    let sound =
        (0..20_000).filter_map(|_| decode::<PeerMessage>("", &noise()).ok()?.into_raft(MemberId(1), MemberId(2)));
    assert!((1..2000).contains(&sound.count()));
}

#[test]
fn the_log_version_rises_with_the_last_member_and_then_refuses_this_release() {
    let publish =
        |name: &str| MemberChange::Publish(Publication { name: name.into(), log_version: 7, ..Publication::default() });
    let half = table().changed(MemberId(1), &publish("a")).unwrap();
    assert_eq!((half.log_version, half.changed(MemberId(2), &publish("a"))), (1, Err(ChangeRefusal::NameTaken)));
    let (_, store) = new_store();
    store.found(Position(0), half.changed(MemberId(2), &publish("b")).unwrap()).unwrap();
    let refusal =
        RaftNode::new(NodeSettings { id: MemberId(1), election_ticks: 10, tail_bytes: 0 }, store).err().unwrap();
    assert_eq!(refusal.to_string(), "the cluster has log version 7, this release knows 2");
}

#[test]
fn a_forced_cluster_keeps_entries_that_were_not_known_to_be_committed() {
    let (disk, store) = new_store();
    store.found(Position(0), table()).unwrap();
    store.append(vec![entry(1), entry(2)], store.hard()).unwrap();
    assert_eq!(store.force_alone(MemberId(2)), Ok(Position(2)));
    let store = reopen(&disk.restart());
    assert_eq!(store.read(1, store.committed().0, u64::MAX).unwrap(), [entry(1), entry(2)]);
    assert!(store.table().voters().eq([MemberId(2)]) && store.table().removed.contains(&MemberId(1)));
}

#[test]
fn the_terms_have_fixed_bytes_and_exclude_only_what_they_can_tell() {
    let (_disk, store) = new_store();
    store.found(Position(6), table()).unwrap();
    let entries = [(7, 2), (8, 2), (9, 4), (10, 5)].map(|(index, term)| LogEntry { term, ..entry(index) });
    store.append(entries.into(), HardRecord { commit: 9, ..store.hard() }).unwrap();
    let terms = store::TermEnds::of(&store);
    assert_eq!(packet(&terms)[8..], [3, 1, 6, 2, 8, 4, 9, 0]);

    let exclude = |(term, index)| terms.exclude(&LogPoint { term, index, table: table() });
    assert_eq!(
        [(0, 3), (2, 8), (4, 11), (6, 9), (2, 9), (3, 8)].map(exclude),
        [false, false, false, false, true, true]
    );
}

/// Release 0.4.0 wrote this packet. Term 3 ended at index 3.
#[test]
fn the_terms_of_0_4_0_are_read() {
    let mut reader = PacketReader::default();
    reader.push(&[
        40, 0, 0, 0, 199, 196, 91, 180, 2, 0, 0, 3, 3, 2, 3, 179, 142, 84, 67, 21, 254, 245, 7, 48, 17, 47, 180, 30,
        136, 118, 204, 4, 137, 10, 137, 132, 118, 172, 31, 141, 169, 178, 99, 247, 95, 58, 55, 137,
    ]);
    let terms: store::TermEnds = reader.take(100).unwrap().unwrap();

    let exclude = |(term, index)| terms.exclude(&LogPoint { term, index, table: table() });
    assert_eq!([(0, 0), (3, 3), (2, 3)].map(exclude), [false, false, true]);
}
