//! How faults are planted in what watches recorded.

use history::{Event, History, Moment, Told, Watch};
use kit::Rng;

use super::planting::{busy, choose};

type Message = (Moment, Told);

fn events(message: &Message) -> Option<&Vec<Event>> {
    if let Told::Events(_, events) = &message.1 { Some(events) } else { None }
}

fn events_mut(message: &mut Message) -> Option<&mut Vec<Event>> {
    if let Told::Events(_, events) = &mut message.1 { Some(events) } else { None }
}

/// The index pairs (watch, message) at which a message of events fits.
fn candidates(recording: &History, fits: impl Fn(&Watch, usize, &Vec<Event>) -> bool) -> Vec<(usize, usize)> {
    let mut candidates = Vec::new();
    for number in busy(recording, 3) {
        let watch = &recording.watches[number];
        let all = watch.told.iter().enumerate().filter_map(|(index, message)| Some((index, events(message)?)));
        candidates.extend(all.filter(|(index, events)| fits(watch, *index, events)).map(|(index, _)| (number, index)));
    }
    candidates
}

/// Alters the recording at one of these, chosen at random.
fn at(
    recording: &mut History,
    rng: &mut Rng,
    fits: impl Fn(&Watch, usize, &Vec<Event>) -> bool,
    alter: impl FnOnce(&mut Watch, usize),
) -> bool {
    let chosen = choose(candidates(recording, fits), rng);
    chosen.is_some_and(|(number, index)| {
        alter(&mut recording.watches[number], index);
        true
    })
}

/// True if the messages before and after contain events too.
fn between(watch: &Watch, index: usize) -> bool {
    index > 0
        && events(&watch.told[index - 1]).is_some()
        && watch.told.get(index + 1).is_some_and(|one| events(one).is_some())
}

pub fn filtered(recording: &mut History, rng: &mut Rng) -> bool {
    let put = |_: &Watch, _: usize, events: &Vec<Event>| events.iter().any(|event| event.kv.is_some());
    at(recording, rng, put, |watch, _| watch.no_put = true)
}

pub fn swapped(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |watch, index, _| between(watch, index),
        |watch, index| {
            // Both at the later moment: nobody knows of anything sooner than before.
            watch.told[index].0 = watch.told[index + 1].0;
            let told = watch.told[index].1.clone();
            watch.told[index].1 = std::mem::replace(&mut watch.told[index + 1].1, told);
        },
    )
}

pub fn doubled(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |_, _, events| events.len() == 1,
        |watch, index| watch.told.insert(index, watch.told[index].clone()),
    )
}

pub fn cut(recording: &mut History, rng: &mut Rng) -> bool {
    let several = |_: &Watch, _: usize, events: &Vec<Event>| {
        events.len() > 1 && events[events.len() - 2].revision == events[events.len() - 1].revision
    };
    at(recording, rng, several, |watch, index| {
        events_mut(&mut watch.told[index]).and_then(Vec::pop);
    })
}

pub fn split(recording: &mut History, rng: &mut Rng) -> bool {
    let several =
        |_: &Watch, _: usize, events: &Vec<Event>| events.len() > 1 && events[0].revision == events[1].revision;
    at(recording, rng, several, |watch, index| {
        let rest = events_mut(&mut watch.told[index]).map(|events| events.split_off(1)).unwrap_or_default();
        let moment = watch.told[index].0;
        let header = rest[rest.len() - 1].revision;
        watch.told.insert(index + 1, (moment, Told::Events(header, rest)));
    })
}

pub fn late(recording: &mut History, rng: &mut Rng) -> bool {
    let first = |watch: &Watch, index: usize, _: &Vec<Event>| {
        index == 1 && watch.told.get(2).is_some_and(|one| events(one).is_some())
    };
    at(recording, rng, first, |watch, index| drop(watch.told.remove(index)))
}

pub fn before_its_start(recording: &mut History, rng: &mut Rng) -> bool {
    let first = |watch: &Watch, index: usize, _: &Vec<Event>| index == 1 && watch.start > 0;
    at(recording, rng, first, |watch, index| {
        watch.start = events(&watch.told[index]).map_or(0, |events| events[0].revision + 1)
    })
}

pub fn missing(recording: &mut History, rng: &mut Rng) -> bool {
    at(recording, rng, |watch, index, _| between(watch, index), |watch, index| drop(watch.told.remove(index)))
}

