//! Asks every member for its condition, for the web UI. It needs no leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use rpc_net::edge::CertificateExpiry;
use rpc_state::state::ServerState;
use storage::{Keyspace, MemberId};
use tokio::time::timeout;

use super::health::{VOLUME_SHORT, disk_trouble};
use super::membership::Membership;
use super::node::Node;
use crate::protocol::{MemberCertificate, MemberCondition, MemberProfile, PeerAnswer, PeerQuestion};
use rpc_state::metrics::build;

/// Whether a member has answered the request for its condition, and with what.
#[derive(Clone, Debug)]
pub enum Presence {
    Told(MemberCondition),
    /// The member does not answer. `since` is the time since its first failed probe.
    Silent {
        why: String,
        since: Duration,
    },
    /// The member was added to the cluster, and has never started.
    Unstarted,
}

/// One member's identity and condition, as the web UI lists them.
#[derive(Clone, Debug)]
pub struct Attendee {
    pub id: MemberId,
    /// Its name, or its id in hex if it has published none.
    pub name: String,
    /// Its client URLs, or its peer URLs if it has never started.
    pub urls: Vec<String>,
    pub is_learner: bool,
    pub is_leader: bool,
    /// True for this server, which has collected the list.
    pub is_here: bool,
    pub presence: Presence,
    /// Whether the member has `--backup-to`; `None` for a single node, and if the member has not reported it.
    pub has_backup: Option<bool>,
    /// The member's certificates, its data size limit, and the flags in which all members must agree. `None` for a
    /// single node, or if the member has not reported them.
    pub profile: Option<MemberProfile>,
}

impl MemberCondition {
    fn of(keyspace: &Keyspace) -> MemberCondition {
        let status = keyspace.status();
        MemberCondition {
            version: build::VERSION.to_owned(),
            commit: build::commit().to_owned(),
            revision: status.revision.0,
            used_bytes: status.used_bytes,
            has_leader: true,
            trouble: disk_trouble(keyspace),
        }
    }
}

impl MemberProfile {
    pub(super) fn of(keyspace: &Keyspace, state: &ServerState) -> MemberProfile {
        MemberProfile {
            certificates: MemberCertificate::earliest_of(&state.metrics.certificates.all()),
            tls_problems: state.metrics.certificates.problems(),
            limit_bytes: keyspace.maintenance().data_limit().bytes,
            shared_flags: state.shared_flags.get().cloned().unwrap_or_default(),
        }
    }
}

impl MemberCertificate {
    /// Returns, for each TLS file in `sorted`, the certificate that expires first. `sorted` must be sorted by expiry.
    pub fn earliest_of(sorted: &[CertificateExpiry]) -> Vec<MemberCertificate> {
        let mut earliest = BTreeMap::new();
        for expiry in sorted {
            earliest.entry(&expiry.file).or_insert_with(|| MemberCertificate {
                file: expiry.file.display().to_string(),
                subject: expiry.certificate.subject.clone(),
                not_after: expiry.certificate.not_after.to_string(),
                not_after_seconds: expiry.not_after_seconds(),
            });
        }
        earliest.into_values().collect()
    }
}

impl Node {
    /// Returns the condition of every member, sorted by name. A member that hangs delays the result by a timeout. Once
    /// the background health probes of that member fail, it is usually listed as silent without being asked.
    pub async fn roll_call(&self) -> Vec<Attendee> {
        let here = self.keyspace().status().member;
        let leader = self.standing().leader;
        let attendees = self.table().members.into_iter().map(|(id, row)| async move {
            let presence = match self {
                Node::Single(_) => Presence::Told(MemberCondition::of(self.keyspace())),
                Node::Member(member) => match member.presence_of(id).await {
                    Presence::Silent { .. } if row.published.is_none() => Presence::Unstarted,
                    presence => presence,
                },
            };
            let (has_backup, profile) = match (self, &presence) {
                (Node::Member(member), Presence::Told(_)) => tokio::join!(member.has_backup(id), member.profile_of(id)),
                _ => (None, None),
            };
            let (name, urls) = match row.published {
                Some(own) => (own.name, own.client_urls),
                None => (format!("{:x}", id.0), row.peer_urls),
            };
            let is_leader = leader == Some(id);
            Attendee {
                id,
                name,
                urls,
                is_learner: row.is_learner,
                is_leader,
                is_here: id == here,
                presence,
                has_backup,
                profile,
            }
        });
        let mut attendees = join_all(attendees).await;
        attendees.sort_by(|one, other| one.name.cmp(&other.name));
        attendees
    }
}

impl Membership {
    pub(super) fn condition(&self) -> MemberCondition {
        let shortage = self.keyspace.maintenance().is_volume_short().then(|| VOLUME_SHORT.to_owned());
        MemberCondition {
            has_leader: self.shown_standing().leader.is_some(),
            trouble: self.stall_reason().or(shortage),
            ..MemberCondition::of(&self.keyspace)
        }
    }

    async fn profile_of(&self, id: MemberId) -> Option<MemberProfile> {
        match timeout(self.peers.silence_timeout(), self.ask(id, PeerQuestion::Profile)).await {
            Ok(PeerAnswer::Profile(profile)) => Some(profile),
            _ => None,
        }
    }

    async fn presence_of(&self, id: MemberId) -> Presence {
        if id == self.id() {
            return Presence::Told(self.condition());
        }
        if let Some((why, since)) = self.peers.silence_of(id)
            && !self.peers.collects_questions(id)
        {
            return Presence::Silent { why, since };
        }
        match timeout(self.peers.silence_timeout(), self.peers.ask(id, &PeerQuestion::Condition)).await {
            Ok(PeerAnswer::Condition(condition)) => Presence::Told(condition),
            _ => Presence::Silent { why: "it does not answer".to_owned(), since: Duration::ZERO },
        }
    }
}
