//! The errors that end a start.

use std::fmt;

use cluster::Departure;
use cluster::guards::defect::Defect;
use rpc_wire::advice::AFTER_CORRUPTION;
use storage::dir::StartBan;

/// Why a start fails, for a single node and a member alike. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags, the directory or another member forbid the start.
    Refused(String),
    /// No cluster accepts this server. Also used if a member would bootstrap despite signs of a former store, or if
    /// `--adopt-etcd-data` finds no data. After this error, the start removes the files that it has created.
    CannotJoin(String),
    /// An earlier start has left a marker file that forbids this one.
    Banned(StartBan),
    /// The directory cannot be read or written.
    Storage(#[from] storage::Error),
    /// A member's files are corrupt or do not match. The advice is shown if there is no automatic remedy.
    Defective { defect: Defect, error: storage::Error, advice: &'static str },
    /// The member has left Raft during its start, for example because it was removed or its log has diverged.
    Departed(#[from] Departure),
}

impl StartError {
    pub fn refused(why: impl Into<String>) -> StartError {
        StartError::Refused(why.into())
    }

    /// Converts an error from the database file of a member that has peers. If `error` shows that the file is corrupt
    /// or is not this member's, the result is `Defective`, with advice for the operator.
    pub(super) fn of_database_file(error: storage::Error) -> StartError {
        let Some(defect) = Defect::of_keyspace(&error) else { return error.into() };

        let advice = match defect {
            Defect::CorruptFile => {
                "put the file back, use another survivor, or start without --force-new-cluster to fetch a snapshot"
            }
            _ => "base.redb is not this member's: move it away, and the next start copies another member's",
        };
        StartError::Defective { defect, error, advice }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Refused(why) | StartError::CannotJoin(why) => f.write_str(why),
            StartError::Banned(ban) => write!(f, "the file {} forbids a start: {}", ban.path.display(), ban.reason),
            StartError::Storage(error @ (storage::Error::Corrupt { .. } | storage::Error::WalMismatch { .. })) => {
                write!(f, "{error}; {AFTER_CORRUPTION}")
            }
            StartError::Storage(error) => error.fmt(f),
            StartError::Defective { error, advice, .. } => write!(f, "{error}; {advice}"),
            StartError::Departed(departure @ Departure::Forgetful) => {
                write!(f, "{departure}. If you have just restored it, keep it: another member was not restored")
            }
            StartError::Departed(departure) => departure.fmt(f),
        }
    }
}