pub fn altered(recording: &mut History, rng: &mut Rng) -> bool {
    let put = |_: &Watch, _: usize, events: &Vec<Event>| events[0].kv.is_some();
    at(recording, rng, put, |watch, index| {
        if let Some(kv) = events_mut(&mut watch.told[index]).and_then(|events| events[0].kv.as_mut()) {
            kv.value = b"altered".to_vec();
        }
    })
}

pub fn wrong_prev(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |_, _, events| events[0].prev.is_some(),
        |watch, index| {
            if let Some(kv) = events_mut(&mut watch.told[index]).and_then(|events| events[0].prev.as_mut()) {
                kv.version += 1;
            }
        },
    )
}

pub fn unasked_prev(recording: &mut History, rng: &mut Rng) -> bool {
    let put = |watch: &Watch, _: usize, events: &Vec<Event>| !watch.prev_kv && events[0].kv.is_some();
    at(recording, rng, put, |watch, index| {
        if let Some(events) = events_mut(&mut watch.told[index]) {
            events[0].prev = events[0].kv.clone();
        }
    })
}

/// Nothing follows the message.
fn is_last(watch: &Watch, index: usize) -> bool {
    index > 1 && index + 1 == watch.told.len()
}

fn revision(watch: &Watch, index: usize) -> i64 {
    events(&watch.told[index]).and_then(|events| events.last()).map_or(0, |event| event.revision)
}

pub fn progress_instead(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |watch, index, _| is_last(watch, index),
        |watch, index| {
            watch.told[index].1 = Told::Progress(revision(watch, index));
        },
    )
}

pub fn progress_before(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |watch, index, _| between(watch, index),
        |watch, index| {
            watch.told.insert(index, (watch.told[index].0, Told::Progress(revision(watch, index))));
        },
    )
}

pub fn progress_back(recording: &mut History, rng: &mut Rng) -> bool {
    at(
        recording,
        rng,
        |watch, index, _| between(watch, index),
        |watch, index| {
            watch.told.insert(index + 1, (watch.told[index].0, Told::Progress(revision(watch, index) - 1)));
        },
    )
}

pub fn ended_for_nothing(recording: &mut History, rng: &mut Rng) -> bool {
    let compactions = recording.watches.iter().flat_map(|watch| &watch.told).filter_map(|(moment, told)| match told {
        Told::Compacted(compacted) => Some((*compacted, *moment)),
        _ => None,
    });
    let Some((compacted, _)) = compactions.min_by_key(|(compacted, _)| *compacted) else { return false };
    let has_all =
        |watch: &Watch, index: usize, _: &Vec<Event>| is_last(watch, index) && revision(watch, index) >= compacted;
    at(recording, rng, has_all, |watch, index| watch.told.push((watch.told[index].0, Told::Compacted(compacted))))
}

pub fn ended_elsewhere(recording: &mut History, _rng: &mut Rng) -> bool {
    let asked: Vec<i64> = recording
        .operations
        .iter()
        .filter_map(|one| if let history::Request::Compact(revision) = one.request { Some(revision) } else { None })
        .collect();
    let mut compactions =
        recording.watches.iter_mut().flat_map(|watch| &mut watch.told).filter_map(|(_, told)| match told {
            Told::Compacted(compacted) if !asked.contains(&(*compacted + 1)) => Some(compacted),
            _ => None,
        });
    compactions.next().is_some_and(|compacted| {
        *compacted += 1;
        true
    })
}

pub fn canceled(recording: &mut History, rng: &mut Rng) -> bool {
    let open = |watch: &Watch, index: usize, _: &Vec<Event>| is_last(watch, index) && !watch.cancel_asked;
    at(recording, rng, open, |watch, index| watch.told.push((watch.told[index].0, Told::Canceled)))
}

pub fn after_its_end(recording: &mut History, _rng: &mut Rng) -> bool {
    let mut ended = recording.watches.iter_mut().filter(|watch| matches!(watch.told.last(), Some((_, Told::Canceled))));
    ended.next().is_some_and(|watch| {
        let moment = watch.told[watch.told.len() - 1].0;
        watch.told.push((moment, Told::Canceled));
        true
    })
}

pub fn created_late(recording: &mut History, rng: &mut Rng) -> bool {
    let now = |watch: &Watch, index: usize, _: &Vec<Event>| {
        index == 1 && watch.start == 0 && matches!(watch.told[0].1, Told::Created(revision) if revision > 100)
    };
    at(recording, rng, now, |watch, _| watch.told[0].1 = Told::Created(2))
}
