//! Starts a member: its directory, Raft, keyspace and peer URLs. Also turns a member back into a single node.

use std::sync::Arc;
use std::time::Instant;

use cluster::guards::defect::Defect;
use cluster::{ClusterHandle, NodeSettings, SharedLog, TICKS_PER_HEARTBEAT};
use parking_lot::Mutex;
use rpc_net::edge;
use storage::dir::{Contents, DirState, Entry, StartBan};
use storage::fs::RealFs;
use storage::{Environment, Error, MemberDirectory, WalId};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::{info, warn};

use super::bootstrap::{
    Bootstrap, Inquiry, OpenRecords, begin_force, check_alone, end_force, is_force_spent, refuse_if_quorum_answers,
};
use super::opening::{Opening, report_upgrades};
use super::own_certificate;
use super::progress::StartStage;
use crate::marker_file::MarkerFile;
use crate::running::displacement::ServedKeyspace;
use crate::running::membership::Membership;
use crate::running::readiness::Readiness;
use crate::running::tasks;
use crate::settings::MemberSettings;
use crate::start_error::StartError;
use crate::transport::cluster_clock::ClusterClock;
use crate::transport::peers::Peers;
use rpc_auth::Tokens;
use rpc_state::metrics::Role;

/// A member's data directory that is locked and has its Raft log open, but on which Raft has not started yet.
pub(super) struct LockedMember {
    pub(crate) records: OpenRecords,
    clock: Arc<ClusterClock>,
    was_outvoted: bool,
}

/// Locks the directory, opens Raft's log, and loads the peer certificates into `settings`. Blocks the thread, which
/// must have entered a Tokio runtime.
pub(crate) fn lock(
    opening: &Opening,
    settings: &mut MemberSettings,
    state: &DirState,
    defect: Option<Defect>,
) -> Result<LockedMember, StartError> {
    let Opening { dir, options, environment, progress, .. } = opening;
    let metrics = &opening.state.metrics;
    metrics.peers.begin_as_member();
    metrics.peers.set_role(Role::Starting);

    // Check the flags before locking, which converts or upgrades the directory. A refused start must change nothing.
    if state.contents == Contents::Single {
        check_alone(settings)?;
        check_peer_urls(settings)?;
    } else if storage::upgrade::is_due(environment.fs.as_ref(), dir) {
        check_peer_urls(settings)?;
    }
    let clock = Arc::new(ClusterClock::new(Arc::clone(&environment.clock)));
    let environment = &Environment { clock: clock.clone(), ..environment.clone() };
    let directory = MemberDirectory::lock(dir, options.clone(), environment)?;
    report_upgrades(directory.upgrades());
    progress.enter(StartStage::Replaying);

    // Fail early if a port is in use, before anything is bootstrapped or a certificate is created. Then close the port
    // again: other members would hang on a port that is not served yet.
    drop(bind(settings)?);
    if !settings.has_mutual_tls() {
        warn!("peer URLs without mutual TLS: everybody who reaches them can read and write everything");
    }
    if settings.tls.is_some() {
        settings.trust.config().map_err(StartError::Refused)?;
        *settings = settings.with_followed_tls(&metrics.certificates).map_err(StartError::Refused)?;
    }

    let mut records = OpenRecords::open_beside_corruption(directory, defect.filter(|defect| !defect.needs_new_id()))?;
    check_owner(&records, settings)?;
    // `awaits_state` means that this member's data differed from the quorum's, and a snapshot is to replace it. Keep
    // the metric for that difference set until the members next compare their data after that snapshot.
    let was_outvoted = records.store.awaits_state();
    metrics.peers.set_differs(was_outvoted);
    if records.directory.is_member() {
        Bootstrap { records: &mut records, dir, settings, progress, metrics }.report_peers();
    }
    Ok(LockedMember { records, clock, was_outvoted })
}

