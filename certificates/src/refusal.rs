//! Refusals as rustls errors. The error decides the alert that the other side gets, and the reason in the log.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};

use crate::encoding::Malformed;

pub(crate) const UNKNOWN_EXTENSION: &str = "it or a CA in its chain has a critical extension that is not supported";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotAllowed(String);

/// A refusal with a reason in words, in which "it" is the other side's certificate.
pub fn refuse(why: impl ToString) -> Error {
    CertificateError::Other(OtherError(Arc::new(NotAllowed(why.to_string())))).into()
}

impl From<Malformed> for Error {
    fn from(malformed: Malformed) -> Error {
        refuse(malformed)
    }
}

/// The dates and the purpose of the first certificate are checked before webpki runs, so those errors are about a CA.
pub(crate) fn of_webpki(error: webpki::Error) -> Error {
    use webpki::Error as WebpkiError;
    match error {
        WebpkiError::CertExpired { .. } | WebpkiError::InvalidCertValidity => CertificateError::Expired.into(),
        WebpkiError::CertNotValidYet { .. } => CertificateError::NotValidYet.into(),
        WebpkiError::UnknownIssuer => CertificateError::UnknownIssuer.into(),
        WebpkiError::InvalidSignatureForPublicKey => CertificateError::BadSignature.into(),
        WebpkiError::CaUsedAsEndEntity => {
            refuse("it is the certificate of a CA, and not itself among the trusted ones")
        }
        WebpkiError::UnsupportedSignatureAlgorithmContext(_)
        | WebpkiError::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => refuse(
            "it is signed with an unsupported algorithm, such as SHA-1 or a key on P-224, or RSA-PSS with a salt of another length than its hash",
        ),
        WebpkiError::EndEntityUsedAsCa => refuse("its issuer is not marked as a CA (basicConstraints CA:TRUE)"),
        WebpkiError::PathLenConstraintViolated | WebpkiError::MaximumPathDepthExceeded => {
            refuse("its chain is longer than a CA allows")
        }
        WebpkiError::NameConstraintViolation => refuse("it has a name that its CA may not issue"),
        WebpkiError::UnsupportedCriticalExtension => refuse(UNKNOWN_EXTENSION),
        WebpkiError::MalformedDnsIdentifier => refuse("a DNS name in it is malformed"),
        _ => refuse("it is malformed, or breaks a rule of its CA; `openssl verify -x509_strict` may say which"),
    }
}
