//! Which thread delivers an event.

use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Wake, Waker};

use super::*;

struct TellsThread(mpsc::Sender<String>);

impl Wake for TellsThread {
    fn wake(self: Arc<Self>) {
        drop(self.0.send(std::thread::current().name().unwrap().to_owned()));
    }
}

#[test]
fn the_committer_delivers_only_for_a_server_few_watches_and_previous_values_in_memory() {
    let deliverer = |(is_server, watches, is_flushed): (bool, usize, bool)| {
        let keyspace = Machine::new(1).open().unwrap();
        keyspace.put(put("a", "old")).wait().unwrap();
        if is_flushed {
            keyspace.flush().unwrap();
        }
        let stream =
            if is_server { keyspace.server().nonblocking_watch_stream() } else { keyspace.server().watch_stream() };
        for _ in 0..watches {
            stream.create(WatchSpec { prev_kv: true, ..WatchSpec::new(KeyRange::single(key("a"))) });
        }
        assert_eq!(stream.take().len(), watches);

        let (sender, threads) = mpsc::channel();
        let waker = Waker::from(Arc::new(TellsThread(sender)));
        let mut changed = pin!(stream.changed());
        while changed.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            changed.set(stream.changed());
        }
        keyspace.put(put("a", "new")).wait().unwrap();
        threads.recv().unwrap()
    };

    // The hub's thread may take any step that it finds at its start.
    assert!((0..100).any(|_| deliverer((true, 1, false)) == "committer"));
    assert_eq!([(false, 1, false), (true, 33, false), (true, 1, true)].map(deliverer), ["hub"; 3]);
}
