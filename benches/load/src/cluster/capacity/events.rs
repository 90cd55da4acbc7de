//! Gives each step the events that its load would have left behind, so that they expire as fast as new ones come.
//!
//! An event lives longer than a step. So without this, a step would bear the expiries of the steps before it, at their
//! rates, and the first step would bear none.

use std::ops::Range;
use std::rc::Rc;

use tonic::{Code, Status};

use crate::Failure;
use crate::cluster::link::Link;
use crate::cluster::plan::Plan;
use crate::cluster::run::Run;
use crate::cluster::writes::{self, EVENTS_PER_LEASE, LEASE_SHARED_FOR};
use crate::cluster::{fill, upkeep};
use crate::connection::Connection;
use crate::pb::etcdserverpb as pb;
use crate::samples::START_S;

const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";

/// Far above the numbers of the events that the steps create.
const FIRST_EVENT: u64 = 1 << 40;
/// A lease must outlast the puts of its events.
const SHORTEST_TTL_S: u64 = 20;

/// Replaces all events, and sweeps the old ones. The new ones begin to expire in the first third of the step.
pub(super) async fn replace(run: &Rc<Run>) -> Result<(), Failure> {
    let link = Link::new(&run.members, 0);
    for id in fill::leases(run, &link).await? {
        run.insist(&link, REVOKE, async |connection| revoke(connection, id).await).await?;
    }

    let all = fill::batches(0..living_events(&run.plan), EVENTS_PER_LEASE);
    fill::concurrently(all.map(|events| put_under_one_lease(Rc::clone(run), events))).await?;
    upkeep::compact_physically(run, run.revision.get()).await
}

async fn revoke(connection: &mut Connection, id: i64) -> Result<(), Failure> {
    let has_expired = |status: &Status| status.code() == Code::NotFound;
    match connection.call::<()>(REVOKE, &pb::LeaseRevokeRequest { id }).await {
        Err(failure) if failure.downcast_ref().is_some_and(has_expired) => Ok(()),
        result => result,
    }
}

async fn put_under_one_lease(run: Rc<Run>, events: Range<u64>) -> Result<(), Failure> {
    let link = &run.apiserver(events.start).event_link;
    let remaining_s = remaining_s(&run.plan, events.start);
    let lease = writes::grant_exactly(&run, link, remaining_s).await?;

    let created_s = START_S + remaining_s - lifetime_s(&run.plan);
    fill::events_under(&run, link, lease, FIRST_EVENT + events.start..FIRST_EVENT + events.end, created_s).await
}

/// The TTL of an event's lease.
fn lifetime_s(plan: &Plan) -> u64 {
    plan.event_ttl_s + LEASE_SHARED_FOR.as_secs()
}

fn living_events(plan: &Plan) -> u64 {
    plan.events * lifetime_s(plan) / plan.event_ttl_s
}

/// The time until the event with this number expires.
fn remaining_s(plan: &Plan, number: u64) -> u64 {
    SHORTEST_TTL_S + plan.event_ttl_s * number / plan.events
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan::{Profile, Scales};

    #[test]
    fn events_expire_at_the_rate_of_their_creation_until_those_of_the_step_do() {
        let first = Plan::new(Profile::FiveThousand, Scales { scale_size: 0.1, scale_rate: 20.0, scale_time: 1.0 });
        for nodes in [5_000, 16_810, 40_000] {
            let plan = first.at_rates_of(nodes);
            let expired_by = |second| (0..living_events(&plan)).filter(|n| remaining_s(&plan, *n) <= second).count();

            let in_a_minute = (expired_by(90) - expired_by(30)) as f64;
            assert!((in_a_minute / (60.0 * plan.event_rate) - 1.0).abs() < 0.02, "{nodes} nodes: {in_a_minute}");
            assert!(remaining_s(&plan, living_events(&plan)) >= lifetime_s(&plan), "{nodes} nodes");
        }
    }
}
