//! Compares this member's state with the others': at the start, every few seconds, and when a log entry shows that its
//! proposer's log differs from this member's.
//!
//! One round covers the *fingerprint*, a short summary of the state at one log index: the log's digest, the revisions,
//! all leases, users and roles. It also covers the changes since the last round, and a sample of 256 stored keys, or
//! about 256 KiB. Successive samples walk through all keys, so a round's cost does not grow with the store.
//!
//! A member stops if it has applied more than the quorum has committed. It reads its applied index first, and then gets
//! the commit index by ReadIndex, which a quorum confirms. A deposed leader or a late answer thus stops no member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::Departure;
use cluster::guards::verdict::Verdict;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rpc_net::threads::on_own_thread;
use storage::wal::Colleagues;
use storage::{Alarm, AlarmKind, Key, KeyRange, MemberId, Position};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::{error, warn};

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion, SMALL_BYTES, StateAnswer, StateQuestion};

const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// The most log entries whose changes one round compares: half of the entries for which a keyspace keeps hashes.
const FRAMES_MAX: u64 = 8192;
/// The sample's start key is truncated to this length, because the request to a peer must fit into `SMALL_BYTES`.
const KEY_BYTES_MAX: usize = SMALL_BYTES / 2;
static SAMPLING: Semaphore = Semaphore::const_new(2);

impl StateAnswer {
    /// Names the first part of the state in which the two answers differ; `None` if they agree.
    fn difference(&self, other: &StateAnswer) -> Option<&'static str> {
        let ours = &self.fingerprint;
        let theirs = &other.fingerprint;
        let parts = [
            ("the log", ours.wal != theirs.wal),
            ("the leases", ours.leases != theirs.leases),
            ("the users and roles", ours.access != theirs.access),
            ("the revisions", ours != theirs),
            ("the recent changes", self.changes.zip(other.changes).is_some_and(|(ours, theirs)| ours != theirs)),
            ("the stored keys", self.keys.zip(other.keys).is_some_and(|(ours, theirs)| ours != theirs)),
        ];
        parts.into_iter().find_map(|(part, differs)| differs.then_some(part))
    }
}

/// The log position and the key at which the next round of the comparison continues.
#[derive(Debug, Default)]
pub(super) struct Progress {
    position: Option<Position>,
    next_key: Option<Key>,
}

impl Membership {
    pub(crate) async fn compare_states(self: Arc<Self>) {
        let mut progress = Progress::default();
        loop {
            // Pause first. If this member's log has diverged, many entries in a row trigger `divergence_seen`, and one
            // round covers them all.
            sleep(self.peers.settings.heartbeat).await;
            drop(timeout(ROUND_INTERVAL, self.keyspace.replica().divergence_seen()).await);
            self.compare_state(&mut progress).await;
        }
    }

    /// Compares once, and again while a membership change prevents a verdict: a member that differs must not serve.
    pub(super) async fn compare_state_at_start(&self) -> Verdict {
        loop {
            let table = self.view().table;
            let verdict = self.compare_state(&mut Progress::default()).await;
            if verdict != Verdict::Undecided || self.handle.store().newest_table() == *table {
                return verdict;
            }
            warn!("the members are changing, so this one compares its state again before it serves");
            sleep(self.peers.settings.election).await;
        }
    }

    /// Compares this member's state with the others' once, starting at `progress`, and acts on the verdict. Stops
    /// waiting for answers as soon as a quorum agrees with this member.
    pub(super) async fn compare_state(&self, progress: &mut Progress) -> Verdict {
        let table = self.view().table;
        if table.members.len() == 1 {
            return Verdict::Sound;
        }
        let position = self.keyspace.status().applied;
        let since = progress.position.unwrap_or(position).max(Position(position.0.saturating_sub(FRAMES_MAX)));
        let first_key = progress.next_key.clone().unwrap_or(KeyRange::all().start);
        let question = StateQuestion { since, position, first_key };
        let Some((own, next_key)) = self.read_state(question.clone()).await else { return Verdict::Unknown };
        let next_key = next_key.and_then(|next| shortened(&next)).filter(|next| *next != question.first_key);

        if self.is_beyond_commit(position).await {
            self.handle.depart(Departure::diverged(&format!("the quorum has not committed position {position}")));
            return Verdict::Outvoted;
        }

        let others = table.members.keys().filter(|id| **id != self.id());
        let mut asked: FuturesUnordered<_> = others.map(|id| self.ask_for_state(*id, question.clone())).collect();
        let mut answers = BTreeMap::from([(self.id(), own.clone())]);
        let decide = |answers: &_| Verdict::of(&own, answers, &table, |one, other| one.difference(other).is_none());
        while decide(&answers) != Verdict::Sound
            && let Some(answer) = asked.next().await
        {
            answers.extend(answer);
        }
        let verdict = decide(&answers).now(&table, self.handle.store());
        // Keep `progress` after an undecided verdict, so that the next round checks the same difference again.
        if verdict != Verdict::Undecided {
            *progress = Progress { position: Some(position), next_key };
        }

        let part = answers.values().find_map(|other| own.difference(other)).unwrap_or("the state");
        self.act_on_verdict(verdict, &format!("{part} at position {position}")).await;
        verdict
    }

