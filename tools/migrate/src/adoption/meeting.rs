//! The members of an etcd ask each other how far their logs go, until it is this member's turn.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use storage::MemberId;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tracing::{error, info};

use super::etcd_member::EtcdMember;
use super::rule::{self, MemberStates, NextAction};
use super::waiting_port::WaitingPort;
use crate::etcd_files::EntryId;
use rpc_members::protocol::{AdoptionState, Lane, PeerAnswer, PeerGreeting, PeerQuestion, PeerRefusal};
use rpc_members::settings::MemberSettings;
use rpc_members::start::progress::{StartProgress, StartStage};
use rpc_members::start_error::StartError;
use rpc_members::transport::dial;
use rpc_members::transport::dial_error::DialError;
use rpc_members::transport::peer_probe::PeerProbe;

/// The pause between two rounds of questions. An etcd that still runs logs each of them.
const PAUSE_FOR_ANSWERS: Duration = Duration::from_millis(500);
const PAUSE_FOR_SUPPLIER: Duration = Duration::from_millis(100);
/// Members that restart together answer within this time. Writes pause meanwhile, so each pause is the short one.
const EAGER_TIME: Duration = Duration::from_secs(5);
/// How often the log repeats whom this member waits for.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// The limits of the pause before a member that has failed offers the state again. It doubles with each failure.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);
const OF_OTHER_CLUSTER: &str = "it belongs to another cluster; if it was left out of a hand-back, hand it back with the \
    same snapshot, and start etcd on all members; if it has adopted a restored directory alone, restore this member \
    too, or take that one back to its folder etcd-member and start etcd on all members";
/// A silent member may have taken over, so no other one can supply the state. Its removal needs a quorum of etcds, and
/// those are members that have not copied its state.
const IF_GONE: &str = "if a member is gone for good, start etcd on the others again, remove that member with \
    `sternpost member remove`, and migrate again";

/// What this member is to do.
pub(super) enum Turn {
    /// With the answers of all members.
    Supply(MemberStates),
    /// Another member has taken over up to this entry.
    Copy(EntryId),
}

/// This member answers the others until the meeting is closed. Its methods block, and need a runtime.
pub(super) struct Meeting<'a> {
    /// With the loaded files of the peer URLs.
    pub(super) settings: MemberSettings,
    etcd: &'a EtcdMember,
    progress: &'a StartProgress,
    port: WaitingPort,
    retry_at: Instant,
    retry_pause: Duration,
}

