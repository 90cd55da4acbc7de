//! Asks each member twice per election timeout how it fares: the round trip, its clock, and whether it can call this one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::guards::identity::Reception;
use storage::MemberId;
use storage::log::Colleagues;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::Peers;
use super::verdicts::Verdicts;
use crate::members::protocol::{PeerAnswer, PeerQuestion, ProbeReport};

/// Clocks that differ more are worth a warning.
pub(in crate::members) const CLOCKS_APART_MS: u64 = 1000;
/// The reports in a row after which this member counts as not callable. The first ones may be about the time before
/// its start.
const COMPLAINTS_NEEDED: u32 = 4;
/// The election timeouts between two tries to hand over. Each try holds writes up.
const HAND_OVER_ELECTIONS: u32 = 30;

impl Peers {
    /// Probes the members of the table, as it changes.
    pub(in crate::members) async fn probe_all(self: Arc<Self>, dir: PathBuf) {
        let mut probes = BTreeMap::<MemberId, AbortHandle>::new();
        let mut was_clock_off = false;
        let mut handed_over = None::<Instant>;
        let mut verdicts = Verdicts::recall(dir);
        loop {
            let members = self.store.table().members;
            for id in members.keys().filter(|id| **id != self.own.from) {
                probes.entry(*id).or_insert_with(|| tokio::spawn(Arc::clone(&self).attend_to(*id)).abort_handle());
            }
            for id in probes.keys().copied().filter(|id| !members.contains_key(id)).collect::<Vec<_>>() {
                probes.remove(&id).iter().for_each(AbortHandle::abort);
                self.metrics.peers.forget(self.own.from, id);
            }
            self.clock.retain(|id| members.contains_key(&id) || !self.store.table().removed.contains(&id));
            verdicts.heed(&self);
            was_clock_off = self.check_own_clock(was_clock_off);
            let reports = self.reports();
            self.metrics.peers.set_committed_elsewhere(reports.values().map(|told| told.committed).max().unwrap_or(0));
            let may_hand_over =
                handed_over.is_none_or(|at| at.elapsed() > HAND_OVER_ELECTIONS * self.settings.election);
            if may_hand_over && self.hand_over_unless_callable().await {
                handed_over = Some(Instant::now());
            }
            sleep(self.settings.election / 2).await;
        }
    }

    /// The answer to the probe of another member.
    pub(in crate::members) fn report_for(&self, asker: MemberId) -> ProbeReport {
        let cannot_call = self.known().get(&asker).and_then(|known| known.probe_failure.clone());
        let committed = self.store.committed().0;
        ProbeReport { wall_ms: self.clock.own_wall_ms(), committed, cannot_call, is_callable: self.is_callable() }
    }

    /// The time after which a member counts as silent.
    pub(in crate::members) fn patience(&self) -> Duration {
        3 * self.settings.election.max(Duration::from_secs(1))
    }

    /// Why the probes of a member fail, and for how long they have; `None` if the last one was answered.
    pub(in crate::members) fn silence_of(&self, id: MemberId) -> Option<(String, Duration)> {
        let known = self.known();
        let known = known.get(&id)?;
        Some((known.probe_failure.clone()?, known.silent_since?.elapsed()))
    }

    /// True if a member has neither answered for a while, nor takes part over its own connections.
    pub(in crate::members) fn is_absent(&self, id: MemberId) -> bool {
        self.silence_of(id).is_some_and(|(_, since)| since > self.patience()) && self.return_path(id).is_none()
    }

    /// Probes one member for ever, and collects its messages while it cannot call.
    async fn attend_to(self: Arc<Self>, id: MemberId) -> Infallible {
        let (collects, told) = watch::channel(false);
        tokio::select! {
            never = self.keep_probing(id, collects) => never,
            never = self.collect_when_told(id, told) => never,
        }
    }

