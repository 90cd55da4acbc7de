//! What a stream answers to what the keyspace says.

use std::sync::Arc;

use bytes::Bytes;
use rpc_net::memory::Memory;
use storage::{Change, ChangeKind, Error, Event, Key, KeyRange, Revision, RevisionPair};

use super::*;

fn session() -> Session {
    let header = pb::ResponseHeader { cluster_id: 1, member_id: 2, revision: 0, raft_term: 3 };
    Session::new(Answer { header, fragment_bytes: 60 }, Memory::of(1 << 20).watches.open())
}

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: 1, member_id: 2, revision, raft_term: 3 })
}

fn answers(session: &mut Session, message: WatchMessage) -> VecDeque<pb::WatchResponse> {
    let mut answers = VecDeque::new();
    session.answer(message, &mut answers);
    answers
}

fn check(session: &mut Session, message: WatchMessage, expected: pb::WatchResponse) {
    assert_eq!(answers(session, message), [expected]);
}

fn events(id: i64) -> WatchMessage {
    let event = |sub| {
        let change = Change {
            key: Bytes::from_static(&[7; 20]),
            at: RevisionPair { main: Revision(9), sub },
            kind: ChangeKind::Tombstone,
        };
        Arc::new(Event { change: Arc::new(change), prev: None, wire: Default::default() })
    };
    WatchMessage::Events { id: WatchId(id), revision: Revision(9), events: [event(0), event(1)].into() }
}

#[test]
fn each_message_has_its_own_shape() {
    let mut session = session();
    let response = |revision, watch_id| pb::WatchResponse { header: header(revision), watch_id, ..Default::default() };
    check(
        &mut session,
        WatchMessage::Created { id: WatchId(4), revision: Revision(9) },
        pb::WatchResponse { created: true, ..response(9, 4) },
    );
    check(
        &mut session,
        WatchMessage::Refused { error: Error::WatchRangeEmpty, revision: Revision(9) },
        pb::WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: "mvcc: watcher range is empty".to_owned(),
            ..response(9, -1)
        },
    );
    check(&mut session, WatchMessage::Progress { id: None, revision: Revision(9) }, response(9, -1));
    check(&mut session, WatchMessage::Progress { id: Some(WatchId(4)), revision: Revision(9) }, response(9, 4));
    check(
        &mut session,
        WatchMessage::Canceled { id: WatchId(4), revision: Revision(9) },
        pb::WatchResponse { canceled: true, ..response(9, 4) },
    );
    check(
        &mut session,
        WatchMessage::Compacted { id: WatchId(4), compacted: Revision(7) },
        pb::WatchResponse { canceled: true, compact_revision: 7, ..response(0, 4) },
    );
    assert!(answers(&mut session, WatchMessage::Ended).is_empty());
}

#[test]
fn only_watches_that_asked_for_it_get_long_answers_in_pieces() {
    let mut session = session();
    for fragment in [false, true, true] {
        session.opening(&WatchSpec::new(KeyRange::all()), fragment, Ok(Caller::Nobody)).expect("there is memory");
    }
    answers(&mut session, WatchMessage::Created { id: WatchId(0), revision: Revision(1) });
    answers(&mut session, WatchMessage::Refused { error: Error::WatchRangeEmpty, revision: Revision(1) });
    answers(&mut session, WatchMessage::Created { id: WatchId(1), revision: Revision(1) });
    assert_eq!(answers(&mut session, events(0)).len(), 1);
    let chunks: Vec<bool> = answers(&mut session, events(1)).iter().map(|chunk| chunk.fragment).collect();
    assert_eq!(chunks, [true, false]);
    answers(&mut session, WatchMessage::Compacted { id: WatchId(1), compacted: Revision(5) });
    assert_eq!(session.open.len(), 2);
    answers(&mut session, WatchMessage::Canceled { id: WatchId(1), revision: Revision(1) });
    assert_eq!(session.open.len(), 1);
}

#[test]
fn watches_have_what_they_take_until_they_are_canceled() {
    let budget = Memory::of(40 * WATCH_BYTES).watches;
    let answer = Answer { header: pb::ResponseHeader::default(), fragment_bytes: 60 };
    let mut session = Session::new(answer, budget.open());
    let spec = WatchSpec::new(KeyRange::single(Key::new(vec![b'k'; 2 * WATCH_BYTES]).expect("a key")));
    for round in 0..100 {
        for _ in 0..3 {
            session.opening(&spec, false, Ok(Caller::Nobody)).expect("there is memory");
        }
        assert_eq!(
            session.opening(&spec, false, Ok(Caller::Nobody)).expect_err("there is none").code(),
            tonic::Code::ResourceExhausted
        );
        assert_eq!(budget.bytes(), (10 * WATCH_BYTES, 9 * WATCH_BYTES));
        let (id, revision) = (WatchId(round), Revision(1));
        answers(&mut session, WatchMessage::Refused { error: Error::WatchRangeEmpty, revision });
        for id in [id, WatchId(-1)] {
            answers(&mut session, WatchMessage::Created { id, revision });
            answers(&mut session, WatchMessage::Canceled { id, revision });
        }
        assert_eq!(budget.bytes().1, 0);
    }
}
