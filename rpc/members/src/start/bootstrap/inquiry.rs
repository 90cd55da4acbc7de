//! Sends requests of the peer protocol (`PeerQuestion`) to other members, before this member's Raft has started.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use cluster::MemberTable;
use storage::MemberId;
use storage::dir::Entry;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::marker_file::MarkerFile;
use crate::protocol::{ClusterReport, Lane, PacketStream, PeerAnswer, PeerGreeting, PeerQuestion};
use crate::settings::MemberSettings;
use crate::start_error::StartError;
use crate::transport::dial;
use crate::transport::dial_error::DialError;

/// Sends requests to other members under this member's ids. Each request blocks the thread, which must have entered a
/// Tokio runtime.
pub(crate) struct Inquiry<'a> {
    pub(crate) settings: &'a MemberSettings,
    pub(crate) own: &'a PeerGreeting,
    pub(crate) dir: &'a Path,
}

/// One URL of another member.
pub(super) struct PeerAddress {
    pub(super) id: MemberId,
    pub(super) url: String,
    /// The table of members from which `id` and `url` were taken.
    table: Rc<MemberTable>,
}

/// The response to one request: its first message, and the stream of any further messages.
pub(super) struct PeerReply {
    pub(super) first: PeerAnswer,
    pub(super) rest: PacketStream,
}

/// A result whose error affects only one URL, so that the caller can try the next.
pub(super) type OfOneUrl<T> = Result<T, DialError>;

impl PeerReply {
    /// Builds the error for a reply whose first packet is a refusal, or is otherwise not the expected answer.
    pub(super) fn complaint(&self) -> DialError {
        DialError::Other(match self.first {
            PeerAnswer::Refused(refusal) => format!("it refuses this member: {refusal}"),
            _ => "it cannot answer now".to_owned(),
        })
    }

    fn into_report(self) -> OfOneUrl<ClusterReport> {
        match self.first {
            PeerAnswer::Members(report) => Ok(report),
            _ => Err(self.complaint()),
        }
    }
}

impl Inquiry<'_> {
    /// Lists every peer URL of each member of `table`, except this member's own.
    pub(super) fn others(&self, table: &MemberTable) -> Vec<PeerAddress> {
        let shared = Rc::new(table.clone());
        let others = table.members.iter().filter(|(id, _)| **id != self.own.from);
        let urls = others.flat_map(|(id, row)| row.peer_urls.iter().map(move |url| (*id, url.clone())));
        urls.map(|(id, url)| PeerAddress { id, url, table: Rc::clone(&shared) }).collect()
    }

    /// Asks one member. The outer error is `Departed`: that member's refusal shows that this one must not run. The
    /// inner error is a failed call.
    pub(super) fn ask(
        &self,
        to: &PeerAddress,
        question: &PeerQuestion,
        time_limit: Duration,
    ) -> Result<OfOneUrl<PeerReply>, StartError> {
        // Send 0 as the edition (version) of the table of members, because a higher edition than its own makes the
        // receiver accept a caller that it does not list. `to.table` may come from a peer, so it must not count.
        let greeting = PeerGreeting { edition: 0, ..self.own.addressed(to.id, &to.table, &self.settings.token) };
        let reply = self.call(&to.url, greeting, question, time_limit);
        if let Ok(PeerReply { first: PeerAnswer::Refused(refusal), .. }) = &reply
            && let Some(departure) = self.own.departure_after(*refusal, &to.table)
            && !self.overruled().contains(&to.id)
        {
            return Err(departure.into());
        }
        Ok(reply)
    }

    /// Asks a member of this cluster for its cluster id, leader and table of members. Errors: as `ask`.
    pub(super) fn report_of(&self, member: &PeerAddress) -> Result<OfOneUrl<ClusterReport>, StartError> {
        Ok(self.ask(member, &PeerQuestion::Members, self.settings.election)?.and_then(PeerReply::into_report))
    }

    /// Asks whichever member answers at `url` for its cluster id, leader and table of members. That member may belong
    /// to any cluster.
    pub(super) fn report_at(&self, url: &str) -> OfOneUrl<ClusterReport> {
        self.call(url, PeerGreeting::default(), &PeerQuestion::Members, 3 * self.settings.election)?.into_report()
    }

    /// True if the member at `url`, of any cluster, is still bootstrapping. That means that it has no data, and either
    /// has always been alone, or sees no leader and no membership change yet.
    pub(super) fn is_founding_at(&self, url: &str) -> bool {
        let reply = self.call(url, PeerGreeting::default(), &PeerQuestion::IsFounding, 3 * self.settings.election);
        matches!(reply, Ok(PeerReply { first: PeerAnswer::IsFounding(true), .. }))
    }

    /// True if `table` comes from a member that was started with `--force-new-cluster` by mistake, while a quorum went
    /// on without it. Such a table has the highest version number, but must be ignored.
    pub(super) fn is_overruled(&self, table: &MemberTable) -> bool {
        table.removed.contains(&self.own.from) && self.overruled().iter().any(|id| table.members.contains_key(id))
    }

    fn overruled(&self) -> BTreeSet<MemberId> {
        MarkerFile(Entry::Overruled).read_ids(self.dir).unwrap_or_default()
    }

    fn call(
        &self,
        url: &str,
        greeting: PeerGreeting,
        question: &PeerQuestion,
        time_limit: Duration,
    ) -> OfOneUrl<PeerReply> {
        // For a snapshot, use the long ping timeout of the connections for log entries, because the answer to an HTTP/2
        // ping waits behind the snapshot's data.
        let lane = if matches!(question, PeerQuestion::State) { Lane::Entries } else { Lane::Signals };
        within(time_limit, async {
            let channel = dial::channel(url, &self.settings.trust, self.settings.election, lane)?;
            dial::ask(channel, greeting, question, None).await.map(|(first, rest)| PeerReply { first, rest })
        })
    }
}

pub(super) fn within<T>(time_limit: Duration, work: impl Future<Output = OfOneUrl<T>>) -> OfOneUrl<T> {
    Handle::current().block_on(timeout(time_limit, work)).map_err(|_| DialError::TimedOut)?
}