    async fn keep_probing(&self, id: MemberId, collects: watch::Sender<bool>) -> Infallible {
        let mut complaints = 0;
        loop {
            let report = self.probe(id).await;
            let complaint = report.as_ref().and_then(|report| report.cannot_call.as_deref());
            complaints = if complaint.is_some() { COMPLAINTS_NEEDED.min(complaints + 1) } else { 0 };
            let cannot_call = complaints == COMPLAINTS_NEEDED;
            if collects.send_replace(cannot_call) != cannot_call {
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
            {
                let mut known = self.known();
                let known = known.entry(id).or_default();
                known.cannot_call = cannot_call;
                known.report = report;
            }
            sleep(self.settings.election / 2).await;
        }
    }

    async fn collect_when_told(&self, id: MemberId, mut told: watch::Receiver<bool>) -> Infallible {
        loop {
            // The sender lives as long as this future.
            drop(told.wait_for(|collects| *collects).await);
            let no_longer = async { drop(told.wait_for(|collects| !collects).await) };
            tokio::select! {
                why = self.collect_from(id) => debug!(member = %self.label(id), why, "collecting messages failed"),
                () = no_longer => {}
            }
            sleep(self.settings.heartbeat).await;
        }
    }

    /// Probes once, and notes round trip and clock, or the failure. A release without probes gives no report.
    async fn probe(&self, id: MemberId) -> Option<ProbeReport> {
        let turn = self.url_turn(id);
        let begun = Instant::now();
        let asked = async {
            match self.timed(id, &PeerQuestion::Probe).await {
                Err(_) => self.timed(id, &PeerQuestion::Members).await,
                answered => answered,
            }
        };
        let outcome = timeout(self.patience(), asked).await.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        let reception = match &outcome {
            Ok((PeerAnswer::Refused(refusal), _)) => Reception::Refuses(*refusal),
            Ok(_) => Reception::Accepts,
            Err(_) => Reception::Silent,
        };
        let outcome =
            if let Reception::Refuses(refusal) = reception { Err(format!("it refuses: {refusal}")) } else { outcome };

        self.metrics.peers.probed(self.own.from, id, outcome.as_ref().ok().map(|(_, round_trip)| *round_trip));
        {
            let mut known = self.known();
            let known = known.entry(id).or_default();
            known.reception = reception;
            known.probe_failure = outcome.as_ref().err().cloned();
            known.silent_since = outcome.is_err().then(|| known.silent_since.unwrap_or(begun));
        }
        match outcome {
            Ok((PeerAnswer::Probed(report), _)) => {
                self.clock.learn(id, report.wall_ms);
                Some(report)
            }
            Ok(_) => None,
            Err(_) => {
                self.try_next_url(id, turn);
                None
            }
        }
    }

    async fn timed(&self, id: MemberId, question: &PeerQuestion) -> Result<(PeerAnswer, Duration), String> {
        let begun = Instant::now();
        Ok((self.try_to_ask(id, question).await?, begun.elapsed()))
    }

    /// The last reports of the members that answer.
    fn reports(&self) -> BTreeMap<MemberId, ProbeReport> {
        let members = self.store.table().members;
        let known = self.known();
        members.into_keys().filter_map(|id| Some((id, known.get(&id)?.report.clone()?))).collect()
    }

    /// A member that alone cannot call is the broken one, so only the word of a quorum counts.
    fn is_callable(&self) -> bool {
        let table = self.store.table();
        let known = self.known();
        !table.majority(|id| known.get(&id).is_some_and(|known| known.cannot_call))
    }

    /// Renewals of leases and changes of members need a leader that can be called. True if it tried.
    async fn hand_over_unless_callable(&self) -> bool {
        let leads = |handle: &&cluster::ClusterHandle| handle.standing().leader == Some(self.own.from);
        let Some(handle) = self.handle.get().filter(leads).filter(|_| !self.is_callable()) else { return false };
        let reports = self.reports();
        let table = self.store.table();
        let callable = table.voters().filter_map(|id| Some((id, reports.get(&id).filter(|told| told.is_callable)?)));
        let Some((successor, _)) = callable.max_by_key(|(_, told)| told.committed) else { return false };
        info!(to = %self.label(successor), "this member hands the leadership on, because a quorum cannot call it");
        handle.hand_over(Some(successor)).await;
        true
    }

    /// True if the clock of this machine is off. Warns when that begins.
    fn check_own_clock(&self, was_off: bool) -> bool {
        let ahead_ms = self.clock.own_offset_ms();
        self.metrics.peers.set_clock_offset(ahead_ms);
        // A clock near the limit must not warn again and again.
        let is_off = ahead_ms.unsigned_abs() > if was_off { CLOCKS_APART_MS / 2 } else { CLOCKS_APART_MS };
        if is_off && !was_off {
            warn!(ahead_ms, "the clock of this machine differs from the other members'; history follows theirs");
        }
        is_off
    }
}
