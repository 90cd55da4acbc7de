//! `sternpost export etcd`: a snapshot of a data directory whose server is stopped.

pub(super) mod comparison;

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Subcommand;
use cluster::{MemberTable, RaftStore, StoppedLog};
use storage::{Environment, Error, MemberId, SnapshotInfo, SnapshotStream, StoppedMember};

use crate::console::conclude_with_figures;
use crate::error::CommandError;
use crate::{snapshot, snapshot_file, verify};
use comparison::MemberReport;

/// A smaller file fits any quota in use.
const NOTABLE_BYTES: u64 = 8 << 20;

#[derive(Subcommand)]
pub(super) enum ExportCommand {
    /// Write a snapshot that etcd 3.5 to 3.7 and Sternpost restore
    Etcd {
        /// Snapshot to write; replaces a file of this name once it is complete
        file: PathBuf,
        /// Data directory of a stopped single node or member; stays unchanged
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// For a member: also write how far its log goes, for `hand-back --compare`
        #[arg(long, value_name = "REPORT")]
        report: Option<PathBuf>,
    },
}

/// Exports and returns the summary line.
pub(super) fn run(ExportCommand::Etcd { file, data_dir: dir, report }: &ExportCommand) -> Result<String, CommandError> {
    let begun = Instant::now();
    report.as_deref().map_or(Ok(()), MemberReport::remove_earlier)?;
    let Export { mut stream, member, lost_end } = begin(dir).map_err(|error| verify::with_next_step(&error, dir))?;
    if report.is_some() && member.is_none() {
        return Err("a single node has nothing to compare with; leave --report out".into());
    }
    let member_log = member.as_ref().map(|member| member.log);
    let info = snapshot_file::write(file, move |append| {
        while let Some(chunk) = stream.next_piece().map_err(|error| verify::with_next_step(&error, dir))? {
            append(&chunk, stream.remaining_bytes())?;
        }
        Ok(())
    })?;
    if let Some((path, member)) = report.as_ref().zip(member) {
        // The comparison settles what the warnings leave open.
        member.report(file, lost_end.is_none()).write(path)?;
    } else {
        for warning in member_log.iter().flat_map(warnings) {
            eprintln!("sternpost: warning: {warning}");
        }
    }
    name_quota_for(&info);
    let end_of_log =
        member_log.map_or(String::new(), |log| format!(" raft_term={} raft_index={}", log.term, log.index));
    let summary =
        format!("exported {}{end_of_log} seconds={:.1}", snapshot::line(&info), begun.elapsed().as_secs_f64());

    // As after a salvage with losses, the file stays: it may be the best copy that is left.
    let Some(loss) = lost_end else { return Ok(summary) };
    conclude_with_figures(summary);
    Err(format!("{loss}; the file is written, but may lack the last writes: prefer another member's export").into())
}

/// etcd stores values uncompressed, so the quota that served here may be too small for it.
pub(super) fn name_quota_for(info: &SnapshotInfo) {
    if info.size_bytes >= NOTABLE_BYTES {
        let bytes = info.size_bytes;
        eprintln!(
            "sternpost: this data takes {bytes} bytes in etcd; its --quota-backend-bytes must be well above that"
        );
    }
}

/// A snapshot that has begun.
struct Export {
    stream: SnapshotStream,
    /// A single node has none.
    member: Option<ExportedMember>,
    /// Set if the record of the WAL's end is lost, so that nothing proves the log whole.
    lost_end: Option<Error>,
}

/// A member, and how far its log goes.
struct ExportedMember {
    cluster: u64,
    id: MemberId,
    table: MemberTable,
    log: StoppedLog,
}

impl ExportedMember {
    fn report(&self, file: &Path, is_whole: bool) -> MemberReport {
        let hex = |id: MemberId| format!("{:x}", id.0);
        MemberReport {
            cluster: format!("{:x}", self.cluster),
            member: hex(self.id),
            name: self.table.published(self.id).map_or_else(|| hex(self.id), |published| published.name.clone()),
            file: file.display().to_string(),
            raft_term: self.log.term,
            raft_index: self.log.index.0,
            revision: self.log.revision.0,
            voters: self.table.voters().map(hex).collect(),
            is_whole,
        }
    }
}

fn begin(dir: &Path) -> Result<Export, Error> {
    let environment = Environment::system();
    let Some(mut member) = StoppedMember::lock(dir, &environment)? else {
        return Ok(Export { stream: SnapshotStream::of_directory(dir, &environment)?, member: None, lost_end: None });
    };

    let lost_end = member.overlook_lost_end();
    let (cluster, id) = member.ids();
    let table = RaftStore::open(member.records()?)?.newest_table();
    let log = StoppedLog::apply_to(&mut member)?;
    Ok(Export { stream: member.snapshot(), member: Some(ExportedMember { cluster, id, table, log }), lost_end })
}

/// How the export of one member may differ from what the clients of its cluster were told.
fn warnings(log: &StoppedLog) -> Vec<String> {
    if log.is_only_voter {
        return Vec::new();
    }
    let mut warnings = vec![
        "this is the copy of one member, and lacks any write that the others acknowledged without it; \
         export a quorum of the members with --report, and `sternpost hand-back --compare` names the file to keep"
            .to_owned(),
    ];
    if log.revision > log.committed {
        warnings.push(format!(
            "this member did not know whether the writes after revision {} were committed; \
             the file includes them, up to revision {}, because they may have been acknowledged",
            log.committed, log.revision
        ));
    }
    warnings
}
