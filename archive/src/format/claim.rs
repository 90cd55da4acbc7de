//! The names of the claims, by which stores and operators settle who owns a prefix.
//!
//! ```text
//! v1/claims/NUMBER-KIND-TIMELINE-NEWEST-DETAIL     a claim
//! v1/claims/NUMBER                                 a signal that there is a new claim
//! ```
//!
//! The objects are empty, so a server needs no right to read them.

use storage::Revision;

use super::name;
use super::timeline::LineId;

/// Stands for a field that a claim does not have.
const NOTHING: &str = "none";

/// What a store or an operator declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// A store is about to write, unless a running owner refuses.
    Ask {
        /// The timeline that the store begins, or falls back to after a refusal.
        line: LineId,
        /// The timeline that it wants to continue instead.
        resumes: Option<LineId>,
    },
    /// A running owner refuses the store that asked with this timeline.
    Refuse(LineId),
    /// This timeline succeeds the current one.
    Begin {
        /// The new timeline.
        line: LineId,
        /// The newest revision of the current timeline.
        after: Revision,
    },
    /// This timeline may be production as well as the current one.
    Contest(LineId),
    /// An operator hands the prefix to a timeline, or to the next new store.
    HandOver(Option<LineId>),
}

/// A claim in the bucket. Claims take effect in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClaimName {
    pub(crate) number: u32,
    pub(crate) claim: Claim,
    /// The newest timeline that had objects. It orders the timelines of releases that write no claims.
    pub(crate) newest: Option<LineId>,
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
    pub(crate) fn line(self) -> Option<LineId> {
        match self {
            Claim::Ask { line, .. } | Claim::Refuse(line) | Claim::Begin { line, .. } | Claim::Contest(line) => {
                Some(line)
            }
            Claim::HandOver(line) => line,
        }
    }
}

impl ClaimName {
    pub(crate) fn path(&self) -> String {
        let spelt = |line: Option<LineId>| line.map_or_else(|| NOTHING.to_owned(), String::from);
        let (kind, detail) = match self.claim {
            Claim::Ask { resumes, .. } => ("ask", spelt(resumes)),
            Claim::Refuse(_) => ("refuse", spelt(None)),
            Claim::Begin { after, .. } => ("begin", after.to_string()),
            Claim::Contest(_) => ("contest", spelt(None)),
            Claim::HandOver(_) => ("handover", spelt(None)),
        };
        format!("{}-{kind}-{}-{}-{detail}", signal_path(self.number), spelt(self.claim.line()), spelt(self.newest))
    }

    /// `None` for a path that no store writes.
    pub(crate) fn parse(path: &str) -> Option<ClaimName> {
        let fields: Vec<&str> = path.rsplit('/').next()?.split('-').collect();
        let [number, kind, line, newest, detail] = fields[..] else { return None };
        let line = line.parse().ok();
        let claim = match kind {
            "ask" => Claim::Ask { line: line?, resumes: detail.parse().ok() },
            "refuse" => Claim::Refuse(line?),
            "begin" => Claim::Begin { line: line?, after: Revision(detail.parse().ok()?) },
            "contest" => Claim::Contest(line?),
            "handover" => Claim::HandOver(line),
            _ => return None,
        };

        let name = ClaimName { number: number.parse().ok()?, claim, newest: newest.parse().ok() };
        (name.path() == path).then_some(name)
    }
}
