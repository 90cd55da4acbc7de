//! Watches that catch up, many that are live, and many that resume.

use tokio::task::JoinSet;

use crate::calls::client::{WatchStream, key_watch, prefix_watch, put};
use crate::calls::store::Store;
use crate::calls::suites::keyspace::{Data, Overwrite};
use crate::calls::timer::{Outcome, Row, Timer, ensure, expect_count};
use crate::calls::values::{Values, drawn};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::watch_request::RequestUnion;

/// The rows of the suites `small` and `large`.
pub(super) async fn catch_up(timer: &mut Timer<'_>, data: Data, overwrite: Overwrite) -> Outcome {
    let Data { values, prefix, keys } = data;
    let all = prefix_watch(prefix, overwrite.first);
    time_events(timer, "watch catch-up, prefix", vec![all.clone()], keys + 1).await?;
    let with_previous = async |store: &mut Store<'_>| {
        let mut stream = store.client.watch([pb::WatchCreateRequest { prev_kv: true, ..all }]).await?;
        expect_count("previous values", stream.expect_events(keys + 1).await?, keys)
    };
    timer.time(Row::read("watch catch-up, prefix, prev_kv"), with_previous).await?;

    time_events(timer, "watch catch-up, one key", vec![key_watch(&data.last_key(), 1)], 1).await?;
    let watches = (keys - 200..keys).map(|number| key_watch(&values.key(number), 1)).collect();
    time_events(timer, "watch catch-up, 200 watches of one key each", watches, 2 * 200).await
}

/// Times watches on one stream until they have delivered their events.
async fn time_events(timer: &mut Timer<'_>, name: &str, watches: Vec<pb::WatchCreateRequest>, events: u64) -> Outcome {
    let work = async |store: &mut Store<'_>| store.client.watch(watches).await?.expect_events(events).await.map(drop);
    timer.time(Row::read(name), work).await
}

/// What each of many live watches covers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    OwnKey,
    OwnPrefix,
    SharedPrefix,
}

impl Scope {
    fn name(self) -> &'static str {
        match self {
            Scope::OwnKey => "watches of one key each",
            Scope::OwnPrefix => "watches of one prefix each",
            Scope::SharedPrefix => "watches of the same prefix",
        }
    }

    fn watch(self, number: u64) -> pb::WatchCreateRequest {
        let watch = match self {
            Scope::OwnKey => key_watch(&watched_key(number), 0),
            Scope::OwnPrefix => prefix_watch(&format!("/w/{number:06}/"), 0),
            Scope::SharedPrefix => prefix_watch("/w/", 0),
        };
        pb::WatchCreateRequest { watch_id: number.cast_signed() + 1, ..watch }
    }
}

fn watched_key(number: u64) -> String {
    format!("/w/{number:06}/k")
}

/// The suite `watchers`.
pub(super) async fn live(timer: &mut Timer<'_>) -> Outcome {
    let count = timer.keys() / 20;
    for scope in [Scope::OwnKey, Scope::OwnPrefix, Scope::SharedPrefix] {
        let mut opened = None;
        let create = async |store: &mut Store<'_>| {
            let stream = opened.insert(store.client.watch((0..count).map(|number| scope.watch(number))).await?);
            for _ in 0..count {
                let reply = stream.next().await?;
                ensure(reply.created && !reply.canceled, "a watch was not created")?;
            }
            Ok(())
        };
        timer.time(Row::read(&format!("{}: create", scope.name())).needed(), create).await?;
        serve(timer, scope, opened.ok_or("no stream is open")?, count).await?;
    }
    Ok(())
}

async fn serve(timer: &mut Timer<'_>, scope: Scope, mut stream: WatchStream, count: u64) -> Outcome {
    let name = scope.name();
    let (puts, events) = if scope == Scope::SharedPrefix { (10, 10 * count) } else { (1000, 1000) };
    let deliver = async |store: &mut Store<'_>| {
        let puts = (0..puts).map(|turn| put(&watched_key(drawn(turn, count)), "an event"));
        tokio::try_join!(store.client.put_each(1, puts), stream.expect_events(events)).map(drop)
    };
    timer.time(Row::write(&format!("{name}: {puts} puts")), deliver).await?;

    if scope == Scope::OwnKey {
        let ask = async |_: &mut Store<'_>| {
            for _ in 0..100 {
                stream.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))?;
                let reply = stream.next().await?;
                ensure(reply.events.is_empty() && !reply.canceled, "the reply is no notice of progress")?;
            }
            Ok(())
        };
        timer.time(Row::read(&format!("{name}: 100 progress requests")), ask).await?;
    }

    let cancel = async |_: &mut Store<'_>| {
        for watch_id in 1..=count.cast_signed() {
            stream.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }))?;
        }
        for _ in 0..count {
            ensure(stream.next().await?.canceled, "a watch was not canceled")?;
        }
        Ok(())
    };
    timer.time(Row::read(&format!("{name}: cancel")).needed(), cancel).await
}

/// The suite `resume`. Each watched key has one event, which follows five changes of other keys for each watch.
pub(super) async fn resume(timer: &mut Timer<'_>) -> Outcome {
    let count = timer.keys() / 20;
    timer.store.client.put_in_txns(Values::Plain.puts(5 * count, 0)).await?;
    timer.store.client.put_in_txns((0..count).map(|number| put(&watched_key(number), "an event"))).await?;
    timer.settle().await?;
    let watch = move |number| key_watch(&watched_key(number % count), 2);

    let name = "resume: many watches on one stream, behind 6 changes each";
    time_events(timer, name, (0..count).map(watch).collect(), count).await?;

    timer.store.server.stop().await?;
    timer.store.start_again().await?;
    timer.settle().await?;
    time_streams(timer, "resume: 100 streams with one quiet key each", (0..100).map(watch).collect()).await?;
    resume_wide_range(timer).await
}

/// The range has all keys of the size, and its one event follows twice as many changes of other keys.
async fn resume_wide_range(timer: &mut Timer<'_>) -> Outcome {
    let keys = timer.keys();
    let client = &timer.store.client;
    client.put_in_txns((0..keys).map(|number| put(&format!("/wide/{number:07}"), "quiet"))).await?;
    let watch = prefix_watch("/wide/", client.revision().await? + 1);
    client.put_in_txns(Values::Plain.puts(2 * keys, 1)).await?;
    client.put("/wide/changed", "an event").await?;
    timer.settle().await?;
    time_streams(timer, "resume: 50 streams of one wide, quiet range", vec![watch; 50]).await
}

/// Opens a stream for each watch, all at once, and waits for one event on each.
async fn time_streams(timer: &mut Timer<'_>, name: &str, watches: Vec<pb::WatchCreateRequest>) -> Outcome {
    let streams = async |store: &mut Store<'_>| {
        let mut resumed = JoinSet::new();
        for watch in watches {
            let client = store.client.clone();
            resumed.spawn(async move { client.watch([watch]).await?.expect_events(1).await });
        }
        resumed.join_all().await.into_iter().try_for_each(|events| events.map(drop))
    };
    timer.time(Row::read(name), streams).await
}