impl<'a> Meeting<'a> {
    /// With a flaw, this member supplies the state only if no other one can.
    pub(super) fn open(
        etcd: &'a EtcdMember,
        settings: &MemberSettings,
        progress: &'a StartProgress,
        flaw: Option<String>,
    ) -> Result<Meeting<'a>, StartError> {
        let settings = settings.with_loaded_tls().map_err(StartError::Refused)?;
        let port = WaitingPort::open(etcd, &settings, flaw).map_err(StartError::Refused)?;
        Ok(Meeting { settings, etcd, progress, port, retry_at: Instant::now(), retry_pause: RETRY_PAUSE_MIN })
    }

    /// Waits without a limit: the operator changes one member after the other.
    pub(super) fn await_turn(&self) -> Result<Turn, StartError> {
        let begun = Instant::now();
        let mut logged: Option<(_, Instant)> = None;
        loop {
            let states = Handle::current().block_on(self.states())?;
            self.port.report_reached(states.iter().filter(|(_, state)| state.is_ok()).map(|(id, _)| *id).collect());

            let action = rule::next_action(self.etcd.log.member, self.etcd.log.last, &states);
            let kind = std::mem::discriminant(&action);
            let (mut awaited, pause) = match action {
                NextAction::Supply => return Ok(Turn::Supply(states)),
                NextAction::Copy(last) => return Ok(Turn::Copy(last)),
                NextAction::Refuse(id) => return Err(self.left_out_by(id)),
                NextAction::AwaitAnswers(silent) => {
                    let each = silent.iter().map(|(id, why)| format!("member {}: {why}", self.etcd.label(*id)));
                    (
                        format!("all members to run Sternpost; {}", each.collect::<Vec<_>>().join("; ")),
                        PAUSE_FOR_ANSWERS,
                    )
                }
                NextAction::AwaitSupplier(id) => {
                    (format!("member {}, which supplies the state", self.etcd.label(id)), PAUSE_FOR_SUPPLIER)
                }
                NextAction::AwaitCall(id) => {
                    let own = self.etcd.label(self.etcd.log.member);
                    (format!("member {} to reach this member, {own}", self.etcd.label(id)), PAUSE_FOR_SUPPLIER)
                }
                NextAction::AwaitRepair(id, flaw) => {
                    if Instant::now() >= self.retry_at {
                        self.port.report_flaw(None);
                    }
                    (format!("member {}, which is furthest: {flaw}", self.etcd.label(id)), PAUSE_FOR_ANSWERS)
                }
            };
            if let Some(flaw) = self.port.standing().flaw.filter(|flaw| !awaited.ends_with(flaw)) {
                awaited = format!("{awaited}; an obstacle on this member: {flaw}");
            }

            // The reasons vary by chance, so a new reason alone is not logged.
            let silent: Vec<_> = states.iter().filter(|(_, state)| state.is_err()).map(|(id, _)| *id).collect();
            let situation = (kind, silent);
            if logged.as_ref().is_none_or(|(before, at)| *before != situation || at.elapsed() >= REMINDER_INTERVAL) {
                let advice = if situation.1.is_empty() { String::new() } else { format!("; {IF_GONE}") };
                info!("etcd's directory is unchanged; waiting for {awaited}{advice}");
                logged = Some((situation, Instant::now()));
            }
            self.progress.enter(StartStage::AwaitingAdopters(awaited));
            std::thread::sleep(if begun.elapsed() < EAGER_TIME { PAUSE_FOR_SUPPLIER } else { pause });
        }
    }

    /// Reports this member's flaw, so that a member with an equal log supplies the state. Without such a member, this
    /// one tries again after a pause.
    pub(super) fn yield_turn(&mut self, flaw: String) {
        error!("this member cannot supply the state: {flaw}");
        self.port.report_flaw(Some(flaw));

        self.retry_at = Instant::now() + self.retry_pause;
        self.retry_pause = (2 * self.retry_pause).min(RETRY_PAUSE_MAX);
    }

    /// True if this member is the supplier for good. During its import, others may have gone back to etcd and taken
    /// writes, or have recovered from a failure.
    ///
    /// It falls silent first, and then needs the answers of all. So of two members that try, at most one succeeds.
    pub(super) fn claim_turn(&self) -> Result<bool, StartError> {
        self.port.set_silent(true);
        let states = Handle::current().block_on(self.states())?;

        // The silence itself may have cost another member its call.
        let action = rule::next_action(self.etcd.log.member, self.etcd.log.last, &states);
        let is_supplier = matches!(action, NextAction::Supply | NextAction::AwaitCall(_));
        self.port.set_silent(is_supplier);
        Ok(is_supplier)
    }

    /// Refuses to adopt a restored directory alone if another member waits with later entries of etcd. They may be
    /// writes since the restore, or old data that the restore was to replace; only the operator knows.
    pub(super) fn check_none_is_further(&self) -> Result<(), StartError> {
        for (id, state) in Handle::current().block_on(self.states())? {
            if matches!(state, Ok(AdoptionState::Waiting(standing)) if standing.last.term > self.etcd.log.last.term) {
                return Err(StartError::Refused(format!(
                    "this directory is as a restore left it, and etcd has served on that of member {}; to keep that \
                     member's data, start etcd on all members until all are healthy; to drop it, restore that member too",
                    self.etcd.label(id)
                )));
            }
        }
        Ok(())
    }

    /// Frees the peer URLs.
    pub(super) fn close(self) {
        Handle::current().block_on(self.port.close());
    }

    fn left_out_by(&self, id: MemberId) -> StartError {
        StartError::Refused(format!(
            "member {} has migrated etcd's data without later entries of this member's log, so etcd has run here \
             since; to keep those writes, go back to etcd on all members; to drop them, replace this member",
            self.etcd.label(id)
        ))
    }

    async fn states(&self) -> Result<MemberStates, StartError> {
        let asked = self.etcd.others().map(async |id| Ok((id, self.state_of(id).await?)));
        let own = (self.etcd.log.member, Ok(AdoptionState::Waiting(self.port.standing())));
        join_all(asked).await.into_iter().chain([Ok(own)]).collect()
    }

    /// Tries each URL of a member. Errors: `Departed` if the member knows that this one must not run.
    async fn state_of(&self, id: MemberId) -> Result<Result<AdoptionState, String>, StartError> {
        let mut reasons = Vec::new();
        for url in self.etcd.table.members.get(&id).into_iter().flat_map(|row| &row.peer_urls) {
            let why = match timeout(2 * self.settings.election, self.ask(id, url)).await {
                Ok(Ok(PeerAnswer::Adoption(state))) => return Ok(Ok(state)),
                Ok(Ok(PeerAnswer::Refused(PeerRefusal::OtherCluster))) => OF_OTHER_CLUSTER.to_owned(),
                Ok(Ok(PeerAnswer::Refused(refusal))) => {
                    match PeerGreeting::default().departure_after(refusal, &self.etcd.table) {
                        Some(departure) => return Err(departure.into()),
                        None => format!("it refuses this member: {refusal}"),
                    }
                }
                Ok(Ok(_)) => "it runs Sternpost, and is migrating or has no directory of this etcd".to_owned(),
                Ok(Err(error)) => self.explain(url, error).await,
                Err(_) => "it does not answer in time".to_owned(),
            };
            reasons.push(why);
        }

        reasons.dedup();
        Ok(Err(if reasons.is_empty() {
            "it has no peer URL".to_owned()
        } else {
            reasons.join(", and at its next URL ")
        }))
    }

    /// An etcd ends our calls as a member does that refuses our certificate, so only a probe tells them apart.
    async fn explain(&self, url: &str, error: DialError) -> String {
        match PeerProbe::of(url, &self.settings.trust, self.settings.election).await {
            PeerProbe::Etcd => "it runs etcd".to_owned(),
            PeerProbe::Silent(why) => format!("it is down, or cannot be reached ({why})"),
            PeerProbe::Untrusted(why) => format!("it needs another certificate or CA ({why})"),
            PeerProbe::OtherProgram if error == DialError::ClosedUnanswered => "it is starting or stopping".to_owned(),
            PeerProbe::OtherProgram => format!("it cannot be called ({error})"),
        }
    }

    async fn ask(&self, to: MemberId, url: &str) -> Result<PeerAnswer, DialError> {
        let log = &self.etcd.log;
        let greeting = PeerGreeting { cluster: log.cluster, from: log.member, to, ..PeerGreeting::default() };
        let channel = dial::channel(url, &self.settings.trust, self.settings.election, Lane::Signals)?;
        Ok(dial::ask(channel, greeting, &PeerQuestion::Adoption, None).await?.0)
    }
}
