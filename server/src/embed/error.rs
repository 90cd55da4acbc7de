//! The error of an embedded server that does not start.

/// Why a server did not start. Each text is one line that names the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A flag is wrong, or a certificate that it names.
    #[error("{0}")]
    Settings(String),
    /// An address is in use, or is not this machine's.
    #[error("{0}")]
    Listen(String),
    /// The data directory is open already, in this process or in another. A later start may succeed.
    #[error("{0}")]
    Locked(String),
    /// The data directory cannot be opened: it is corrupt or a cluster member's, for example.
    #[error("{0}")]
    DataDir(String),
    /// The system has refused a thread, or the server's main thread has panicked.
    #[error("{0}")]
    Thread(String),
}
