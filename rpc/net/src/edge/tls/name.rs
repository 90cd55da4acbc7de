//! The common name of a certificate's subject.

use std::sync::Arc;

use certificates::ParsedCertificate;
use rustls::pki_types::CertificateDer;

/// The common name of a client's verified certificate; an extension of every request of its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientName(pub Arc<str>);

/// The last common name of a certificate's subject, if it is there and is text.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    ParsedCertificate::parse(certificate).ok()?.common_name()
}
