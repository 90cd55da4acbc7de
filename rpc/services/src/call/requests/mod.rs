//! The duties of each request: what `top` counts, what the audit log records, and whether it writes or reads.
//!
//! The requests of `KV` and `History` are converted to the keyspace's types, and have a file each. All others reach
//! their handlers as they are, and have one entry in the list below.

mod history;
mod kv;

use prost::Message;
use rpc_net::audit::{AuditLevel, CallFacts};
use rpc_state::metrics::Timed;
use rpc_state::traffic::KeySpan;
use rpc_wire::convert::Envelope;
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rpc_wire::pb::sternpost::v1 as sternpost;
use rpc_wire::pb::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use tonic::{Request, Status};

use super::counting::CallCounter;
use super::{ApiRequest, Duties};
use crate::config::ServiceConfig;
use crate::recipes::contenders_for;
pub(crate) use kv::{StreamedRange, TxnCall};

/// Implements `ApiRequest` for messages that need no conversion. An entry without `count` names no keys. One without
/// `audit` has nothing to add to its method's name, or its handler adds that.
macro_rules! unconverted_requests {
    ($($message:ty => |$request:pat_param| {
        duties: $duties:expr
        $(, count: |$counter:ident| $count:expr)?
        $(, audit: |$facts:ident| $audit:expr)? $(,)?
    })*) => {$(
        #[allow(unused_variables, reason = "each entry uses only some of them")]
        impl ApiRequest for $message {
            type Converted = Self;

            fn count(&self, counter: &CallCounter<'_, Self>) {
                let $request = self;
                $(let $counter = counter; $count;)?
            }

            fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(Self, Duties), Status> {
                let message = request.into_inner();
                let $request = &message;
                let duties = $duties;
                Ok((message, duties))
            }

            fn audit(message: &Self, facts: &mut CallFacts) {
                let $request = message;
                $(let $facts = facts; $audit;)?
            }
        }
    )*};
}

/// The request of `Observe`. It has the message of `Leader`, but `top` does not count it as a read.
pub(crate) struct ObserveRequest(pub(crate) election::LeaderRequest);

unconverted_requests! {
    // Lease
    pb::LeaseGrantRequest => |grant| { duties: Duties::write(Envelope::LeaseGrant, grant).timed(Timed::LeaseGrant) }
    pb::LeaseRevokeRequest => |revoke| {
        duties: Duties::write(Envelope::LeaseRevoke, revoke).timed(Timed::LeaseRevoke),
        audit: |facts| facts.lease(revoke.id),
    }
    pb::LeaseTimeToLiveRequest => |_| { duties: Duties::linearizable_read() }
    pb::LeaseLeasesRequest => |_| { duties: Duties::linearizable_read() }

    // Auth. The handler of a change describes it to the audit log, once its password is hashed.
    pb::AuthStatusRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthenticateRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthUserGetRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthUserListRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthRoleGetRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthRoleListRequest => |_| { duties: Duties::linearizable_read() }
    pb::AuthEnableRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthDisableRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthUserAddRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthUserDeleteRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthUserChangePasswordRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthUserGrantRoleRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthUserRevokeRoleRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthRoleAddRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthRoleDeleteRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthRoleGrantPermissionRequest => |change| { duties: Duties::write(Envelope::Auth, change) }
    pb::AuthRoleRevokePermissionRequest => |change| { duties: Duties::write(Envelope::Auth, change) }

    // Cluster. A change of members goes to Raft and not to the keyspace, so no size limit applies.
    pb::MemberListRequest => |list| {
        duties: if list.linearizable { Duties::linearizable_read() } else { Duties::local() },
    }
    pb::MemberAddRequest => |_| { duties: Duties::local() }
    pb::MemberRemoveRequest => |_| { duties: Duties::local() }
    pb::MemberUpdateRequest => |_| { duties: Duties::local() }
    pb::MemberPromoteRequest => |_| { duties: Duties::local() }

    // Maintenance
    pb::StatusRequest => |_| { duties: Duties::local() }
    pb::AlarmRequest => |alarm| { duties: alarm_duties(alarm), audit: |facts| audit_alarm(alarm, facts) }
    pb::DefragmentRequest => |_| { duties: Duties::local() }
    pb::HashRequest => |_| { duties: Duties::local() }
    pb::HashKvRequest => |_| { duties: Duties::local() }
    pb::SnapshotRequest => |_| { duties: Duties::local() }
    pb::MoveLeaderRequest => |transfer| { duties: Duties::local(), audit: |facts| facts.member(transfer.target_id) }
    pb::DowngradeRequest => |_| { duties: Duties::local() }

    // Lock and Election. Each transaction of a recipe describes itself to the audit log.
    lock::LockRequest => |lock| {
        duties: recipe_duties(lock),
        count: |counter| count_contender(counter, &lock.name, &[]),
    }
    lock::UnlockRequest => |unlock| {
        duties: recipe_duties(unlock),
        count: |counter| counter.write(|| KeySpan::key(&unlock.key), 0),
    }
    election::CampaignRequest => |campaign| {
        duties: recipe_duties(campaign),
        count: |counter| count_contender(counter, &campaign.name, &campaign.value),
    }
    election::ProclaimRequest => |proclaim| {
        duties: recipe_duties(proclaim),
        count: |counter| count_contender(counter, name_of(proclaim.leader.as_ref()), &proclaim.value),
    }
    election::ResignRequest => |resign| {
        duties: recipe_duties(resign),
        count: |counter| count_contender(counter, name_of(resign.leader.as_ref()), &[]),
    }
    election::LeaderRequest => |leader| {
        duties: recipe_duties(leader),
        count: |counter| counter.read(|| KeySpan::of(&contenders_for(&leader.name))),
    }
    ObserveRequest => |observe| { duties: recipe_duties(&observe.0) }

    // Sternpost's own services
    sternpost::LevelRequest => |_| { duties: Duties::linearizable_read() }
    sternpost::UploadNowRequest => |_| { duties: Duties::linearizable_read() }
    sternpost::TopRequest => |_| { duties: Duties::local() }
    sternpost::OverviewRequest => |_| { duties: Duties::local() }
}

/// The handler waits for the barrier of a list itself, because it must first look for a stalled disk.
fn alarm_duties(request: &pb::AlarmRequest) -> Duties {
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Activate | AlarmAction::Deactivate) => {
            Duties::write(Envelope::Alarm, request).timed(Timed::Alarm)
        }
        Ok(AlarmAction::Get) | Err(_) => Duties::local(),
    }
}

fn audit_alarm(request: &pb::AlarmRequest, facts: &mut CallFacts) {
    if request.action == AlarmAction::Get as i32 {
        facts.level = AuditLevel::Read;
        return;
    }

    facts.detail("change", format!("{} {}", request.action().as_str_name(), request.alarm().as_str_name()));
    facts.member(request.member_id);
}

/// A recipe consists of transactions, so it has their size limit. Each of its reads waits for a barrier of its own.
fn recipe_duties(request: &impl Message) -> Duties {
    Duties::write(Envelope::Txn, request)
}

/// Counts one write of the keys that contend for a name.
fn count_contender<R>(counter: &CallCounter<'_, R>, name: &[u8], value: &[u8]) {
    counter.write(|| KeySpan::of(&contenders_for(name)), name.len() + value.len());
}

fn name_of(leader: Option<&election::LeaderKey>) -> &[u8] {
    leader.map_or(&[], |leader| &leader.name)
}
