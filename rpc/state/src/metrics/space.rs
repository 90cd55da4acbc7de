//! What the server has done for lack of space, and what it knows about a store that stays full.

use std::sync::atomic::{AtomicBool, Ordering};

use objects::escaped_line;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use rpc_net::registration::register;
use storage::{HistoryLoss, KeyRange, LossCause, RangeEnd, Revision};
use text::size;
use tokio::sync::watch;
use tracing::{info, warn};

const CAUSES: [&str; 2] = ["limit", "write"];
const VERSIONS: [&str; 2] = ["replaced", "deleted"];

/// Early compactions, early losses of kept history, and the reason why the store is full.
#[derive(Debug)]
pub struct SpaceMetrics {
    early_compactions: IntCounter,
    dropped_bytes: IntCounterVec,
    gap_joins: IntCounter,
    full_store: Mutex<Option<FullStore>>,
    /// Counts the refused writes that have asked for `full_store` to be renewed.
    questions: watch::Sender<u64>,
    /// The last of them that a finished check of the store has answered.
    answered: watch::Sender<u64>,
    was_defragmented: AtomicBool,
}

/// A store that is full or nearly so, with data that the server must not delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullStore {
    /// True if the volume sets the limit, false for the quota.
    pub by_volume: bool,
    pub cause: FullCause,
    /// The compacted revision when the cause was found. A later compaction may have changed the cause.
    pub compacted: Revision,
    /// The server compacts early, so the user need not. A compaction by hand would drop the kept history.
    pub compacts_early: bool,
    /// A replica can neither delete keys nor compact.
    pub is_replica: bool,
}

/// What fills a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FullCause {
    /// Old revisions that nobody has compacted.
    Revisions,
    /// Compacted revisions that the sweep has yet to remove, or kept history that is about to yield.
    Compacted,
    /// Current values, of which the largest part lies here.
    LiveData(LargestPrefix),
    /// Other programs' files, with their bytes and the size of the volume.
    OtherFiles(u64, u64),
}

/// The prefix with the most bytes of current values, as clients wrote them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LargestPrefix {
    /// Empty for keys without a folder.
    pub prefix: Vec<u8>,
    pub keys: u64,
    pub bytes: u64,
}

impl SpaceMetrics {
    pub(super) fn new(registry: &Registry) -> SpaceMetrics {
        let early_compactions = register(
            registry,
            IntCounter::new(
                "sternpost_early_compactions_total",
                "Compactions that the server began because old revisions nearly filled the store.",
            ),
        );
        let help = "Kept history that was dropped before its retention was over, by cause and kind of version.";
        let dropped_bytes = register(
            registry,
            IntCounterVec::new(Opts::new("sternpost_history_dropped_bytes_total", help), &["cause", "versions"]),
        );

        let help = "Prefixes that lost their kept history because too many keys in them were forgotten.";
        let gap_joins = register(registry, IntCounter::new("sternpost_history_gap_joins_total", help));

        for cause in CAUSES {
            VERSIONS.iter().for_each(|versions| drop(dropped_bytes.with_label_values(&[cause, versions])));
        }
        SpaceMetrics {
            early_compactions,
            dropped_bytes,
            gap_joins,
            full_store: Mutex::default(),
            questions: watch::Sender::default(),
            answered: watch::Sender::default(),
            was_defragmented: AtomicBool::new(false),
        }
    }

    pub fn compacted_early(&self) {
        self.early_compactions.inc();
    }

    /// Counts and logs a loss. The limit works as it is set, so only a loss for a write is a warning.
    pub fn record_history_loss(&self, loss: &HistoryLoss) {
        let keys = range_text(&loss.range);
        let HistoryLoss { below, bytes, .. } = loss;
        if loss.cause == LossCause::Compaction {
            return warn!(
                %below,
                "a compaction dropped the kept history, so undo cannot reach below it; no apiserver had announced it, \
                 as with `etcdctl compact` or etcd-defrag; with --history-retention, every compaction keeps history"
            );
        }
        if loss.cause == LossCause::Join {
            self.gap_joins.inc();
            return warn!(%keys, %below, "too many keys were forgotten one by one, so their common prefix lost its kept history");
        }

        let [limit, write] = CAUSES;
        let [replaced, deleted] = VERSIONS;
        let cause = if loss.cause == LossCause::Limit { limit } else { write };
        let versions = if loss.has_deletions { deleted } else { replaced };
        self.dropped_bytes.with_label_values(&[cause, versions]).inc_by(*bytes);

        if loss.cause == LossCause::Limit {
            info!(%keys, %versions, %below, bytes, "dropped kept history early: it exceeded its limit");
        } else {
            warn!(%keys, %versions, %below, bytes, "dropped kept history early: a write needed the space");
        }
    }

