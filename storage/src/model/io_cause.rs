//! The system's error within an [`Error`](crate::Error), which must be cloned and compared.

use std::sync::Arc;
use std::{fmt, io};

/// A shared `io::Error`. Two are equal if their kinds and their messages are.
#[derive(Clone, Debug)]
pub struct IoCause(Arc<io::Error>);

impl IoCause {
    pub(crate) fn copy_of(error: &io::Error) -> IoCause {
        let copy = match error.raw_os_error() {
            Some(code) => io::Error::from_raw_os_error(code),
            None => io::Error::new(error.kind(), error.to_string()),
        };
        IoCause(Arc::new(copy))
    }

    /// Tells a missing permission from a failing disk, for example.
    pub fn kind(&self) -> io::ErrorKind {
        self.0.kind()
    }
}

impl AsRef<io::Error> for IoCause {
    fn as_ref(&self) -> &io::Error {
        &self.0
    }
}

impl fmt::Display for IoCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PartialEq for IoCause {
    fn eq(&self, other: &IoCause) -> bool {
        self.kind() == other.kind() && self.to_string() == other.to_string()
    }
}

impl Eq for IoCause {}
