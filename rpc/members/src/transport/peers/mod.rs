//! Outgoing connections to each other member: two for Raft's messages, and a third for probes and other requests.

mod callers;
mod link;
mod own_address;
mod probes;
mod return_path;
pub(crate) mod return_questions;
mod verdicts;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use cluster::{ClusterHandle, MemberTable, PeerMessage, RaftStore};
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use storage::MemberId;
use tokio::sync::{Notify, mpsc};
use tonic::transport::Channel;

use self::probes::Probed;
use super::cluster_clock::ClusterClock;
use super::dial;
use super::dial_error::DialError;
use crate::protocol::{Lane, PeerAnswer, PeerGreeting, PeerQuestion};
use crate::settings::MemberSettings;
use rpc_state::metrics::Metrics;

/// This member's connections to the other members, and what it has learned about each of them.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) settings: MemberSettings,
    /// This member's greeting (the ids with which it opens each call to a peer), without the receiver filled in.
    pub(crate) own: PeerGreeting,
    pub(crate) store: RaftStore,
    pub(crate) handle: OnceLock<ClusterHandle>,
    pub(crate) answerer: OnceLock<return_questions::Answerer>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Arc<ClusterClock>,
    known: Mutex<BTreeMap<MemberId, KnownPeer>>,
    links: link::OpenLinks,
    /// True once a call has reached this process at its member's peer URLs.
    was_reached: AtomicBool,
}

/// What this process has learned about another member from calls and probes, beyond the table of members.
#[derive(Debug, Default)]
pub(crate) struct KnownPeer {
    /// The greeting with which the member opened its last stream of Raft messages to this one.
    pub(crate) greeting: Option<PeerGreeting>,
    /// The last logged failure of a Raft stream to the member. It is kept so that the same failure is not logged again.
    pub(crate) failure: Option<DialError>,
    /// Selects which of the member's URLs to call. It rises when a probe or a Raft stream fails at the current URL.
    url_turn: usize,
    /// Why the last probe failed, if it did.
    probe_failure: Option<String>,
    /// When the first of the probes that failed in a row began.
    silent_since: Option<Instant>,
    /// When the last probe began.
    probed: Option<Instant>,
    /// The answer to the last probe.
    answer: Probed,
    /// True if the member's clock was too far from this machine's (`is_apart`) at the last quickly answered probe.
    has_other_time: bool,
    /// Notified to probe the member at once, without waiting for the next interval.
    wake: Arc<Notify>,
    /// The latest processes that have called with the member's id, newest first. Each has its incarnation (a random id
    /// of the process) and the time of its first call.
    callers: Vec<(Option<u64>, Instant)>,
    /// True if the member keeps answering probes with the report that it cannot call this one.
    cannot_call: bool,
    /// The queues of Raft messages that the member fetches over its own two connections, because it cannot be dialled;
    /// see `return_path.rs`.
    collected: BTreeMap<Lane, mpsc::Sender<PeerMessage>>,
    collected_questions: return_questions::CollectedQuestions,
    questions: Option<(String, Channel)>,
}

impl MemberSettings {
    /// Like `Peers::label`, for use before this member runs.
    pub(crate) fn label(&self, table: &MemberTable, id: MemberId) -> String {
        let Some(row) = table.members.get(&id) else { return format!("{:x}", id.0) };
        let listed = || self.initial_cluster.iter().find(|(_, urls)| **urls == row.peer_urls).map(|(name, _)| name);
        let name = row.published.as_ref().map(|own| &own.name).or_else(listed).map_or("unstarted", String::as_str);
        format!("{:x} ({name} at {})", id.0, row.peer_urls.join(","))
    }
}

impl Peers {
    pub(crate) fn new(
        settings: MemberSettings,
        own: PeerGreeting,
        store: RaftStore,
        metrics: Arc<Metrics>,
        clock: Arc<ClusterClock>,
    ) -> Peers {
        Peers {
            settings,
            own,
            store,
            handle: OnceLock::new(),
            answerer: OnceLock::new(),
            metrics,
            clock,
            known: Mutex::default(),
            links: link::OpenLinks::default(),
            was_reached: AtomicBool::new(false),
        }
    }

    /// Formats a member for log messages: its id, its name if that is known, and its peer URLs.
    pub(crate) fn label(&self, id: MemberId) -> String {
        self.settings.label(&self.store.table(), id)
    }

    pub(crate) fn known(&self) -> MutexGuard<'_, BTreeMap<MemberId, KnownPeer>> {
        self.known.lock()
    }

    /// Sends `question` to the member `to`, and returns its answer, or `NotNow` if it cannot be reached.
    ///
    /// The future is boxed, so that the protocol is compiled here, and not again in each crate that awaits an answer.
    pub(crate) fn ask<'a>(&'a self, to: MemberId, question: &'a PeerQuestion) -> BoxFuture<'a, PeerAnswer> {
        Box::pin(async move {
            let answer = if self.collects_questions(to) {
                self.ask_by_return_path(to, question).await
            } else {
                self.try_to_ask(to, question).await.ok()
            };
            answer.unwrap_or(PeerAnswer::NotNow)
        })
    }

    async fn try_to_ask(&self, to: MemberId, question: &PeerQuestion) -> Result<PeerAnswer, DialError> {
        let (url, greeting) = self.address(to)?;
        let connect = || dial::channel(&url, &self.settings.trust, self.settings.election, Lane::Signals);
        let channel = match &mut self.known().entry(to).or_default().questions {
            Some((connected, channel)) if *connected == url => channel.clone(),
            other => other.insert((url.clone(), connect()?)).1.clone(),
        };
        Ok(dial::ask(channel, greeting, question, None).await?.0)
    }

    fn url_turn(&self, of: MemberId) -> usize {
        self.known().get(&of).map_or(0, |known| known.url_turn)
    }

    /// Switches to the member's next peer URL after a failed call. `turn` is the `url_turn` of that call, so several
    /// failures at one URL switch only once.
    fn try_next_url(&self, of: MemberId, turn: usize) {
        let mut known = self.known();
        let known = known.entry(of).or_default();
        known.url_turn = known.url_turn.max(turn + 1);
    }

    /// Returns the peer URL at which to call the member `to` now, and the greeting for that call. If that member has
    /// greeted with a newer table of members, the URLs from its greeting are used.
    fn address(&self, to: MemberId) -> Result<(String, PeerGreeting), String> {
        let table = self.store.table();
        let known = self.known();
        let listed = |id| table.members.get(&id).map(|row| row.peer_urls.clone()).unwrap_or_default();
        let newer =
            known.get(&to).and_then(|known| known.greeting.as_ref()).filter(|told| told.edition > table.edition);
        let urls = newer.map_or_else(|| listed(to), |told| told.peer_urls.clone());
        let url =
            urls.get(known.get(&to).map_or(0, |known| known.url_turn) % urls.len().max(1)).ok_or("it has no URL")?;
        Ok((url.clone(), self.own.addressed(to, &table, &self.settings.token)))
    }
}
