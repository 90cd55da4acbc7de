//! The calls for operators: status, alarms, hashes.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures_util::Stream;
use rpc_state::metrics::data_limit;
use rpc_upkeep::defragment;
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rpc_wire::pb::etcdserverpb::downgrade_request::DowngradeAction;
use rpc_wire::pb::etcdserverpb::maintenance_server::Maintenance;
use rpc_wire::raw_reply;
use rpc_wire::status;
use rpc_wire::{API_VERSION, STORAGE_VERSION, convert};
use storage::MemberId;
use storage::access::Access;
use tonic::{Request, Response, Status};

use super::snapshot;
use crate::call::Call;
use crate::context::{Answered, Context};
use crate::hash_kv;

/// The service `etcdserverpb.Maintenance`.
#[derive(Debug)]
pub struct MaintenanceService {
    context: Arc<Context>,
    /// True from `Downgrade` until it is cancelled or the server ends.
    downgrading: AtomicBool,
}

impl MaintenanceService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> MaintenanceService {
        MaintenanceService { context, downgrading: AtomicBool::new(false) }
    }

    fn status_now(&self) -> pb::StatusResponse {
        let status = self.context.keyspace.status();
        let config = &self.context.config;
        let enabled = self.downgrading.load(Ordering::Relaxed);
        let target_version = if enabled { format!("3.{DOWNGRADE_MINOR}.0") } else { String::new() };
        let standing = self.context.standing();
        let stall = config.node.stall();
        let stall = stall.or_else(|| config.node.volume_shortage().map(str::to_owned));
        let leaderless = standing.leader.is_none().then(|| status::leaderless().message().to_owned());
        pb::StatusResponse {
            header: self.context.header(status.revision),
            version: API_VERSION.to_owned(),
            // Never 0: clients divide by it.
            db_size: signed(config.node.db_size(&status)).max(1),
            leader: standing.leader.map_or(0, |leader| leader.0),
            // Never 0: JSON leaves a zero out, and scripts expect both indexes.
            raft_index: config.node.committed(status.applied).0.max(1),
            raft_term: standing.term,
            raft_applied_index: status.applied.0.max(1),
            errors: leaderless.into_iter().chain(stall).chain(status.alarms.iter().map(convert::alarm_text)).collect(),
            db_size_in_use: signed(status.used_bytes),
            is_learner: config.node.is_learner(),
            storage_version: STORAGE_VERSION.to_owned(),
            db_size_quota: signed(data_limit(&self.context.keyspace, config.quota_bytes).bytes),
            downgrade_info: Some(pb::DowngradeInfo { enabled, target_version }),
        }
    }

    fn alarms(&self, request: &pb::AlarmRequest) -> pb::AlarmResponse {
        let status = self.context.keyspace.status();
        let listed = status.alarms.iter().filter(|alarm| convert::alarm_filter(request, alarm));
        let alarms = listed.map(convert::alarm_member).collect();
        pb::AlarmResponse { header: self.context.header(status.revision), alarms }
    }

    /// Raises or clears one alarm; answers with it if it is, or was, raised.
    async fn set_alarm(
        &self,
        call: &Call,
        request: &pb::AlarmRequest,
        raised: bool,
    ) -> Result<pb::AlarmResponse, Status> {
        let Some(alarm) = convert::alarm(request) else {
            return Ok(pb::AlarmResponse { header: self.context.header_now(), alarms: Vec::new() });
        };
        let (revision, touched) = call.write(|keyspace| keyspace.set_alarm(alarm, raised)).await?;
        self.context
            .config
            .state
            .metrics
            .state_log
            .log_changes(&self.context.keyspace, self.context.config.quota_bytes);
        let alarms = touched.then(|| convert::alarm_member(&alarm)).into_iter().collect();
        Ok(pb::AlarmResponse { header: self.context.header(revision), alarms })
    }

    async fn hash_at(&self, revision: i64) -> Result<pb::HashKvResponse, Status> {
        let begun = Instant::now();
        let hashed = self
            .context
            .read_blocking(move |context, permit| Ok(hash_kv::hash(&context.keyspace, revision, permit)?))
            .await?;
        self.context.config.state.metrics.durations.hashed(begun.elapsed());
        let hashed = hashed.ok_or_else(status::hash_disturbed)?;
        Ok(pb::HashKvResponse {
            header: self.context.header_now(),
            hash: hashed.hash,
            compact_revision: hashed.compacted.0,
            hash_revision: hashed.revision.0,
        })
    }
}

/// The only target of a downgrade: the minor version before that of the API.
const DOWNGRADE_MINOR: u64 = 6;