    /// `None` while the store has space.
    pub fn full_store(&self) -> Option<FullStore> {
        self.full_store.lock().clone()
    }

    pub fn set_full_store(&self, full_store: Option<FullStore>) {
        *self.full_store.lock() = full_store;
    }

    /// Asks for a check of the store, and waits until `full_store` has its result.
    pub async fn ask_for_cause(&self) {
        let mut question = 0;
        self.questions.send_modify(|count| {
            *count += 1;
            question = *count;
        });
        drop(self.answered.subscribe().wait_for(|answered| *answered >= question).await);
    }

    /// The number of the last `ask_for_cause`.
    pub fn questions(&self) -> watch::Receiver<u64> {
        self.questions.subscribe()
    }

    /// Ends the wait of this question, and of the earlier ones.
    pub fn answer(&self, question: u64) {
        self.answered.send_replace(question);
    }

    /// Records that a client has defragmented the store, and so expects a smaller one.
    pub fn record_defragmentation(&self) {
        self.was_defragmented.store(true, Ordering::Relaxed);
    }

    /// True if a client has defragmented the store since the last call.
    pub fn take_defragmentation(&self) -> bool {
        self.was_defragmented.swap(false, Ordering::Relaxed)
    }
}

impl FullStore {
    /// The cause and its remedy. Only a reader who may list all keys learns the prefix.
    pub fn advice(&self, may_see_keys: bool) -> String {
        let (limit, enlarge) =
            if self.by_volume { ("volume", "enlarge the volume") } else { ("quota", "raise --quota-backend-bytes") };
        let and_compact = if self.compacts_early { "" } else { " and run `sternpost compact`" };
        match &self.cause {
            FullCause::Revisions | FullCause::LiveData(_) if self.is_replica => {
                format!("a replica must have all that its etcd has, so {enlarge}")
            }
            FullCause::Revisions if self.compacts_early => {
                format!("old revisions fill the {limit}; the server compacts them, so try again shortly, or {enlarge}")
            }
            FullCause::Revisions => format!(
                "old revisions fill the {limit}; run `sternpost compact`; \
                 with --auto-compaction-retention and --early-compaction, the server frees them by itself"
            ),
            FullCause::Compacted => {
                format!("compacted revisions still fill the {limit}; the server is freeing them, so try again shortly")
            }
            FullCause::OtherFiles(bytes, total) => {
                let [bytes, total] = [bytes, total].map(|bytes| size::text(*bytes));
                format!(
                    "other programs' files fill the volume ({bytes} of {total}, with any set-aside folders); delete some, or {enlarge}"
                )
            }
            FullCause::LiveData(LargestPrefix { prefix, keys, bytes }) if may_see_keys => {
                let location = if prefix.is_empty() {
                    "outside any folder".to_owned()
                } else {
                    format!("in {}", escaped_line(prefix))
                };
                let amount = size::text(*bytes);
                format!(
                    "live data fills the {limit}; the largest part is {location} ({amount}, {keys} keys); \
                     delete keys there{and_compact}, or {enlarge}"
                )
            }
            FullCause::LiveData(_) => format!(
                "live data fills the {limit}; `sternpost top` shows the largest prefixes; \
                 delete keys{and_compact}, or {enlarge}"
            ),
        }
    }
}

/// A key, a prefix with `*` behind it, or `*` for all keys.
fn range_text(range: &KeyRange) -> String {
    match range.end {
        _ if *range == KeyRange::all() => "*".to_owned(),
        RangeEnd::SingleKey => escaped_line(range.start.bytes()),
        _ => escaped_line(range.start.bytes()) + "*",
    }
}
