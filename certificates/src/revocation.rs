//! Lists of revoked certificates, with their signature and dates checked.

use std::collections::BTreeSet;

use der::asn1::AnyRef;
use der::{DateTime, Sequence};
use rustls::pki_types::UnixTime;
use x509_cert::Version;
use x509_cert::certificate::Raw;
use x509_cert::crl::RevokedCert;
use x509_cert::ext::Extension;
use x509_cert::time::Time;

use crate::certificate::ParsedCertificate;
use crate::encoding::SignedObject;
use crate::signatures::is_list_signed_by;
use crate::trusted::TrustedCertificates;

/// A TBSCertList (RFC 5280, 5.1). x509-cert's type demands the version, which lists of version 1 omit.
#[derive(Sequence)]
struct ListBody<'a> {
    version: Option<Version>,
    algorithm: AnyRef<'a>,
    issuer: AnyRef<'a>,
    this_update: Time,
    next_update: Option<Time>,
    revoked: Option<Vec<RevokedCert<Raw>>>,
    /// Ignored, as in etcd: every listed number is revoked.
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    extensions: Option<Vec<Extension>>,
}

/// Why a list is not used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RevocationError {
    /// It cannot be parsed.
    #[error("not a list of revoked certificates in DER or PEM")]
    Malformed,
    /// No trusted key made its signature.
    #[error("no trusted CA signed this list")]
    UnknownSigner,
    /// It would lift revocations. The dates are its own, and that of its signer's list in use.
    #[error("the list of {0} is older than the list in use, of {1}")]
    Older(DateTime, DateTime),
}

/// A list of version 1 or 2 that a trusted CA signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationList {
    /// The public key of that CA.
    signer: Vec<u8>,
    issued: DateTime,
    next_update: Option<DateTime>,
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Reads a list in DER, which must not be older than its signer's list `in_use`.
    ///
    /// The signer's limits do not count: a list admits nobody, and refusing it would lift its revocations.
    pub fn read(
        bytes: &[u8],
        trusted: &TrustedCertificates,
        in_use: &[RevocationList],
    ) -> Result<RevocationList, RevocationError> {
        let signed = SignedObject::parse(bytes).map_err(|_| RevocationError::Malformed)?;
        let body: ListBody<'_> = signed.body.decode_as().map_err(|_| RevocationError::Malformed)?;

        let mut cas = trusted.certificates.iter().filter_map(|one| ParsedCertificate::parse(one).ok());
        let signer = cas.find(|one| is_list_signed_by(&signed, &one.key)).ok_or(RevocationError::UnknownSigner)?;
        let list = RevocationList {
            signer: signer.body.key.value().to_vec(),
            issued: body.this_update.to_date_time(),
            next_update: body.next_update.map(|time| time.to_date_time()),
            serials: body.revoked.iter().flatten().map(|entry| entry.serial_number.as_bytes().to_vec()).collect(),
        };

        match in_use.iter().filter(|old| old.signer == list.signer).map(|old| old.issued).min() {
            Some(old) if list.issued < old => Err(RevocationError::Older(list.issued, old)),
            _ => Ok(list),
        }
    }

    /// True if the serial number is listed, whoever issued it.
    pub fn contains(&self, serial: &[u8]) -> bool {
        self.serials.contains(serial)
    }

    /// The date of the announced next list, if it has passed.
    pub fn overdue(&self, now: UnixTime) -> Option<DateTime> {
        self.next_update.filter(|next| next.unix_duration().as_secs() < now.as_secs())
    }
}
