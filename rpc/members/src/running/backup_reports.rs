//! Lets members tell each other about the backup: its timeline, their settings, and how far the leader has come.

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

impl Node {
    /// Exchanges reports with all members that answer.
    pub async fn exchange_backup_reports(&self) {
        let Node::Member(member) = self else { return };
        let question = &PeerQuestion::Backup(BackupQuestion::Report(member.id(), member.server.backup.report()));
        let exchange = async |id: MemberId| {
            if let Ok(PeerAnswer::Backup(BackupAnswer::Report(report))) =
                timeout(REPORT_TIMEOUT, member.peers.ask(id, question)).await
            {
                member.hear_backup_report(id, report);
            }
        };
        join_all(member.others().into_iter().map(exchange)).await;
    }

    /// Has the leader upload all changes, and waits for it. Returns the bucket's revision, or one line.
    pub async fn back_up_now(&self, backup: &SharedBackupState, full: bool) -> Result<Revision, String> {
        let Node::Member(member) = self else { return backup.upload_now(full).await };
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
                BackupAnswer::Report(backup.report())
            }
            BackupQuestion::Now { full } => BackupAnswer::Uploaded(tokio::select! {
                outcome = backup.upload_now(full) => outcome,
                () = deposed => Err("the leader has changed: run the command again".to_owned()),
            }),
        }
    }

    fn hear_backup_report(&self, from: MemberId, report: BackupReport) {
        self.server.backup.receive_report(from, &self.peers.label(from), report);
    }
}
