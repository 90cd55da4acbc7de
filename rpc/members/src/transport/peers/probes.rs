//! Probes each member twice per election timeout: for its health, its clock, and whether it can call this one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::MemberTable;
use cluster::guards::health::{MemberHealth, PeerHealth};
use cluster::guards::identity::Reception;
use futures_util::future::try_join;
use rpc_net::threads::until_aligned_tick;
use storage::MemberId;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::Peers;
use super::verdicts::Verdicts;
use crate::protocol::{Lane, PeerAnswer, PeerQuestion, ProbeReport};
use crate::transport::dial_error::DialError;

/// Clocks that differ by more than this cause a warning.
const CLOCKS_APART_MS: u64 = 1000;

/// The outcome of one probe. If the answering server is not a running member, the outcome only says whether it accepted
/// the call.
#[derive(Debug, Default)]
pub(super) struct Probed {
    pub(super) reception: Reception,
    round_trip: Duration,
    report: Option<ProbeReport>,
    health: Option<MemberHealth>,
    pub(super) incarnation: Option<u64>,
    is_down: bool,
    pub(super) is_barred: bool,
}

impl Peers {
    /// Keeps one probe task running for each other member, as members are added and removed. Twice per election timeout
    /// it also acts on their refusals, and checks this machine's clock. Never returns.
    pub(crate) async fn probe_all(self: Arc<Self>, dir: PathBuf) {
        let mut probes = BTreeMap::<MemberId, AbortHandle>::new();
        let mut was_clock_off = false;
        let mut tasks = JoinSet::new();
        let mut verdicts = Verdicts::recall(dir);
        loop {
            let MemberTable { members, removed, .. } = self.store.table();
            for id in members.keys().filter(|id| **id != self.own.from) {
                probes.entry(*id).or_insert_with(|| tasks.spawn(Arc::clone(&self).probe_and_collect(*id)));
            }
            for id in probes.keys().copied().filter(|id| !members.contains_key(id)).collect::<Vec<_>>() {
                probes.remove(&id).iter().for_each(AbortHandle::abort);
            }
            // Drop the metrics of removed members in every round, because a probe still in flight may set them again.
            removed.iter().for_each(|id| self.metrics.peers.forget(self.own.from, *id));
            while tasks.try_join_next().is_some() {}

            self.clock.retain(|id| members.contains_key(&id) || !self.store.table().removed.contains(&id));
            verdicts.heed(&self);
            was_clock_off = self.check_own_clock(was_clock_off);
            let committed =
                members.keys().filter_map(|id| Some(self.known().get(id)?.answer.report.as_ref()?.committed)).max();
            self.metrics.peers.set_committed_elsewhere(committed.unwrap_or(0));
            sleep(until_aligned_tick(self.settings.election / 2)).await;
        }
    }

    /// Builds this member's answer to a probe from `asker`.
    pub(crate) fn report_for(&self, asker: MemberId) -> ProbeReport {
        let cannot_call = self.known().get(&asker).and_then(|known| known.probe_failure.clone());
        let committed = self.store.committed().0;
        ProbeReport { wall_ms: self.clock.own_wall_ms(), committed, cannot_call, is_callable: self.is_callable() }
    }

    /// Returns the time limit of one probe. A member whose probes have failed for longer than this counts as silent.
    pub(crate) fn silence_timeout(&self) -> Duration {
        3 * self.settings.election.max(Duration::from_secs(1))
    }

    /// Why the probes of a member fail, and for how long they have; `None` if the last one was answered.
    pub(crate) fn silence_of(&self, id: MemberId) -> Option<(String, Duration)> {
        let known = self.known();
        let known = known.get(&id)?;
        Some((known.probe_failure.clone()?, known.silent_since?.elapsed()))
    }

    /// True if the last probe found the member's port closed.
    pub(crate) fn is_down(&self, id: MemberId) -> bool {
        self.known().get(&id).is_some_and(|known| known.answer.is_down)
    }

    pub(crate) fn health_of(&self, id: MemberId) -> PeerHealth {
        let is_silent = self.silence_of(id).is_some_and(|(_, since)| since > self.silence_timeout());
        if is_silent && self.return_path(id).is_none() {
            return PeerHealth::Absent;
        }
        self.known().get(&id).and_then(|known| known.answer.health).map_or(PeerHealth::Unknown, PeerHealth::Reported)
    }

    /// Ends the pause before the next probe of each member.
    pub(crate) fn hasten_probes(&self) {
        self.known().values().for_each(|known| known.wake.notify_one());
    }

    /// Probes the member `id` for ever. While that member cannot call this one, also fetches its Raft messages and
    /// other requests over connections opened from here.
    async fn probe_and_collect(self: Arc<Self>, id: MemberId) -> Infallible {
        let (collects, told) = watch::channel(false);
        tokio::select! {
            never = self.keep_probing(id, collects) => never,
            never = self.collect_when_told(id, told) => never,
        }
    }

    async fn keep_probing(self: &Arc<Self>, id: MemberId, collects: watch::Sender<bool>) -> Infallible {
        let wake = Arc::clone(&self.known().entry(id).or_default().wake);
        let mut complains_since = None::<Instant>;
        loop {
            let report = self.probe(id).await;
            if report.is_some() {
                self.link_to(id, &tokio::runtime::Handle::current());
            }

            let complaint = report.as_ref().and_then(|report| report.cannot_call.as_deref());
            complains_since = complaint.map(|_| complains_since.unwrap_or_else(Instant::now));
            // The member reports that it cannot call this one. Believe that only once it has lasted 1.5 election
            // timeouts, because the first reports may date from before this member's start.
            let cannot_call = complains_since.is_some_and(|since| since.elapsed() >= self.settings.election * 3 / 2);
            let must_collect = cannot_call && self.confirm_own_address(id).await;
            if collects.send_replace(must_collect) != must_collect {
                match complaint {
                    Some(why) => warn!(
                        member = %self.label(id),
                        here = %self.label(self.own.from),
                        why,
                        "a member cannot call this one, and sends over the connections from here; \
                         if only that member says so, check its resolver, firewall and certificate; \
                         else check this member's peer URLs and certificate"
                    ),
                    None if report.is_some() => info!(member = %self.label(id), "a member can call this one again"),
                    None => {}
                }
            }
            self.known().entry(id).or_default().cannot_call = cannot_call;
            drop(timeout(until_aligned_tick(self.settings.election / 2), wake.notified()).await);
        }
    }

