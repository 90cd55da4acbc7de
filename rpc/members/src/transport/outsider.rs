//! Requests to members from a caller that is not a member, such as `sternpost resize` or a server with `--rejoin`.

use std::time::Duration;

use cluster::guards::identity::Claim;
use storage::MemberId;
use tokio::time::timeout;

use super::dial;
use super::dial_error::DialError;
use crate::protocol::{
    ChangedCluster, ClusterReport, EntryChange, Lane, Login, PeerAnswer, PeerGreeting, PeerQuestion, RejoinAnswer,
    RejoinQuestion, Vacancy,
};
use crate::settings::{MemberSettings, PeerTrust};

/// The time limits of a query and of a membership change, in election timeouts. A change takes longer: the leader may
/// first call the server that is to replace a member, and check that enough voters answer to keep a quorum.
const QUESTION_ELECTIONS: u32 = 3;
const CHANGE_ELECTIONS: u32 = 10;

/// A client of the peer protocol for a caller that is not a member. It connects anew for each request, so that it uses
/// a host name's current address. Errors are one line.
#[derive(Clone, Copy)]
pub(crate) struct Outsider<'a> {
    pub(crate) trust: &'a PeerTrust,
    pub(crate) election: Duration,
    /// The cluster token. Members of a cluster with another token refuse the caller.
    pub(crate) token: Option<&'a str>,
    /// The login for a membership change. It is sent only to the leader.
    pub(crate) login: Option<&'a Login>,
}

/// Why the leader has not made a change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeFailure {
    #[error("{0}")]
    NotNow(String),
    /// Asking again does not help.
    #[error("{0}")]
    Forbidden(String),
}

/// Who answers at a peer URL.
#[derive(Clone, Debug)]
pub(crate) enum Occupant {
    Member(ClusterReport),
    Vacant(Vacancy),
}

impl ClusterReport {
    /// Merges the reports of `occupants` into one per cluster id, with the newest table of members, and a leader if any
    /// member knows one.
    pub(crate) fn merge<'a>(occupants: impl IntoIterator<Item = &'a Occupant>) -> Vec<ClusterReport> {
        let mut clusters = Vec::<ClusterReport>::new();
        for occupant in occupants {
            let Occupant::Member(report) = occupant else { continue };
            match clusters.iter_mut().find(|known| known.id == report.id) {
                Some(known) if report.table.edition > known.table.edition => {
                    *known = ClusterReport { leader: report.leader.or(known.leader), ..report.clone() };
                }
                Some(known) => known.leader = known.leader.or(report.leader),
                None => clusters.push(report.clone()),
            }
        }
        clusters
    }

    /// The member with exactly these peer URLs. Host names are not resolved, because a pod's IP may pass to another.
    pub(crate) fn member_at(&self, peer_urls: &[String]) -> Option<MemberId> {
        self.table.members.iter().find(|(_, row)| row.peer_urls == peer_urls).map(|(id, _)| *id)
    }

    pub(crate) fn urls_of(&self, id: MemberId) -> &[String] {
        self.table.members.get(&id).map_or(&[], |row| &row.peer_urls)
    }
}

impl<'a> Outsider<'a> {
    pub(crate) fn new(settings: &'a MemberSettings) -> Outsider<'a> {
        Outsider { trust: &settings.trust, election: settings.election, token: Some(&settings.token), login: None }
    }

    /// Asks the server at `urls` whether it is a member, and of which cluster, or still waits to join one.
    pub(crate) async fn ask_who_is_at(self, urls: &[String]) -> Result<Occupant, String> {
        self.ask_who_is_at_as(PeerGreeting::default(), urls).await
    }

    /// Like `ask_who_is_at`, but calls in the name of the member whose ids are in `greeting`.
    pub(crate) async fn ask_who_is_at_as(self, greeting: PeerGreeting, urls: &[String]) -> Result<Occupant, String> {
        match self.ask(urls, greeting, &PeerQuestion::Members, QUESTION_ELECTIONS).await? {
            PeerAnswer::Members(report) => Ok(Occupant::Member(report)),
            PeerAnswer::Rejoin(RejoinAnswer::Vacant(vacancy)) => Ok(Occupant::Vacant(vacancy)),
            PeerAnswer::Refused(refusal) => Err(refusal.to_string()),
            _ => Err("it cannot answer now".to_owned()),
        }
    }

    /// Asks the leader of `cluster` for the membership change `change`, and returns the new table of members.
    pub(crate) async fn change(
        self,
        cluster: &ClusterReport,
        change: EntryChange,
    ) -> Result<ChangedCluster, ChangeFailure> {
        let leader = cluster.leader.ok_or_else(|| ChangeFailure::NotNow("the cluster has no leader".to_owned()))?;
        let urls = cluster.urls_of(leader);
        let of_leader = |why: String| format!("the leader at {}: {why}", urls.join(","));
        let question = PeerQuestion::Rejoin(RejoinQuestion { cluster: cluster.id, change });
        let why = match self.ask(urls, PeerGreeting::default(), &question, CHANGE_ELECTIONS).await {
            Ok(PeerAnswer::Rejoin(RejoinAnswer::Changed(changed))) => return Ok(changed),
            Ok(PeerAnswer::Rejoin(RejoinAnswer::Refused(why))) => why,
            Ok(PeerAnswer::Rejoin(RejoinAnswer::Forbidden(why))) => {
                return Err(ChangeFailure::Forbidden(of_leader(why)));
            }
            Ok(PeerAnswer::Refused(refusal)) => refusal.to_string(),
            Ok(_) => "it is no member of a cluster now".to_owned(),
            Err(why) => why.to_string(),
        };
        Err(ChangeFailure::NotNow(of_leader(why)))
    }

    /// Sends `question` to each of `urls` in turn, and returns the first answer, or else the last error. `elections` is
    /// the time limit for each URL, in election timeouts of at least a second.
    async fn ask(
        self,
        urls: &[String],
        greeting: PeerGreeting,
        question: &PeerQuestion,
        elections: u32,
    ) -> Result<PeerAnswer, DialError> {
        let time_limit = elections * self.election.max(Duration::from_secs(1));
        let claim = Claim { token: self.token.map(str::to_owned), expected: None };
        let greeting = PeerGreeting { claim: Some(claim), ..greeting };
        let login = self.login.filter(|_| matches!(question, PeerQuestion::Rejoin(_)));

        let mut outcome = Err(DialError::Other("it has no URL".to_owned()));
        for url in urls {
            let call = async {
                let channel = dial::channel(url, self.trust, self.election, Lane::Signals)?;
                Ok(dial::ask(channel, greeting.clone(), question, login).await?.0)
            };
            outcome = timeout(time_limit, call).await.unwrap_or(Err(DialError::TimedOut));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}
