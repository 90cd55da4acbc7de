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

/// Implements `ApiRequest` for messages that need no conversion. Each entry must give all three parts.
macro_rules! unconverted_requests {
    ($($($message:ty)|+ => |$request:pat_param| { duties: $duties:expr, count: $count:expr, audit: $audit:expr $(,)? })*) => {$($(
        #[allow(unused_variables, reason = "not every part looks at the message")]
        impl ApiRequest for $message {
            type Converted = Self;

            fn count(&self, counter: &CallCounter<'_, Self>) {
                let $request = self;
                pass_to(counter, $count);
            }

            fn convert(request: Request<Self>, _: &ServiceConfig) -> Result<(Self, Duties), Status> {
                let message = request.into_inner();
                let $request = &message;
                let duties = $duties;
                Ok((message, duties))
            }

            fn audit(message: &Self, facts: &mut CallFacts) {
                let $request = message;
                pass_to(facts, $audit);
            }
        }
    )+)*};
}

/// Gives the closure of an entry the type of its argument.
fn pass_to<T>(argument: T, part: impl FnOnce(T)) {
    part(argument);
}

/// The request names no keys, so `top` has nothing to count.
fn no_keys<R>(_: &CallCounter<'_, R>) {}

/// The method's name says enough, or the handler adds the details once it knows them.
fn no_details(_: &mut CallFacts) {}

/// The request of `Observe`. It has the message of `Leader`, but `top` does not count it as a read.
pub(crate) struct ObserveRequest(pub(crate) election::LeaderRequest);

unconverted_requests! {
    // Lease
    pb::LeaseGrantRequest => |grant| {
        duties: Duties::write(Envelope::LeaseGrant, grant).timed(Timed::LeaseGrant),
        count: no_keys,
        audit: no_details,
    }
    pb::LeaseRevokeRequest => |revoke| {
        duties: Duties::write(Envelope::LeaseRevoke, revoke).timed(Timed::LeaseRevoke),
        count: no_keys,
        audit: |facts| facts.lease(revoke.id),
    }
    pb::LeaseTimeToLiveRequest | pb::LeaseLeasesRequest => |_| {
        duties: Duties::linearizable_read(),
        count: no_keys,
        audit: no_details,
    }

    // Auth. The handler of a change describes it to the audit log, once its password is hashed.
    pb::AuthStatusRequest | pb::AuthenticateRequest | pb::AuthUserGetRequest | pb::AuthUserListRequest
    | pb::AuthRoleGetRequest | pb::AuthRoleListRequest => |_| {
        duties: Duties::read_for_recovery(),
        count: no_keys,
        audit: no_details,
    }
    pb::AuthEnableRequest | pb::AuthDisableRequest | pb::AuthUserAddRequest | pb::AuthUserDeleteRequest
    | pb::AuthUserChangePasswordRequest | pb::AuthUserGrantRoleRequest | pb::AuthUserRevokeRoleRequest
    | pb::AuthRoleAddRequest | pb::AuthRoleDeleteRequest | pb::AuthRoleGrantPermissionRequest
    | pb::AuthRoleRevokePermissionRequest => |change| {
        duties: Duties::write(Envelope::Auth, change),
        count: no_keys,
        audit: no_details,
    }

    // Cluster. A change of members goes to Raft and not to the keyspace, so no size limit applies.
    pb::MemberListRequest => |list| {
        duties: if list.linearizable { Duties::linearizable_read() } else { Duties::none() },
        count: no_keys,
        audit: no_details,
    }
    pb::MemberAddRequest | pb::MemberRemoveRequest | pb::MemberUpdateRequest | pb::MemberPromoteRequest => |_| {
        duties: Duties::none(),
        count: no_keys,
        audit: no_details,
    }

    // Maintenance
    pb::StatusRequest | pb::DefragmentRequest | pb::HashRequest | pb::HashKvRequest
    | pb::SnapshotRequest | pb::DowngradeRequest => |_| {
        duties: Duties::none(),
        count: no_keys,
        audit: no_details,
    }
    pb::AlarmRequest => |alarm| {
        duties: alarm_duties(alarm),
        count: no_keys,
        audit: |facts| audit_alarm(alarm, facts),
    }
    pb::MoveLeaderRequest => |transfer| {
        duties: Duties::none(),
        count: no_keys,
        audit: |facts| facts.member(transfer.target_id),
    }

    // Lock and Election. Each transaction of a recipe describes itself to the audit log.
    lock::LockRequest => |lock| {
        duties: recipe_duties(lock),
        count: |counter| count_contender(counter, &lock.name, &[]),
        audit: no_details,
    }
    lock::UnlockRequest => |unlock| {
        duties: recipe_duties(unlock),
        count: |counter| counter.write(|| KeySpan::key(&unlock.key), 0),
        audit: no_details,
    }
    election::CampaignRequest => |campaign| {
        duties: recipe_duties(campaign),
        count: |counter| count_contender(counter, &campaign.name, &campaign.value),
        audit: no_details,
    }
    election::ProclaimRequest => |proclaim| {
        duties: recipe_duties(proclaim),
        count: |counter| count_contender(counter, name_of(proclaim.leader.as_ref()), &proclaim.value),
        audit: no_details,
    }
    election::ResignRequest => |resign| {
        duties: recipe_duties(resign),
        count: |counter| count_contender(counter, name_of(resign.leader.as_ref()), &[]),
        audit: no_details,
    }
    election::LeaderRequest => |leader| {
        duties: recipe_duties(leader),
        count: |counter| counter.read(|| KeySpan::of(&contenders_for(&leader.name))),
        audit: no_details,
    }
    ObserveRequest => |observe| { duties: recipe_duties(&observe.0), count: no_keys, audit: no_details }

    // Sternpost's own services
    sternpost::LevelRequest => |_| { duties: Duties::read_for_recovery(), count: no_keys, audit: no_details }
    sternpost::UploadNowRequest => |_| { duties: Duties::linearizable_read(), count: no_keys, audit: no_details }
    sternpost::TopRequest | sternpost::OverviewRequest => |_| {
        duties: Duties::none(),
        count: no_keys,
        audit: no_details,
    }
}

/// The handler waits for the barrier of a list itself, because it must first look for a stalled disk.
fn alarm_duties(request: &pb::AlarmRequest) -> Duties {
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Activate | AlarmAction::Deactivate) => {
            Duties::write(Envelope::Alarm, request).timed(Timed::Alarm)
        }
        Ok(AlarmAction::Get) | Err(_) => Duties::none(),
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

/// Every recipe has the size limit of a transaction, also one that only reads. Each read waits for a barrier of its own.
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
