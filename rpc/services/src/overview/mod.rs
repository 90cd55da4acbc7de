//! The call `Overview`: members, space, backup and certificates of one moment, for `sternpost status`.

pub mod problems;
mod replica_problems;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rpc_members::{Attendee, SetAsideFolder};
use rpc_net::edge::CertificateExpiry;
use rpc_state::backup::BackupStatus;
use rpc_state::metrics::data_limit;
use rpc_wire::pb::sternpost::v1 as pb;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::context::Context;
use problems::{HealthFacts, HealthProblem, condition, member_state};

/// The call is answered also while the disk is stalled, and then lacks what only the disk tells.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers the call.
#[derive(Debug)]
pub(super) struct Overview {
    context: Arc<Context>,
}

impl Overview {
    pub(super) fn new(context: Arc<Context>) -> Overview {
        Overview { context }
    }

    /// Only a caller who may see all keys learns the prefix that fills the store.
    pub(super) async fn answer(&self, request: &pb::OverviewRequest, may_see_keys: bool) -> pb::OverviewResponse {
        let Context { keyspace, config, .. } = &*self.context;
        let members = if request.asks_members { config.node.roll_call().await } else { Vec::new() };

        let status = keyspace.status();
        let now_ms = keyspace.server().wall_ms();
        let backup = config.state.backup.status();
        let certificates = config.state.metrics.certificates.all();
        let full_store = config.state.metrics.space.full_store().map(|full| full.advice(may_see_keys));
        let corruption = keyspace.corruption();
        let replica = config.state.replica_status();
        let facts = HealthFacts {
            replica: replica.as_ref(),
            members: &members,
            alarms: &status.alarms,
            backup: backup.as_ref(),
            is_backup_dropped: config.state.backup.read(|state| state.is_stopped),
            full_store: full_store.as_deref(),
            corruption: corruption.as_ref(),
            is_ballast_short: keyspace.server().is_ballast_short(),
            certificates: &certificates,
            tls_problems: &config.state.metrics.certificates.problems(),
            now_seconds: now_ms / 1000,
        };
        let problems = if request.asks_members { facts.problems() } else { Vec::new() };

        let node = config.node.clone();
        let lists_folders = request.asks_members;
        let read_disk = move || {
            let folders = if lists_folders { node.set_aside_folders().unwrap_or_default() } else { Vec::new() };
            (folders, node.keyspace().maintenance().has_apiserver_compactor().unwrap_or_default())
        };
        let (folders, has_apiserver) = match timeout(DISK_TIMEOUT, spawn_blocking(read_disk)).await {
            Ok(Ok(found)) => found,
            _ => Default::default(),
        };

        pb::OverviewResponse {
            now_ms,
            compacted: status.compacted.0,
            members: members.iter().map(member).collect(),
            problems: problems.into_iter().map(problem).collect(),
            space: Some(self.space(full_store.unwrap_or_default(), has_apiserver)),
            set_aside_folders: folders.iter().map(folder).collect(),
            backup: backup.as_ref().map(|backup| backup_reach(backup, replica.as_ref())),
            certificates: certificates.iter().map(certificate).collect(),
            replica,
        }
    }

    fn space(&self, full_store: String, has_apiserver: bool) -> pb::OverviewSpace {
        let space = self.context.keyspace.maintenance().space_by_kind();
        let limit = data_limit(&self.context.keyspace, self.context.config.quota_bytes);
        let retention = self.context.config.history_retention.unwrap_or_default();

        // Compacted versions are shown as they will end: dropped, or as kept history.
        let (used_bytes, history_bytes) = if retention.is_zero() {
            (space.used_bytes.saturating_sub(space.compacted_bytes), space.history_bytes)
        } else {
            (space.used_bytes, space.history_bytes + space.compacted_bytes)
        };
        let erasure = self.context.keyspace.maintenance().history_erasure();
        let other_bytes = used_bytes.saturating_sub(history_bytes);
        pb::OverviewSpace {
            used_bytes,
            limit_bytes: limit.bytes,
            is_limited_by_volume: limit.by_volume,
            old_revision_bytes: space.old_bytes.min(other_bytes),
            old_revision_estimate: space.old_estimate.min(other_bytes),
            is_counted: space.is_all_live,
            history_bytes,
            history_retention_ms: milliseconds(retention),
            history_erased_ms: erasure.map_or(0, |erasure| erasure.time_ms),
            history_erased_below: erasure.map_or(0, |erasure| erasure.below.0),
            full_store,
            has_apiserver,
            always_keeps_history: self.context.config.always_keeps_history,
            compacts_automatically: self.context.config.compacts_automatically,
        }
    }
}

fn member(member: &Attendee) -> pb::OverviewMember {
    let told = condition(member).cloned().unwrap_or_default();
    let profile = member.profile.clone().unwrap_or_default();
    let expiry_seconds = profile.certificates.iter().map(|certificate| certificate.not_after_seconds).min();
    pb::OverviewMember {
        id: member.id.0,
        name: member.name.clone(),
        urls: member.urls.clone(),
        is_leader: member.is_leader,
        is_learner: member.is_learner,
        state: member_state(member).into(),
        version: told.version,
        revision: told.revision,
        used_bytes: told.used_bytes,
        limit_bytes: profile.limit_bytes,
        certificate_expiry_ms: expiry_seconds.unwrap_or_default().saturating_mul(1000),
    }
}

fn problem(problem: HealthProblem) -> pb::OverviewProblem {
    pb::OverviewProblem { is_grave: problem.grave, headline: problem.headline, advice: problem.advice }
}

fn backup_reach(backup: &BackupStatus, replica: Option<&pb::Replica>) -> pb::OverviewBackup {
    let extent = &backup.extent;
    // The bucket also lacks the changes of etcd that a replica lacks.
    let lag_ms = milliseconds(backup.lag).saturating_add(replica.map_or(0, |replica| replica.lag_ms));
    pb::OverviewBackup { lag_ms, revision: extent.revision, oldest_ms: extent.oldest_ms }
}

fn certificate(expiry: &CertificateExpiry) -> pb::OverviewCertificate {
    pb::OverviewCertificate {
        role: expiry.role.label().to_owned(),
        file: expiry.file.display().to_string(),
        subject: expiry.certificate.subject.clone(),
        expiry_ms: expiry.not_after_seconds().saturating_mul(1000),
    }
}

fn folder(folder: &SetAsideFolder) -> pb::OverviewFolder {
    pb::OverviewFolder {
        path: folder.path.display().to_string(),
        bytes: folder.bytes,
        written_ms: milliseconds(folder.written.duration_since(UNIX_EPOCH).unwrap_or_default()),
    }
}

fn milliseconds(span: Duration) -> u64 {
    span.as_millis().try_into().unwrap_or(u64::MAX)
}
