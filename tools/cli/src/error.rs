//! The failures of all commands, each with its line and exit code.

use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

use objects::escaped_line;
use tonic::Status;
use tools_undo::ClientError;

/// The exit code of a command line that is not understood.
const USAGE: u8 = 2;
/// The exit code of a compare-and-swap that has lost.
const CONFLICT: u8 = 3;
/// The exit code that a shell shows for a process that SIGPIPE killed.
const CLOSED_PIPE: u8 = 141;

/// Why a command did not finish.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// A line with the cause and the remedy. No code decides by this text.
    #[error("{0}")]
    Failed(String),
    /// The same for a wrong name or password, which no retry mends.
    #[error("{0}")]
    LoginRefused(String),
    /// The same for a learner of etcd, which runs but takes no login.
    #[error("{0}")]
    LoginAtLearner(String),
    /// The flags do not fit together.
    #[error("{0}; see --help")]
    Usage(String),
    /// A call failed. `Client::explain` adds the endpoint and the remedy.
    #[error("{0}")]
    Call(ClientError),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("{0}; the write may or may not have been applied")]
    OutcomeUnknown(String),
    #[error("conflict: {key} is at revision {current}; nothing was written")]
    Conflict { key: String, current: i64 },
    #[error("conflict: {key} does not exist, which is revision 0; nothing was written")]
    ConflictWithMissing { key: String },
    #[error("no value: give it after the key or on standard input; '' is the empty value")]
    NoValue,
    #[error("the value on standard input has more than {0} bytes")]
    ValueTooLong(u64),
    #[error("cannot read standard input: {0}")]
    Input(io::Error),
    #[error("{0}")]
    Spool(io::Error),
    #[error(
        "the kept history of {keys} begins only at revision {begins}, so the dump could lack keys; read a backup with \
         --backup or --snapshot, or choose a later moment or another prefix"
    )]
    HistoryGap { keys: String, begins: i64 },
    #[error(
        "the value of {0} at that moment is not kept, so the dump would lack it; read the moment with --backup or \
         --snapshot, or choose a later moment or another prefix"
    )]
    ValueNotKept(String),
    #[error(
        "--except {0} means none of the keys; give a type as kubectl names it, TYPE/NAME, a whole key, or a prefix \
         with its final slash"
    )]
    UnknownException(String),
    #[error("the snapshot ends earlier, at {0}; name no moment to read that state")]
    AfterSnapshot(String),
    #[error("a snapshot of etcd has no times; give a revision, or name no moment")]
    UndatedSnapshot,
    #[error(
        "that time lies over 12 hours back, as it is {now} here; add your zone, or begin with `today` or `yesterday`"
    )]
    DoubtfulDay { now: String },
    #[error("cannot print: {0}")]
    Output(io::Error),
    #[error(
        "a second argument is the end of a range, not a second key: delete keys one by one, or add --range to delete \
         all keys from the first up to the second"
    )]
    RangeUnconfirmed,
    #[error("{0}; `del --batch-size N` deletes N keys at a time, without --prev-kv")]
    DeletionTooLarge(Box<CommandError>),
    #[error("{0}; deletions take space until they are compacted: run `sternpost compact`")]
    DeletionLacksSpace(Box<CommandError>),
    #[error("{cause}; earlier pieces deleted {deleted} keys: run the command again for the rest")]
    PartlyDeleted { cause: Box<CommandError>, deleted: i64 },
    #[error(
        "revision {0} has been compacted; if Sternpost has kept its history, `sternpost show KEY --at {0}` reads it"
    )]
    Compacted(i64),
    #[error("revision {0} was compacted during the list, so the output is incomplete: run the command again")]
    ListCompacted(i64),
    #[error(
        "the watch needs revision {needed}, but the store is compacted up to {compacted}; on Sternpost, \
         `sternpost history` lists the kept changes"
    )]
    WatchCompacted { needed: i64, compacted: i64 },
    #[error("the command {program} failed ({why}); --rev {revision} resumes the watch at this change")]
    ProgramFailed { program: String, revision: i64, why: String },
    #[error("the server canceled the watch: {0}")]
    WatchCanceled(String),
    #[error("the store went back from revision {seen} to {now}: it was restored or replaced")]
    WentBack { seen: i64, now: i64 },
    #[error("the answers came from cluster {first:x}, and now from {now:x}: the store was restored or replaced")]
    OtherCluster { first: u64, now: u64 },
    #[error("the server sent an event that cannot be decoded: {0}")]
    BadEvent(#[from] prost::DecodeError),
}

impl CommandError {
    /// Prints the failure, unless the reader of the output has left, and gives the exit code.
    pub(crate) fn report(self) -> ExitCode {
        let code = match &self {
            CommandError::Output(error) if error.kind() == ErrorKind::BrokenPipe => return ExitCode::from(CLOSED_PIPE),
            CommandError::Conflict { .. } | CommandError::ConflictWithMissing { .. } => ExitCode::from(CONFLICT),
            CommandError::Usage(_) | CommandError::RangeUnconfirmed => ExitCode::from(USAGE),
            _ => ExitCode::FAILURE,
        };

        note(escaped_line(self.to_string()));
        code
    }
}

impl From<String> for CommandError {
    fn from(line: String) -> CommandError {
        CommandError::Failed(line)
    }
}

impl From<&str> for CommandError {
    fn from(line: &str) -> CommandError {
        CommandError::Failed(line.to_owned())
    }
}

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> CommandError {
        CommandError::Call(error)
    }
}

impl From<Status> for CommandError {
    fn from(refusal: Status) -> CommandError {
        CommandError::Call(refusal.into())
    }
}

/// Writes a line to stderr. A closed stderr must not stop the command.
pub(crate) fn note(line: impl std::fmt::Display) {
    drop(writeln!(io::stderr(), "sternpost: {line}"));
}