    async fn collect_when_told(&self, id: MemberId, mut told: watch::Receiver<bool>) -> Infallible {
        loop {
            // The wait cannot fail, because the sender lives as long as this future.
            drop(told.wait_for(|collects| *collects).await);
            let no_longer = async { drop(told.wait_for(|collects| !collects).await) };
            let both = try_join(self.collect_lane(id, Lane::Signals), self.collect_lane(id, Lane::Entries));
            tokio::select! {
                Err(why) = both => debug!(member = %self.label(id), why, "collecting messages failed"),
                never = self.keep_answering(id) => return never,
                () = no_longer => {}
            }
            sleep(self.settings.heartbeat).await;
        }
    }

    /// Probes the member `id` once, and records the answer or the failure. Returns its report; `None` if the probe
    /// failed or was refused, or the server is not a running member.
    pub(crate) async fn probe(&self, id: MemberId) -> Option<ProbeReport> {
        let turn = self.url_turn(id);
        let begun = Instant::now();
        let answer = timeout(self.silence_timeout(), self.ask_for_health(id)).await;
        let (failure, probed) = match answer {
            Ok(Ok(probed @ Probed { reception: Reception::Refuses(refusal), .. })) => {
                (Some(format!("it refuses: {refusal}")), probed)
            }
            Ok(Ok(probed)) => (None, probed),
            Ok(Err(why)) => {
                let is_down = why.is_connection_refused();
                (Some(why.to_string()), Probed { is_down, is_barred: why.is_certificate_barred(), ..Probed::default() })
            }
            Err(_) => (Some("it does not answer".to_owned()), Probed::default()),
        };

        self.metrics.peers.probed(self.own.from, id, failure.is_none().then_some(probed.round_trip));
        probed.report.iter().for_each(|report| self.read_clock(id, report.wall_ms, begun.elapsed()));
        if failure.is_some() {
            self.try_next_url(id, turn);
        }

        let mut known = self.known();
        let known = known.entry(id).or_default();
        // Drop the connection after a failure: it may lead to another server at the member's old address.
        known.questions.take_if(|_| failure.is_some());
        known.silent_since = failure.is_some().then(|| known.silent_since.unwrap_or(begun));
        known.probe_failure = failure;
        known.probed = Some(begun);
        known.answer = probed;
        known.answer.report.clone()
    }

    /// Records a member's clock, and warns if it differs. A slow answer is recorded as imprecise, and never warns.
    fn read_clock(&self, id: MemberId, wall_ms: u64, round_trip: Duration) {
        if round_trip > Duration::from_millis(CLOCKS_APART_MS / 2) {
            return self.clock.learn_roughly(id, wall_ms);
        }

        self.clock.learn(id, wall_ms);
        let apart_ms = self.clock.own_wall_ms().abs_diff(wall_ms);
        let had_other_time = self.known().entry(id).or_default().has_other_time;
        let has_other_time = is_apart(apart_ms, had_other_time);
        self.known().entry(id).or_default().has_other_time = has_other_time;
        if has_other_time && !had_other_time {
            warn!(member = %self.label(id), apart_ms, "the clock of a member differs");
        }
    }

    async fn ask_for_health(&self, id: MemberId) -> Result<Probed, DialError> {
        let begun = Instant::now();
        let answer = self.try_to_ask(id, &PeerQuestion::Health).await?;
        let plain = Probed { reception: Reception::Accepts, round_trip: begun.elapsed(), ..Probed::default() };

        Ok(match answer {
            PeerAnswer::Refused(refusal) => Probed { reception: Reception::Refuses(refusal), ..plain },
            PeerAnswer::Health(report, health, incarnation) => {
                Probed { report: Some(report), health: Some(health), incarnation: Some(incarnation), ..plain }
            }
            _ => plain,
        })
    }

    /// False if a quorum cannot call this member. If only one member cannot, the fault is probably that member's.
    pub(crate) fn is_callable(&self) -> bool {
        let table = self.store.table();
        let known = self.known();
        !table.majority(|id| known.get(&id).is_some_and(|known| known.cannot_call))
    }

    /// Sets the metric for this machine's offset from the cluster's median clock, and returns true if the offset is too
    /// large. `was_off` is the previous result; the warning is logged only if that was false.
    fn check_own_clock(&self, was_off: bool) -> bool {
        let ahead_ms = self.clock.own_offset_ms();
        self.metrics.peers.set_clock_offset(ahead_ms);
        let is_off = is_apart(ahead_ms.unsigned_abs(), was_off);
        if is_off && !was_off {
            warn!(ahead_ms, "the clock of this machine differs from the other members'; history follows theirs");
        }
        is_off
    }
}

/// True if two clocks differ too much. The limit halves once exceeded, so a clock near it warns only once.
fn is_apart(apart_ms: u64, was_apart: bool) -> bool {
    apart_ms > if was_apart { CLOCKS_APART_MS / 2 } else { CLOCKS_APART_MS }
}
