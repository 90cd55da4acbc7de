//! Writes that wait for the queue.

use storage::Error;

use super::*;

fn row(number: usize) -> Put {
    Put::new(number.to_string(), [7; 100]).unwrap()
}

#[test]
fn no_write_with_a_permit_is_refused_whatever_the_limits() {
    for (queue_commands, queue_bytes) in [(1, 1 << 20), (20, 1 << 20), (20, 50), (usize::MAX, 1000)] {
        let keyspace = open_with(Options { queue_commands, queue_bytes, ..never_flushing() });

        let writes: Vec<_> = (0..200).map(|number| keyspace.reserve().wait().unwrap().put(row(number))).collect();
        assert!(writes.into_iter().map(|write| write.wait().unwrap().revision.0).eq(2..202));

        run(async {
            let spawn = |number| {
                let permit = keyspace.reserve();
                tokio::spawn(async move { permit.await?.put(row(number)).await })
            };
            for task in (200..400).map(spawn).collect::<Vec<_>>() {
                task.await.unwrap().unwrap();
            }
        });
        assert_eq!(keyspace.server().count_keys(), Ok(400));
    }
}

#[test]
fn permits_leave_room_for_other_writes_and_keep_their_own() {
    let keyspace = open_with(Options { queue_commands: 4, ..never_flushing() });
    keyspace.hooks().hold(true);
    let early = keyspace.reserve().wait().unwrap();
    let mut writes = Vec::from([0, 1].map(|number| keyspace.reserve().wait().unwrap().put(row(number))));
    let mut late = keyspace.reserve();
    assert!(poll_once(&mut late).is_pending());

    writes.extend([2, 3].map(|number| keyspace.put(row(number))));
    assert_eq!(keyspace.put(row(4)).wait(), Err(Error::TooManyRequests { queued: 4 }));
    writes.push(early.put(row(5)));

    keyspace.close().unwrap();
    assert_eq!(late.wait().err(), Some(Error::Stopped));
    assert!(writes.into_iter().all(|write| write.wait().is_ok()));
}