fn check_downgrade_target(version: &str) -> Result<(), Status> {
    let numbers = version.split(['-', '+']).next().unwrap_or_default().splitn(4, '.').map(str::parse);
    match numbers.collect::<Result<Vec<u64>, _>>().as_deref() {
        Ok([3, DOWNGRADE_MINOR] | [3, DOWNGRADE_MINOR, _]) => Ok(()),
        Ok([_, _] | [_, _, _]) => Err(status::downgrade_target()),
        _ => Err(status::downgrade_format()),
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    type SnapshotStream = Pin<Box<dyn Stream<Item = Result<pb::SnapshotResponse, Status>> + Send>>;

    async fn status(&self, request: Request<pb::StatusRequest>) -> Answered<pb::StatusResponse> {
        self.context.begin(request).await?;
        Ok(Response::new(self.status_now()))
    }

    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        let (call, request) = self.context.begin(request).await?;
        if request.action != AlarmAction::Get as i32 {
            call.check_root()?;
        }

        // `etcdctl endpoint health` lists the alarms. In etcd that needs the log, so it fails on a stalled disk.
        if let Some(wait) = self.context.keyspace.disk_stall() {
            return Err(status::stalled(&wait));
        }
        let answer = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self.context.barrier().await.map(|()| self.alarms(&request))?,
            Ok(AlarmAction::Activate) => self.set_alarm(&call, &request, true).await?,
            Ok(AlarmAction::Deactivate) => self.set_alarm(&call, &request, false).await?,
            Err(_) => return Err(status::unknown_alarm_action()),
        };
        Ok(Response::new(answer))
    }

    async fn defragment(&self, request: Request<pb::DefragmentRequest>) -> Answered<pb::DefragmentResponse> {
        let (call, _) = self.context.begin(request).await?;
        self.context.config.state.backup.release_below(self.context.keyspace.status().compacted).await;
        let defragmented =
            defragment::defragment(&self.context.keyspace, &self.context.config.state.metrics, "asked for").await;
        let remains = defragmented.map_err(|error| call.write_failure(&error))?;
        if !remains.is_empty() {
            return Err(status::defragmented_in_part(&remains));
        }
        // Like etcd's, this answer has no header.
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    async fn hash_kv(&self, request: Request<pb::HashKvRequest>) -> Result<Response<pb::HashKvResponse>, Status> {
        let (_, request) = self.context.begin(request).await?;
        Ok(Response::new(self.hash_at(request.revision).await?))
    }

    async fn snapshot(&self, request: Request<pb::SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        let (call, _) = self.context.begin(request).await?;
        let messages = snapshot::messages(Arc::clone(&self.context));
        let messages = call.while_permitted(Access::check_root, messages);
        Ok(raw_reply::reply(Box::pin(futures_util::stream::empty()), messages))
    }

    /// Hashes the keys' versions, leases, alarms, users and roles. Only equal states of Sternpost have equal hashes.
    async fn hash(&self, request: Request<pb::HashRequest>) -> Answered<pb::HashResponse> {
        self.context.begin(request).await?;
        let keys = self.hash_at(0).await?;
        let keyspace = &self.context.keyspace;
        let mut leases = keyspace.leases();
        leases.sort_unstable();
        let alarms = keyspace.status().alarms.into_iter().map(|alarm| alarm.kind as i64);
        // The revision of users and roles counts their changes.
        let access = keyspace.server().access();
        let numbers =
            leases.iter().map(|id| id.0).chain(alarms).chain([signed(access.revision()), access.is_enabled().into()]);
        let hash = numbers.fold(keys.hash, |hash, number| crc32c::crc32c_append(hash, &number.to_be_bytes()));
        Ok(Response::new(pb::HashResponse { header: keys.header, hash }))
    }

    async fn move_leader(&self, request: Request<pb::MoveLeaderRequest>) -> Answered<pb::MoveLeaderResponse> {
        let (_, request) = self.context.begin(request).await?;
        self.context.config.node.move_leader(MemberId(request.target_id)).await?;
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }

    /// No data needs preparing: a snapshot serves the older etcd as it is.
    async fn downgrade(&self, request: Request<pb::DowngradeRequest>) -> Answered<pb::DowngradeResponse> {
        let (_, request) = self.context.begin(request).await?;
        match DowngradeAction::try_from(request.action).map_err(|_| status::unknown_downgrade_action())? {
            DowngradeAction::Cancel => self.downgrading.store(false, Ordering::Relaxed),
            action => {
                check_downgrade_target(&request.version)?;
                if self.downgrading.fetch_or(action == DowngradeAction::Enable, Ordering::Relaxed) {
                    return Err(status::downgrade_running());
                }
            }
        }
        let version = STORAGE_VERSION.trim_end_matches(".0").to_owned();
        Ok(Response::new(pb::DowngradeResponse { header: self.context.header_now(), version }))
    }
}
