//! The error of an embedded server that does not start.

use std::fmt;

/// Why a server did not start. Each text is one line that names the cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// A flag is wrong, or a certificate that it names.
    Settings(String),
    /// An address is in use, or is not this machine's.
    Listen(String),
    /// The data directory is open already, in this process or in another. A later start may succeed.
    Locked(String),
    /// The data directory cannot be opened: it is corrupt or a cluster member's, for example.
    DataDir(String),
    /// The system has refused a thread, or the server's main thread has panicked.
    Thread(String),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Settings(why) | Self::Listen(why) | Self::Locked(why) | Self::DataDir(why) | Self::Thread(why)) =
            self;
        f.write_str(why)
    }
}

impl std::error::Error for StartError {}