    /// Acts on `verdict`; `subject` names what was compared, for messages. A member that differs from the quorum
    /// fetches a snapshot, and replays its own log on top. If it then differs again, that log is wrong, and the member
    /// leaves Raft.
    pub(super) async fn act_on_verdict(&self, verdict: Verdict, subject: &str) {
        if verdict != Verdict::Unknown {
            self.peers.metrics.peers.set_differs(verdict != Verdict::Sound);
        }
        match verdict {
            Verdict::Sound => self.is_on_probation.store(false, Ordering::Relaxed),
            Verdict::Unknown => {}
            Verdict::Outvoted if self.is_on_probation.load(Ordering::Relaxed) => {
                self.handle.depart(Departure::diverged(&format!("after its resync it differs again in {subject}")));
            }
            Verdict::Outvoted => self.handle.start_over(format!("this member differs from a quorum in {subject}")),
            Verdict::Undecided => {
                error!(subject, "members differ; start the missing ones, so that a quorum can decide")
            }
            Verdict::Split => {
                error!(subject, "members differ, and no quorum agrees; keep one with --force-new-cluster");
                let alarm = Alarm { member: self.id(), kind: AlarmKind::Corrupt };
                // Ignore a failure to raise the alarm: the next comparison in which no quorum agrees raises it again.
                drop(self.in_time(self.keyspace.server().set_alarm(alarm, true)).await);
            }
        }
    }

    /// True if this member has applied a log index that the quorum has not committed, so that no peer can compare
    /// states there. The quorum has then lost writes. Raft misses that loss if the quorum has also forgotten an
    /// election, and uses the term of the lost entries again.
    async fn is_beyond_commit(&self, applied: Position) -> bool {
        let committed = timeout(2 * self.peers.settings.election, self.handle.read_index()).await;
        matches!(committed, Ok(Ok(committed)) if committed < applied)
    }

    async fn ask_for_state(&self, id: MemberId, question: StateQuestion) -> Option<(MemberId, StateAnswer)> {
        let question = PeerQuestion::Compare(question);
        match timeout(2 * self.peers.settings.election, self.peers.ask(id, &question)).await {
            Ok(PeerAnswer::Compared(answer)) => Some((id, answer)),
            _ => None,
        }
    }

    /// Answers a peer's comparison request. Catches up first if this member has not applied `question.position` yet.
    /// Returns `None` if it cannot catch up, or has no fingerprint for that position.
    pub(super) async fn tell_state(&self, question: StateQuestion) -> Option<StateAnswer> {
        if self.keyspace.status().applied < question.position {
            self.keyspace.replica().caught_up().await.ok()?;
        }
        self.read_state(question).await.map(|(answer, _)| answer)
    }

    /// Reads this member's fingerprint and checksums for `question`. Also returns the first key after the sampled keys,
    /// where the next round continues. Returns `None` if there is no fingerprint for `question.position`.
    async fn read_state(&self, question: StateQuestion) -> Option<(StateAnswer, Option<Key>)> {
        let fingerprint = self.keyspace.replica().fingerprint(question.position)?;
        let changes = self.keyspace.replica().changes_sum(question.since, question.position);
        let keyspace = self.keyspace.clone();
        let sample = move || keyspace.replica().sample_keys(question.first_key, fingerprint.revision);
        // Ignore a read error here, because the scrub, a periodic read of all data, reports unreadable keys.
        let sample = on_own_thread(&SAMPLING, sample).await.ok().and_then(Result::ok);
        let keys = sample.as_ref().map(|sample| sample.checksum);
        Some((StateAnswer { fingerprint, changes, keys }, sample.and_then(|sample| sample.next)))
    }
}

fn shortened(key: &Key) -> Option<Key> {
    let bytes = key.bytes();
    Key::new(bytes.slice(..bytes.len().min(KEY_BYTES_MAX))).ok()
}