/// Starts Raft, opens the keyspace, and spawns the tasks that serve the peer URLs until the process ends. Blocks during
/// this start, and then returns the running member. The caller must have entered a Tokio runtime.
pub(crate) fn serve(
    opening: Opening,
    settings: MemberSettings,
    locked: LockedMember,
) -> Result<Arc<Membership>, StartError> {
    let Opening { dir, options, environment, tokens, state, progress, hash, inheritance } = opening;
    let LockedMember { records: OpenRecords { directory, store, mut own, .. }, clock, was_outvoted } = locked;
    assert!(directory.is_member(), "an earlier step has made it a member's");

    progress.enter(StartStage::Replaying);
    if store.table().voters().any(|voter| voter != own.from) {
        clock.await_second_clock();
    }
    let listeners = bind(&settings)?;

    let tail_bytes = 2 * options.memtable_bytes as u64;
    let ticks = settings.election.as_micros() / (settings.heartbeat / TICKS_PER_HEARTBEAT).as_micros();
    let node = NodeSettings { id: own.from, election_ticks: usize::try_from(ticks).unwrap_or(usize::MAX), tail_bytes };
    let id = WalId(own.cluster);
    own.incarnation = Some(environment.entropy.next_u64());
    own.lease_grace = Some(settings.lease_grace());
    let peers = Arc::new(Peers::new(settings, own, store.clone(), Arc::clone(&state.metrics), clock));
    let handle = ClusterHandle::start(node, store.clone(), Arc::clone(&peers).sender())?;
    handle.reluctant().set(node.id, peers.settings.avoids_leadership);
    handle.set_lease_grace(peers.settings.lease_grace());
    peers.handle.get_or_init(|| handle.clone());

    let has_others = store.table().members.len() > 1;
    let directory = directory.deletion_bytes(rpc_net::memory::deletion_bytes(&options));
    let opened = directory.open(Box::new(SharedLog { id, store, member: Some(handle.clone()) }));
    let keyspace =
        opened.map_err(|error| if has_others { StartError::of_database_file(error) } else { error.into() })?;

    progress.enter(StartStage::AwaitingQuorum);
    let tokens = inheritance.map_or_else(|| Arc::new(Tokens::new(tokens, node.id)), |inherited| inherited.tokens);
    let member = Arc::new(Membership {
        served: Arc::new(ServedKeyspace::new(&keyspace, &dir, peers.settings.identity())),
        keyspace,
        view: handle.view(),
        handle,
        tokens,
        peers,
        server: state,
        dir: dir.clone(),
        stall: watch::Sender::default(),
        readiness: watch::Sender::new(Readiness::Starting),
        is_on_probation: was_outvoted.into(),
        leave_permits: Mutex::default(),
        last_renewer: None.into(),
        grace_period: watch::Sender::default(),
        started: Instant::now(),
        has_sticky_alarms: options.sticky_no_space,
        hash,
    });
    let name = member.peers.settings.name.as_str();
    for listener in &listeners {
        info!(
            address = %listener.endpoint(),
            member = format_args!("{:x}", node.id.0),
            name,
            "waiting for a quorum of members"
        );
    }

    own_certificate::mark_checked(&dir);
    tasks::start(&member, &environment.fs, listeners);
    Ok(member)
}

/// Fails if the flags describe another member than the one that owns the directory, because two processes with one
/// member id would vote twice. `--force-new-cluster` skips the check.
fn check_owner(records: &OpenRecords, settings: &MemberSettings) -> Result<(), StartError> {
    let table = records.store.table();
    let id = records.own.from;
    let owner = settings.label(&table, id);

    if !settings.force_new_cluster && settings.identity().other_owner(&settings.peer_urls, id, &table).is_some() {
        return Err(StartError::Refused(format!(
            "it is the directory of member {owner}, and the flags describe another member; mount the right volume, \
             or replace this member, which needs an empty directory"
        )));
    }

    if !settings.force_new_cluster && settings.identity().is_unlike(&settings.peer_urls, id, &table) {
        return Err(StartError::Refused(format!(
            "it is the directory of member {owner}, and the flags give another name and other peer URLs; a copy needs \
             --force-new-cluster, and a member that has moved keeps its name for one start"
        )));
    }
    Ok(())
}

/// Checks the peer TLS settings, and that the peer ports can be bound. Does not touch the data directory.
fn check_peer_urls(settings: &MemberSettings) -> Result<(), StartError> {
    if let Some(tls) = &settings.tls {
        tls.check().map_err(StartError::Refused)?;
        settings.trust.config().map_err(StartError::Refused)?;
    }
    bind(settings).map(drop)
}

fn bind(settings: &MemberSettings) -> Result<Vec<edge::Listener>, StartError> {
    Handle::current().block_on(edge::bind(&settings.listen)).map_err(StartError::Refused)
}

/// Turns a cluster's last member, or with `--force-new-cluster` any member, into a single node. Does blocking I/O.
pub(super) fn leave_cluster(opening: &Opening, settings: Option<&MemberSettings>) -> Result<(), StartError> {
    let directory = MemberDirectory::lock(&opening.dir, opening.options.clone(), &opening.environment)?;
    report_upgrades(directory.upgrades());
    let OpenRecords { directory, store, own, .. } = OpenRecords::open(directory)?;
    directory.check_value_files()?;
    if let Some(settings) = settings.filter(|settings| settings.force_new_cluster)
        && !is_force_spent(&opening.dir)?
    {
        refuse_if_quorum_answers(&Inquiry { settings, own: &own, dir: &opening.dir }, &store.table(), &opening.dir)?;
        begin_force(&opening.dir)?;
        store.reclaim()?;
    } else if let Some(ban) = StartBan::read(&RealFs, &opening.dir) {
        return Err(StartError::Banned(ban));
    } else if !store.table().members.keys().eq([&own.from]) {
        return Err(StartError::refused("--replicated=false: the cluster has other members; remove them first"));
    }
    store.start_at(directory.flushed()?.ok_or_else(|| StartError::refused("base.redb is missing"))?)?;
    store.force_alone(own.from)?;
    StartBan::lift(&RealFs, &opening.dir)?;
    end_force(&directory, &store, &opening.dir)?;
    MarkerFile(Entry::RemovedMembers).write_ids(&opening.dir, &store.table().removed)?;
    let log = SharedLog { id: WalId(own.cluster), store, member: None };
    directory.become_single(Box::new(log)).map_err(|error| match error {
        Error::NoSpace => StartError::refused(
            "--replicated=false: the volume has no space to move the data of raft/ into base.redb; \
             free some space, or start without that flag",
        ),
        other => other.into(),
    })?;
    info!("this member is a single node from now on");
    Ok(())
}
