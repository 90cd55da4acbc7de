//! The suites `leases` and `locks`.

use std::ops::RangeInclusive;
use std::time::Duration;

use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Failure;
use crate::calls::client::{AT_ONCE, Client, put};
use crate::calls::store::Store;
use crate::calls::timer::{Outcome, Row, Timer, ensure, expect_count};
use crate::calls::values::Values;
use crate::pb::etcdserverpb as pb;

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const UNLOCK: &str = "/v3lockpb.Lock/Unlock";

const LONG_TTL_S: i64 = 3600;
/// The least that etcd grants.
const SHORT_TTL_S: i64 = 2;
/// Each look at the leases or the waiters costs the server too.
const EXPIRY_POLL_INTERVAL: Duration = Duration::from_millis(500);
const WAITER_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    many_leases(timer).await?;
    one_lease(timer).await
}

async fn many_leases(timer: &mut Timer<'_>) -> Outcome {
    const PREFIX: &str = "/leased/";
    let count = timer.keys() / 20;
    let last = count.cast_signed();

    timer
        .time(Row::write("leases: grant").needed(), async |store| grant(&store.client, 1..=last, LONG_TTL_S).await)
        .await?;
    let puts = (1..=last).map(|lease| pb::PutRequest { lease, ..put(&format!("{PREFIX}{lease}"), "") });
    let row = Row::write("leases: put a key on each").needed();
    timer.time(row, async |store| store.client.put_each(AT_ONCE, puts).await).await?;
    timer.time(Row::write("leases: renew each"), async |store| renew(&store.client, last).await).await?;

    let lists = async |store: &mut Store<'_>| {
        for _ in 0..20 {
            expect_count("leases", leases(&store.client).await?, count)?;
        }
        Ok(())
    };
    timer.time(Row::read("leases: list, 20 times"), lists).await?;
    let questions = (0..500).map(|turn| pb::LeaseTimeToLiveRequest { id: turn % last + 1, keys: true });
    let row = Row::read("leases: 500 times to live with keys");
    timer
        .time(row, async |store| store.client.call_each(TIME_TO_LIVE, AT_ONCE, questions, lives_with(1)).await)
        .await?;

    let revocations = (1..=last).map(|id| pb::LeaseRevokeRequest { id });
    let revoke = async |store: &mut Store<'_>| store.client.call_each(REVOKE, AT_ONCE, revocations, |()| Ok(())).await;
    let row = Row::write("leases: revoke").needed();
    timer.time_and_check(row, revoke, async |store| store.client.expect_keys(PREFIX, 0).await).await?;

    let expire = async |store: &mut Store<'_>| {
        grant(&store.client, last + 1..=2 * last, SHORT_TTL_S).await?;
        sleep(Duration::from_secs(SHORT_TTL_S.cast_unsigned())).await;
        while leases(&store.client).await? > 0 {
            sleep(EXPIRY_POLL_INTERVAL).await;
        }
        Ok(())
    };
    timer.time(Row::write("leases: grant and let expire"), expire).await
}

async fn one_lease(timer: &mut Timer<'_>) -> Outcome {
    let keys = timer.keys();
    let id = 1;
    grant(&timer.store.client, id..=id, LONG_TTL_S).await?;
    timer.settle().await?;

    let puts = Values::Plain.puts(keys, 0).map(|put| pb::PutRequest { lease: id, ..put });
    timer
        .time(Row::write("one lease: attach many keys").needed(), async |store| store.client.put_in_txns(puts).await)
        .await?;
    let questions = (0..200).map(|_| pb::LeaseTimeToLiveRequest { id, keys: false });
    let row = Row::read("one lease: time to live, 200 times");
    timer.time(row, async |store| store.client.call_each(TIME_TO_LIVE, 1, questions, lives_with(0)).await).await?;
    let question = pb::LeaseTimeToLiveRequest { id, keys: true };
    let row = Row::read("one lease: time to live with keys");
    timer.time(row, async |store| lives_with(keys)(store.client.call(TIME_TO_LIVE, &question).await?)).await?;

    let revoke = async |store: &mut Store<'_>| store.client.call(REVOKE, &pb::LeaseRevokeRequest { id }).await;
    let check = async |store: &mut Store<'_>| store.client.expect_keys(Values::Plain.prefix(), 0).await;
    timer.time_and_check(Row::write("one lease: revoke"), revoke, check).await
}

async fn grant(client: &Client, ids: RangeInclusive<i64>, ttl: i64) -> Outcome {
    let is_granted = |reply: pb::LeaseGrantResponse| ensure(reply.ttl >= ttl, "a lease was not granted");
    client.call_each(GRANT, AT_ONCE, ids.map(|id| pb::LeaseGrantRequest { ttl, id }), is_granted).await
}

/// Renews the leases from 1 to `last` on one stream.
async fn renew(client: &Client, last: i64) -> Outcome {
    let first = pb::LeaseKeepAliveRequest { id: 1 };
    let (mut requests, mut replies) = client.connection.clone().converse(KEEP_ALIVE, &first).await?;
    for id in 2..=last {
        requests.send(&pb::LeaseKeepAliveRequest { id })?;
    }

    for _ in 1..=last {
        let (reply, _) = replies.message::<pb::LeaseKeepAliveResponse>().await?;
        ensure(reply.ttl > 0, "a lease was not renewed")?;
    }
    Ok(())
}

async fn leases(client: &Client) -> Result<usize, Failure> {
    Ok(client.call::<pb::LeaseLeasesResponse>(LEASES, &()).await?.leases.len())
}

/// A check that a lease lives, and that the reply lists this many keys.
fn lives_with(keys: u64) -> impl Fn(pb::LeaseTimeToLiveResponse) -> Outcome {
    move |reply| {
        ensure(reply.ttl > 0, "a lease has expired")?;
        expect_count("keys", reply.keys.len(), keys)
    }
}

#[derive(Message)]
struct LockRequest {
    #[prost(bytes, tag = "1")]
    name: Vec<u8>,
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Message)]
struct LockResponse {
    #[prost(bytes, tag = "2")]
    key: Vec<u8>,
}

#[derive(Message)]
struct UnlockRequest {
    #[prost(bytes, tag = "1")]
    key: Vec<u8>,
}

/// The suite `locks`: all waiters queue up, and then each holder unlocks at once.
pub(super) async fn lock(timer: &mut Timer<'_>) -> Outcome {
    const WAITERS: &str = "/lock/";
    let count = timer.keys() / 200;
    let ids = 1..=count.cast_signed();
    grant(&timer.store.client, ids.clone(), LONG_TTL_S).await?;
    timer.settle().await?;

    let take_turns = async |store: &mut Store<'_>| {
        let mut waiters = JoinSet::new();
        for lease in ids {
            let client = store.client.clone();
            waiters.spawn(async move { client.call(LOCK, &LockRequest { name: "/lock".into(), lease }).await });
        }
        while store.client.count(WAITERS).await? < count {
            sleep(WAITER_POLL_INTERVAL).await;
        }

        while let Some(holder) = waiters.join_next().await {
            let LockResponse { key } = holder??;
            store.client.call::<()>(UNLOCK, &UnlockRequest { key }).await?;
        }
        Ok(())
    };
    let row = Row::write("lock: many waiters take their turn");
    timer.time_and_check(row, take_turns, async |store| store.client.expect_keys(WAITERS, 0).await).await
}
