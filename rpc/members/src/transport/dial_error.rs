//! Why a call to another member has failed.

/// Why a call has failed. Each message is one line, in which "it" is the other member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    #[error("it refuses this member's certificate ({0}); check --peer-cert-file, and see its log")]
    CertificateRefused(String),
    #[error(
        "it closed the connection without an answer; unless it is stopping, it refuses this member's certificate \
         (--peer-cert-file) or expects https; see its log"
    )]
    ClosedUnanswered,
    /// The response lacks the content type of this protocol, so another program, such as etcd, serves the URL.
    #[error("it is no peer URL of a Sternpost; etcd and Sternpost cannot share a cluster")]
    UnknownProtocol,
    #[error("no answer in time")]
    TimedOut,
    #[error("{0}")]
    Other(String),
}

impl DialError {
    /// Classifies a transport error by its text. TLS 1.3 refuses a caller's certificate only after the handshake, so
    /// that error passes through the HTTP/2 library, which keeps at most its text. Only this file matches such texts.
    pub(super) fn of_transport(error: &dyn std::error::Error) -> DialError {
        let cause = crate::protocol::first_cause(error);
        let is_closed = |text: &&str| cause.to_lowercase().contains(text);
        if cause.contains("fatal alert") {
            DialError::CertificateRefused(cause)
        } else if ["connection closed", "broken pipe", "invalid size"].iter().any(is_closed) {
            DialError::ClosedUnanswered
        } else {
            cause.into()
        }
    }

    /// True if the member's host answers that nothing listens at the port.
    pub(super) fn is_connection_refused(&self) -> bool {
        matches!(self, DialError::Other(cause) if cause.contains("Connection refused"))
    }

    /// True if the other member's serving certificate is revoked or not allowed.
    pub(super) fn is_certificate_barred(&self) -> bool {
        let is_barred =
            |cause: &str| ["it is revoked", "is not among those allowed"].iter().any(|text| cause.contains(text));
        matches!(self, DialError::Other(cause) if is_barred(cause))
    }

    /// True if this error is worth logging after `earlier`. A refused certificate appears at random as
    /// `CertificateRefused` or as `ClosedUnanswered`, so the latter adds nothing after the former.
    pub(super) fn adds_to(&self, earlier: &DialError) -> bool {
        self != earlier && !matches!((self, earlier), (DialError::ClosedUnanswered, DialError::CertificateRefused(_)))
    }
}

impl From<String> for DialError {
    fn from(line: String) -> DialError {
        // Every restart of a peer ends its open connections without TLS's `close_notify`. So report a plain close, and
        // do not suggest a certificate problem.
        if line.contains("close_notify") {
            return DialError::Other("it closed the connection".to_owned());
        }
        DialError::Other(line)
    }
}

impl From<DialError> for String {
    fn from(error: DialError) -> String {
        error.to_string()
    }
}

impl From<h2::Error> for DialError {
    fn from(error: h2::Error) -> DialError {
        DialError::of_transport(&error)
    }
}
