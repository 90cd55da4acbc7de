//! Names a timeline, and tags its revisions.
//!
//! The secret of a timeline is known only to the servers, and is stored inside its incrementals. So a server can check
//! the name of an object against its own data, while a name tells the bucket nothing about a value.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use storage::{Change, Entropy, Revision};

use super::incremental_bytes::push_change;

/// The name of a timeline. Later timelines sort later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TimelineId {
    begun_ms: u64,
    random: u32,
}

/// The digits of the two parts of an id.
const TIME_DIGITS: usize = 12;
const RANDOM_DIGITS: usize = 8;
const TIME_MS_MAX: u64 = (1 << (4 * TIME_DIGITS)) - 1;

/// The timeline and the revision from which another timeline continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineParent {
    /// The earlier timeline.
    #[serde(rename = "line")]
    pub timeline: TimelineId,
    /// The restored revision, or else the store's revision when the later timeline began.
    pub revision: Revision,
}

/// Everything that a server needs to continue a timeline. `Debug` hides the secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineKey {
    /// The name of the timeline.
    pub id: TimelineId,
    /// `None` if the store had no backup before.
    pub parent: Option<TimelineParent>,
    pub(crate) secret: TimelineSecret,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimelineSecret(pub(crate) [u8; 32]);

/// A short hash of the changes of one revision, keyed with the secret of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RevisionTag(pub(crate) u64);

/// The contents of `line.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TimelineDescription {
    pub(crate) format: u32,
    /// In hex, as etcdctl prints it.
    pub(crate) cluster: String,
    pub(crate) begun_ms: u64,
    pub(crate) parent: Option<TimelineParent>,
    /// The `--backup-keep` with which the timeline began; `None` if its release did not record that.
    pub(crate) keep_ms: Option<u64>,
}

impl TimelineId {
    /// The time at which its store claimed the prefix, or a little later.
    pub(crate) fn begun_ms(self) -> u64 {
        self.begun_ms
    }
}

impl TimelineKey {
    /// A new timeline, which sorts after `newest` whatever the clock says.
    pub fn begin(
        now_ms: u64,
        newest: Option<TimelineId>,
        parent: Option<TimelineParent>,
        entropy: &dyn Entropy,
    ) -> TimelineKey {
        let begun_ms = now_ms.max(newest.map_or(0, |newest| newest.begun_ms + 1)).min(TIME_MS_MAX);
        let random = u32::try_from(entropy.next_u64() >> 32).expect("32 bits are left");
        let mut secret = [0; 32];
        secret.chunks_mut(8).for_each(|part| part.copy_from_slice(&entropy.next_u64().to_le_bytes()));
        TimelineKey { id: TimelineId { begun_ms, random }, parent, secret: TimelineSecret(secret) }
    }

    pub(crate) fn description(&self, cluster: u64, keep_ms: u64) -> TimelineDescription {
        TimelineDescription {
            format: super::FORMAT,
            cluster: format!("{cluster:x}"),
            begun_ms: self.id.begun_ms,
            parent: self.parent,
            keep_ms: Some(keep_ms),
        }
    }
}

impl TimelineSecret {
    /// The tag of a revision. `changes` is in order, and may have other revisions too.
    pub(crate) fn tag<C: Borrow<Change>>(&self, revision: Revision, changes: &[C]) -> RevisionTag {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(&revision.0.to_le_bytes());
        let first = changes.partition_point(|change| change.borrow().at.main < revision);
        let own = changes.iter().skip(first).map(C::borrow).take_while(|change| change.at.main == revision);
        own.for_each(|change| push_change(&mut hasher, change).expect("a hasher takes all bytes"));
        let mut short = [0; 8];
        hasher.finalize_xof().fill(&mut short);
        RevisionTag(u64::from_be_bytes(short))
    }
}

impl fmt::Debug for TimelineKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimelineKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Debug for TimelineSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TimelineSecret(..)")
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0TIME_DIGITS$x}{:0RANDOM_DIGITS$x}", self.begun_ms, self.random)
    }
}

impl FromStr for TimelineId {
    type Err = String;

    fn from_str(text: &str) -> Result<TimelineId, String> {
        let parse = || {
            let (time, random) = text.split_at_checked(TIME_DIGITS)?;
            let begun_ms = u64::from_str_radix(time, 16).ok()?;
            Some(TimelineId { begun_ms, random: u32::from_str_radix(random, 16).ok()? })
        };
        let exact = parse().filter(|id| id.to_string() == text);
        exact.ok_or_else(|| "not the name of a line, as `sternpost backup list` prints it".to_owned())
    }
}

impl From<TimelineId> for String {
    fn from(id: TimelineId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for TimelineId {
    type Error = String;

    fn try_from(text: String) -> Result<TimelineId, String> {
        text.parse()
    }
}
