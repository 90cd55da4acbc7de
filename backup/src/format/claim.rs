//! The names of the claims, by which stores and operators settle who owns a prefix.
//!
//! ```text
//! v1/claims/NUMBER-KIND-TIMELINE-NEWEST-DETAIL     a claim
//! v1/claims/NUMBER                                 a signal that there is a new claim
//! ```
//!
//! The objects are empty, so a server needs no right to read them.
//!
//! Claims count in the order of their numbers.
//!
//! | KIND | written by | meaning |
//! |---|---|---|
//! | `ask` | a store that starts | An owner or its successor will write, unless a running owner refuses within 3 s. Any other store waits for a hand-over. |
//! | `refuse` | the running owner | The store that asked stays out until a hand-over. |
//! | `begin` | a store that was not refused | Its timeline is current. |
//! | `contest` | a former owner, or a rolled-back store | Its timeline is current too. |
//! | `handover` | `backup hand-over` | The named timeline alone is current. |

use storage::Revision;

use super::name;
use super::timeline::TimelineId;

/// Stands for a field that a claim does not have.
const NOTHING: &str = "none";

/// What a store or an operator declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// A store wants to write. A running owner refuses it.
    Ask {
        /// The timeline that the store begins, or falls back to after a refusal.
        timeline: TimelineId,
        /// The timeline that it wants to continue instead.
        resumes: Option<TimelineId>,
    },
    /// A running owner refuses the store that asked with this timeline.
    Refuse(TimelineId),
    /// This timeline succeeds the current one.
    Begin {
        /// The new timeline.
        timeline: TimelineId,
        /// The newest revision of the current timeline.
        after: Revision,
    },
    /// This timeline may be production as well as the current one.
    Contest(TimelineId),
    /// An operator hands the prefix to a timeline, or to the next new store.
    HandOver(Option<TimelineId>),
}

/// A claim in the bucket. Claims take effect in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClaimName {
    pub(crate) number: u32,
    pub(crate) claim: Claim,
    /// The newest timeline that had objects. It orders the timelines of releases that write no claims.
    pub(crate) newest: Option<TimelineId>,
}

pub(crate) fn folder() -> String {
    format!("{}/claims", name::root())
}

pub(crate) fn signal_path(number: u32) -> String {
    format!("{}/{number:010}", folder())
}

/// The number of a signal, if the path is one.
pub(crate) fn signal_number(path: &str) -> Option<u32> {
    path.rsplit('/').next()?.parse().ok().filter(|number| signal_path(*number) == path)
}

impl Claim {
    pub(crate) fn timeline(self) -> Option<TimelineId> {
        match self {
            Claim::Ask { timeline, .. }
            | Claim::Refuse(timeline)
            | Claim::Begin { timeline, .. }
            | Claim::Contest(timeline) => Some(timeline),
            Claim::HandOver(timeline) => timeline,
        }
    }
}

impl ClaimName {
    pub(crate) fn path(&self) -> String {
        let field_text = |timeline: Option<TimelineId>| timeline.map_or_else(|| NOTHING.to_owned(), String::from);
        let (kind, detail) = match self.claim {
            Claim::Ask { resumes, .. } => ("ask", field_text(resumes)),
            Claim::Refuse(_) => ("refuse", field_text(None)),
            Claim::Begin { after, .. } => ("begin", after.to_string()),
            Claim::Contest(_) => ("contest", field_text(None)),
            Claim::HandOver(_) => ("handover", field_text(None)),
        };
        format!(
            "{}-{kind}-{}-{}-{detail}",
            signal_path(self.number),
            field_text(self.claim.timeline()),
            field_text(self.newest)
        )
    }

    /// `None` for a path that no store writes.
    pub(crate) fn parse(path: &str) -> Option<ClaimName> {
        let fields: Vec<&str> = path.rsplit('/').next()?.split('-').collect();
        let [number, kind, timeline, newest, detail] = fields[..] else { return None };
        let timeline = timeline.parse().ok();
        let claim = match kind {
            "ask" => Claim::Ask { timeline: timeline?, resumes: detail.parse().ok() },
            "refuse" => Claim::Refuse(timeline?),
            "begin" => Claim::Begin { timeline: timeline?, after: Revision(detail.parse().ok()?) },
            "contest" => Claim::Contest(timeline?),
            "handover" => Claim::HandOver(timeline),
            _ => return None,
        };

        let name = ClaimName { number: number.parse().ok()?, claim, newest: newest.parse().ok() };
        (name.path() == path).then_some(name)
    }
}
