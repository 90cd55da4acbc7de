//! Faults planted in recordings: what a broken store would have shown.

use history::{Body, History, Operation, Outcome, Refusal, Request, Rule};
use kit::Rng;

use super::planting::*;
use super::planting_in_watches as watches;

/// Plants a fault at a random location; false if the recording has none that fits.
pub type Plant = fn(&mut History, &mut Rng) -> bool;

/// What is planted, the rule that it breaks, and how.
pub const TABLE: &[(&str, Rule, Plant)] = &[
    ("the last write is lost", Rule::LostWrite, lose_the_last),
    ("another value was stored", Rule::LostWrite, |recording, rng| {
        journal_put(recording, rng, |kv| kv.value = b"another".to_vec())
    }),
    ("a revision is skipped", Rule::Dense, |recording, rng| {
        let revision = a_revision(recording, rng);
        recording.journal.retain(|event| event.revision != revision);
        true
    }),
    ("a change is there twice", Rule::Dense, |recording, rng| {
        let index = rng.below(recording.journal.len());
        recording.journal.insert(index, recording.journal[index].clone());
        true
    }),
    ("revisions go back", Rule::Dense, |recording, rng| {
        let index = rng.below(recording.journal.len() - 40);
        recording.journal.swap(index, index + 39);
        true
    }),
    ("two writes have one revision", Rule::RevisionReuse, |recording, rng| {
        let (one, other) = (an_answered_put(recording, rng), an_answered_put(recording, rng));
        let outcome = recording.operations[one].outcome.clone();
        recording.operations[other].outcome = outcome;
        one != other
    }),
    ("a write comes from nowhere", Rule::Phantom, |recording, rng| {
        let index = an_answered_put(recording, rng);
        recording.operations.remove(index);
        true
    }),
    ("a write happens again", Rule::TwiceWritten, write_again),
    ("a refused write happens", Rule::RefusedWrite, |recording, rng| {
        let index = an_answered_put(recording, rng);
        recording.operations[index].outcome = Outcome::Refused(Refusal::Busy);
        true
    }),
    ("half of a transaction happens", Rule::Atomic, |recording, rng| {
        let candidates = (1..recording.journal.len()).filter(|index| {
            let pair = &recording.journal[index - 1..=*index];
            pair[0].revision == pair[1].revision && pair.iter().any(|event| event.kv.is_some())
        });
        choose(candidates.collect(), rng).is_some_and(|index| {
            recording.journal.remove(index);
            true
        })
    }),
    ("a version is wrong", Rule::Numbers, |recording, rng| journal_put(recording, rng, |kv| kv.version += 1)),
    ("a create revision is wrong", Rule::Numbers, |recording, rng| {
        journal_put(recording, rng, |kv| kv.create_revision -= 1)
    }),
    ("a key is attached to another lease", Rule::Numbers, |recording, rng| {
        journal_put(recording, rng, |kv| kv.lease += 1)
    }),
    ("a put answers an older value", Rule::PrevKv, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Put(Some(prev)) => {
                prev.value = b"older".to_vec();
                true
            }
            _ => false,
        })
    }),
    ("a put does not answer what the key was", Rule::PrevKv, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Put(prev) => prev.take().is_some(),
            _ => false,
        })
    }),
    ("a deletion counts one too many", Rule::DeleteCount, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Delete(count @ 1.., _) => {
                *count += 1;
                true
            }
            _ => false,
        })
    }),
    ("a deletion answers one key less", Rule::PrevKv, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Delete(_, kvs) => kvs.pop().is_some(),
            _ => false,
        })
    }),
    ("a compare says the opposite", Rule::Branch, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Txn(succeeded, _) => {
                *succeeded = !*succeeded;
                true
            }
            _ => false,
        })
    }),
    ("a transaction does not read its own writes", Rule::Reply, |recording, rng| {
        bodies(recording, rng, |_, body| match body {
            Body::Txn(_, answers) if answers.iter().any(|answer| matches!(answer, Body::Put(_))) => {
                let mut ranges = answers.iter_mut().filter_map(|answer| match answer {
                    Body::Range { kvs, .. } => kvs.first_mut(),
                    _ => None,
                });
                ranges.next().is_some_and(|kv| {
                    kv.version += 1;
                    true
                })
            }
            _ => false,
        })
    }),
    ("a read has another value", Rule::Read, |recording, rng| {
        read(recording, rng, |kvs, _| {
            kvs.last_mut().is_some_and(|kv| std::mem::replace(&mut kv.value, vec![1]) != vec![1])
        })
    }),
    ("a read misses a key", Rule::Read, |recording, rng| read(recording, rng, |kvs, _| kvs.pop().is_some())),
    ("a count is wrong", Rule::Read, |recording, rng| {
        read(recording, rng, |_, count| {
            *count += 1;
            true
        })
    }),
    ("a read is stale", Rule::Stale, |recording, rng| old_read(recording, rng, false)),
    ("a session goes back", Rule::Session, |recording, rng| old_read(recording, rng, true)),
    ("a revision is seen before its write begins", Rule::Early, |recording, _| seen_early(recording)),
    ("a revision that is there is refused as compacted", Rule::Compaction, |recording, rng| {
        pinned(recording, rng, 10, Refusal::Compacted)
    }),
    ("a compacted revision is served", Rule::Compaction, serve_compacted),
    ("a past revision is refused as future", Rule::Future, |recording, rng| {
        pinned(recording, rng, -10, Refusal::Future)
    }),
    ("a client asks twice at once", Rule::Recording, |recording, rng| {
        let index = rng.below(recording.operations.len());
        let operation = recording.operations[index].clone();
        recording.operations.push(operation);
        true
    }),
    ("a lease is granted for less", Rule::LeaseLife, |recording, rng| {
        operations(recording, rng, |operation| match (&operation.request, &mut operation.outcome) {
            (Request::Grant(..), Outcome::Ok(_, Body::Lease(ttl))) => {
                *ttl -= 1;
                true
            }
            _ => false,
        })
    }),
    ("keys are attached to no lease", Rule::LeaseLife, |recording, _| {
        let used =
            recording.journal.iter().filter_map(|event| event.kv.as_ref()).map(|kv| kv.lease).find(|id| *id != 0);
        let before = recording.operations.len();
        recording
            .operations
            .retain(|operation| !matches!(operation.request, Request::Grant(id, _) if Some(id) == used));
        recording.operations.len() < before
    }),
    ("a lease ends early", Rule::LeaseEarly, |recording, _| {
        expired(recording).is_some_and(|(id, _)| longer(recording, id))
    }),
    ("a lease leaves a key", Rule::LeaseTogether, |recording, _| {
        let found = expired(recording).filter(|(_, candidates)| candidates.len() > 1);
        found.is_some_and(|(_, candidates)| {
            recording.journal.remove(candidates.start);
            true
        })
    }),
    ("a lease that lives is gone", Rule::LeaseEarly, |recording, rng| {
        let revoked: Vec<i64> = recording.operations.iter().filter_map(revokes).collect();
        let granted = |id: i64, recording: &History| {
            let grant = |one: &&Operation| matches!(&one.request, Request::Grant(other, _) if *other == id);
            recording.operations.iter().find(grant).map(|one| one.call.ms)
        };
        let candidates = (0..recording.operations.len()).filter(|index| {
            let one = &recording.operations[*index];
            match (&one.request, &one.outcome) {
                (Request::KeepAlive(id), Outcome::Ok(_, Body::Lease(ttl @ 1..))) if !revoked.contains(id) => {
                    granted(*id, recording).is_some_and(|ms| one.back.ms < ms + *ttl as u64 * 1000)
                }
                _ => false,
            }
        });
        choose(candidates.collect(), rng).is_some_and(|index| {
            if let Outcome::Ok(_, body) = &mut recording.operations[index].outcome {
                *body = Body::Lease(0);
            }
            true
        })
    }),
    ("a watch gets what it filters", Rule::WatchFilter, watches::filtered),
    ("a watch gets messages in another order", Rule::WatchOrder, watches::swapped),
    ("a watch gets a message twice", Rule::WatchUnique, watches::doubled),
    ("a watch does not get the last change of a revision", Rule::WatchAtomic, watches::cut),
    ("a watch gets a revision in two messages", Rule::WatchAtomic, watches::split),
    ("a watch does not get its first change", Rule::WatchFirst, watches::late),
    ("a watch gets what was before its start", Rule::WatchFirst, watches::before_its_start),
    ("a watch misses a revision", Rule::WatchReliable, watches::missing),
    ("a watch gets another value", Rule::WatchContent, watches::altered),
    ("a watch gets a wrong previous value", Rule::WatchPrevKv, watches::wrong_prev),
    ("a watch gets a previous value nobody asked for", Rule::WatchPrevKv, watches::unasked_prev),
    ("progress stands for a change that never comes", Rule::WatchProgress, watches::progress_instead),
    ("a change comes after its progress", Rule::WatchBookmark, watches::progress_before),
    ("progress goes back", Rule::WatchBookmark, watches::progress_back),
    ("a watch that has everything ends as compacted", Rule::WatchCompacted, watches::ended_for_nothing),
    ("a watch ends at a revision nobody compacted", Rule::WatchCompacted, watches::ended_elsewhere),
    ("a watch ends and nobody asked", Rule::WatchCanceled, watches::canceled),
    ("a watch goes on after its end", Rule::WatchCanceled, watches::after_its_end),
    ("a watch is created in the past", Rule::Stale, watches::created_late),
];
