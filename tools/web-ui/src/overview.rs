//! The state of the cluster and the extent of the kept history, as the web UI gets them.

use objects::escaped_line;
use rpc_members::{Attendee, Presence};
use rpc_services::problems::{HealthFacts, HealthProblem, condition, member_state};
use rpc_state::backup::BackupStatus;
use rpc_wire::pb::etcdserverpb as etcd;
use serde_json::{Value, json};
use tools_undo::when::When;
use tools_undo::{ApiClient, ClientError, KubeRegistry, pb};

use super::UiServer;
use super::json_forms::moment;
use super::registry::ClusterView;
use super::user::UiUser;

pub(super) async fn health(
    server: &UiServer,
    store: &etcd::StatusResponse,
    ui_user: &UiUser,
    clusters: &ClusterView,
) -> Value {
    let members = server.node.roll_call().await;
    let keyspace = server.node.keyspace();
    let backup = server.state.backup.status();
    let full_store = server.state.metrics.space.full_store().map(|full| full.advice(ui_user.reads_all()));
    let corruption = keyspace.corruption();
    let replica = server.state.replica_status();
    let facts = HealthFacts {
        replica: replica.as_ref(),
        backup: backup.as_ref(),
        is_backup_dropped: server.state.backup.read(|state| state.is_stopped),
        members: &members,
        alarms: &keyspace.status().alarms,
        full_store: full_store.as_deref(),
        corruption: corruption.as_ref(),
        is_ballast_short: keyspace.server().is_ballast_short(),
        certificates: &server.state.metrics.certificates.all(),
        tls_problems: &server.state.metrics.certificates.problems(),
        now_seconds: keyspace.server().wall_ms() / 1000,
    };
    let why_read_only = if replica.is_some() {
        Some(
            "The web UI undoes nothing, because the server is a replica. In a terminal, sternpost undo writes to etcd.",
        )
    } else if !server.settings.may_write {
        Some("The web UI undoes nothing, because the server runs without --ui-write. Use sternpost undo in a terminal.")
    } else if !ui_user.may_write {
        Some("The web UI undoes nothing, because your roles may write no key.")
    } else {
        None
    };
    json!({
        "problems": facts.problems().iter().map(problem).collect::<Value>(),
        "members": members.iter().map(|one| member(one, &facts)).collect::<Value>(),
        "spareVoters": facts.spare_voters(), "data": [store.db_size_in_use, store.db_size_quota], "disk": store.db_size,
        "backup": backup.as_ref().map(backup_reach), "time": keyspace.server().wall_ms(),
        "user": ui_user.json(), "registry": clusters.registry().prefix(),
        "clusters": clusters.all.iter().map(KubeRegistry::prefix).collect::<Value>(),
        "replica": replica.as_ref().map(|replica| json!({"summary": replica.summary, "holes": holes(replica)})),
        "mayWrite": why_read_only.is_none(), "whyReadOnly": why_read_only,
    })
}

fn problem(problem: &HealthProblem) -> Value {
    json!({"grave": problem.grave, "headline": problem.headline, "advice": problem.advice})
}

fn holes(replica: &pb::Replica) -> Value {
    replica.holes.iter().map(|hole| format!("{} to {}", hole.first, hole.last)).collect()
}

fn backup_reach(backup: &BackupStatus) -> Value {
    json!({"oldest": backup.extent.oldest_ms, "lagSeconds": backup.lag.as_secs(), "late": backup.is_late()})
}

fn member(member: &Attendee, facts: &HealthFacts<'_>) -> Value {
    let state = member_state(member).as_str_name().to_lowercase();
    let silent_seconds =
        if let Presence::Silent { since, .. } = &member.presence { Some(since.as_secs()) } else { None };
    let reported = condition(member).map(|reported| {
        json!({"version": reported.version, "commit": reported.commit, "revision": reported.revision, "used": reported.used_bytes})
    });
    json!({
        "id": format!("{:x}", member.id.0), "name": escaped_line(&member.name), "urls": escaped_line(member.urls.join(", ")),
        "leader": member.is_leader, "learner": member.is_learner, "here": member.is_here,
        "state": state, "silentSeconds": silent_seconds, "lag": facts.lag_of(member), "told": reported,
    })
}

pub(super) async fn status(server: &UiServer, client: &ApiClient, when: Option<When>) -> Result<Value, ClientError> {
    let history = client.resolve(pb::ResolveRequest { when, at_least_floor: true, keys: None }).await?;
    let store: etcd::StatusResponse = client.call("/etcdserverpb.Maintenance/Status", etcd::StatusRequest {}).await?;
    Ok(json!({
        "asked": moment(history.asked), "floor": moment(history.floor), "now": moment(history.now),
        "history": [history.bytes, history.bytes_max], "data": [store.db_size_in_use, store.db_size_quota],
        "quietFloor": moment(history.quiet_floor), "disk": store.db_size, "alarms": store.errors, "mayWrite": server.settings.may_write,
    }))
}
