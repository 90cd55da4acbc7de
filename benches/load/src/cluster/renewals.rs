//! Short leases that a client renews on one stream, as the holders of locks do. None of them may expire.

use std::time::Duration;

use tokio::time::sleep;

use crate::Failure;
use crate::cluster::link::Link;
use crate::cluster::run::{Run, TIMEOUT};
use crate::cluster::writes::GRANT;
use crate::connection::Connection;
use crate::pb::etcdserverpb as pb;

pub(super) const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

pub(super) const LEASES: usize = 10;
const TTL_S: i64 = 6;
/// etcd's client renews after a third of the TTL.
const PERIOD: Duration = Duration::from_secs(TTL_S.unsigned_abs() / 3);

pub(super) struct Renewals {
    link: Link,
    requests: Vec<pb::LeaseKeepAliveRequest>,
}

impl Renewals {
    pub(super) async fn grant(run: &Run) -> Result<Renewals, Failure> {
        let link = Link::new(&run.members, 0);
        let mut requests = Vec::new();
        for _ in 0..LEASES {
            let request = pb::LeaseGrantRequest { ttl: TTL_S, id: 0 };
            let granted: pb::LeaseGrantResponse = run.call(&link, GRANT, &request).await?.reply;
            requests.push(pb::LeaseKeepAliveRequest { id: granted.id });
        }
        Ok(Renewals { link, requests })
    }

    /// Renews the leases until a time of the run. Answers how many have expired by then.
    pub(super) async fn keep_until(&self, run: &Run, end: Duration) -> Result<usize, Failure> {
        let (first, others) = self.requests.split_first().ok_or("no lease was granted")?;
        let renew = async |connection: &mut Connection| {
            let (mut requests, mut replies) = connection.converse(KEEP_ALIVE, first).await?;
            loop {
                others.iter().try_for_each(|request| requests.send(request))?;
                let mut expired = 0;
                for _ in &self.requests {
                    let (reply, _) = replies.message::<pb::LeaseKeepAliveResponse>().await?;
                    expired += usize::from(reply.ttl <= 0);
                }

                let Some(left) = end.checked_sub(run.elapsed()) else { return Ok(expired) };
                sleep(PERIOD.min(left)).await;
                requests.send(first)?;
            }
        };

        let time_limit = end.saturating_sub(run.elapsed()) + TIMEOUT;
        Ok(run.insist_for(time_limit, &self.link, KEEP_ALIVE, renew).await?.reply)
    }
}
