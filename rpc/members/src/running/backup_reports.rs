//! Exchanges backup reports between members. A report has the backup's *timeline* (the unbroken sequence of revisions
//! that the store appends to), a hash of the member's backup settings, and the leader's upload progress.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use storage::{MemberId, Revision};
use tokio::time::timeout;

use super::membership::Membership;
use super::node::Node;
use crate::protocol::{BackupAnswer, BackupQuestion, PeerAnswer, PeerQuestion};
use rpc_state::backup::{BackupReport, SharedBackupState};

/// A member that has not answered after this time is left out of one exchange.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A summary of the other members' reports in one exchange. A single node gets no reports.
#[derive(Debug, Default)]
pub struct PeerBackups {
    /// True if another member has served clients or knows which backup it continues, so the store has run before.
    pub is_store_known: bool,
    /// True if another member leads, and writes the backup.
    pub has_writer: bool,
    /// True if this member and those that have answered form a quorum.
    pub has_quorum: bool,
}

impl Node {
    /// Exchanges backup reports with the other members, and summarizes the answers.
    pub async fn exchange_backup_reports(&self) -> PeerBackups {
        let Node::Member(member) = self else { return PeerBackups { has_quorum: true, ..PeerBackups::default() } };
        let exchange = async |id: MemberId| Some((id, member.exchange_backup_report(id).await?));
        let answers: BTreeMap<MemberId, BackupAnswer> =
            join_all(member.others().into_iter().map(exchange)).await.into_iter().flatten().collect();

        let mut reports = answers.values().filter_map(BackupAnswer::report).peekable();
        PeerBackups {
            is_store_known: reports.peek().is_some(),
            has_writer: reports.any(|report| report.written.is_some()),
            has_quorum: member.view().table.majority(|id| id == member.id() || answers.contains_key(&id)),
        }
    }

    /// Makes the leader upload all changes, as a full snapshot if `full`, and waits for the upload. Returns the
    /// backup's revision, or a one-line error.
    pub async fn back_up_now(&self, backup: &SharedBackupState, full: bool) -> Result<Revision, String> {
        let Node::Member(member) = self else { return backup.back_up_now(full).await };
        let leader = member.standing().leader.ok_or("the cluster has no leader")?;
        match member.ask(leader, PeerQuestion::Backup(BackupQuestion::Now { full })).await {
            PeerAnswer::Backup(BackupAnswer::Uploaded(outcome)) => outcome,
            _ => Err(format!("the leader {} does not answer", member.peers.label(leader))),
        }
    }
}

impl Membership {
    pub(super) async fn answer_about_backup(&self, question: BackupQuestion) -> BackupAnswer {
        let backup = &self.server.backup;
        let deposed = self.until(|view| view.standing.leader != Some(self.id()));
        match question {
            BackupQuestion::Report(from, report) => {
                self.hear_backup_report(from, report);
                if backup.read(|state| !state.has_served && state.timeline.is_none()) {
                    return BackupAnswer::Starting;
                }
                BackupAnswer::Report(backup.report())
            }
            BackupQuestion::Now { .. } if backup.status().is_none() => BackupAnswer::Uploaded(Err(format!(
                "the leader {} has no backup: start every member with --backup-to",
                self.peers.label(self.id())
            ))),
            BackupQuestion::Now { full } => BackupAnswer::Uploaded(tokio::select! {
                outcome = backup.back_up_now(full) => outcome,
                () = deposed => Err("the leader has changed: run the command again".to_owned()),
            }),
        }
    }

    /// Returns whether the member `id` runs with `--backup-to`; `None` if it does not answer or is still starting.
    pub(super) async fn has_backup(&self, id: MemberId) -> Option<bool> {
        if id == self.id() {
            return Some(self.server.backup.status().is_some());
        }
        Some(self.exchange_backup_report(id).await?.report()?.fingerprint.is_some())
    }

    /// Sends this member's report, and records the other's. Returns `None` if that member does not answer.
    async fn exchange_backup_report(&self, id: MemberId) -> Option<BackupAnswer> {
        let question = PeerQuestion::Backup(BackupQuestion::Report(self.id(), self.server.backup.report()));
        let Ok(PeerAnswer::Backup(answer)) = timeout(REPORT_TIMEOUT, self.peers.ask(id, &question)).await else {
            return None;
        };
        if let Some(report) = answer.report() {
            self.hear_backup_report(id, report.clone());
        }
        Some(answer)
    }

    fn hear_backup_report(&self, from: MemberId, report: BackupReport) {
        self.server.backup.receive_report(from, &self.peers.label(from), report);
    }
}

impl BackupAnswer {
    fn report(&self) -> Option<&BackupReport> {
        if let BackupAnswer::Report(report) = self { Some(report) } else { None }
    }
}
