//! The bytes of Raft's messages in release 0.9.0, whose members run beside ours in a rolling upgrade.
//!
//! `node/notes.rs` pins the fields in which the notes travel, and `formats.rs` the bytes of a table of members.

use raft::prelude::{Entry, EntryType, Message, MessageType};
use storage::MemberId;

use crate::{PacketReader, PeerMessage, packet};

const FROM: MemberId = MemberId(11);
const TO: MemberId = MemberId(12);

/// Each field has another value, so that two fields cannot change places unnoticed.
fn message_of(msg_type: MessageType) -> Message {
    Message {
        msg_type,
        from: FROM.0,
        to: TO.0,
        term: 2,
        index: 3,
        log_term: 4,
        commit: 5,
        commit_term: 6,
        reject: true,
        reject_hint: 7,
        context: "c".into(),
        ..Message::default()
    }
}

fn packet_of(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_le_bytes(), &crc32fast::hash(content).to_le_bytes(), content].concat()
}

fn check_sent(message: Message, content: &[u8]) {
    let kind = message.msg_type;
    assert_eq!(packet(&PeerMessage::from_raft(message).unwrap()), packet_of(content), "{kind:?}");
}

fn check_both_ways(message: Message, content: &[u8]) {
    let mut reader = PacketReader::default();
    reader.push(&packet_of(content));
    let received: PeerMessage = reader.take(100).unwrap().unwrap();
    assert_eq!(received.into_raft(FROM, TO).as_ref(), Some(&message));

    check_sent(message, content);
}

#[test]
fn each_kind_of_message_has_its_number_and_its_fields() {
    for (number, kind) in [
        (1, MessageType::MsgAppend),
        (2, MessageType::MsgAppendResponse),
        (3, MessageType::MsgRequestVote),
        (4, MessageType::MsgRequestVoteResponse),
        (5, MessageType::MsgRequestPreVote),
        (6, MessageType::MsgRequestPreVoteResponse),
        (7, MessageType::MsgHeartbeat),
        (8, MessageType::MsgHeartbeatResponse),
        (9, MessageType::MsgSnapshot),
        (10, MessageType::MsgTimeoutNow),
        (12, MessageType::MsgReadIndexResp),
    ] {
        check_both_ways(message_of(kind), &[number, 2, 3, 4, 5, 6, 1, 7, 1, b'c', 0]);
    }
}

#[test]
fn a_proposal_and_a_read_have_one_entry_and_no_term() {
    for (number, kind) in [(0, MessageType::MsgPropose), (11, MessageType::MsgReadIndex)] {
        let entry = Entry { data: "x".into(), ..Entry::default() };
        let message = Message { term: 0, entries: vec![entry].into(), ..message_of(kind) };
        check_both_ways(message, &[number, 0, 3, 4, 5, 6, 1, 7, 1, b'c', 1, 0, 0, 0, 1, b'x']);
    }
}

#[test]
fn an_append_tells_a_frame_from_a_table_of_members() {
    let frame = Entry { index: 4, term: 9, data: "f".into(), ..Entry::default() };
    let entry_type = EntryType::EntryConfChange;
    let table = Entry { index: 5, term: 9, entry_type, context: "t".into(), ..Entry::default() };
    let message = Message { entries: vec![frame, table].into(), ..message_of(MessageType::MsgAppend) };

    check_both_ways(message, &[1, 2, 3, 4, 5, 6, 1, 7, 1, b'c', 2, 4, 9, 0, 1, b'f', 5, 9, 1, 1, b't']);
}

#[test]
fn a_snapshot_travels_as_its_index_and_its_term() {
    let mut message = message_of(MessageType::MsgSnapshot);
    let point = message.mut_snapshot().mut_metadata();
    point.index = 30;
    point.term = 40;

    check_sent(message, &[9, 2, 30, 40, 5, 6, 1, 7, 1, b'c', 0]);
}
