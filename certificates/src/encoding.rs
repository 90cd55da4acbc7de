//! The outer structure of certificates and revocation lists.
//!
//! x509-cert's `Certificate` normalizes what it reads. Signatures and names are compared byte by byte, so these types keep the bytes, and
//! x509-cert decodes each field.

use std::time::Duration;

use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, IntRef, UtcTime};
use der::{DateTime, Decode, Sequence, Tag, Tagged};
use x509_cert::Version;
use x509_cert::ext::Extension;

/// A part of a certificate that cannot be read, or has a value that RFC 5280 forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its {0} is malformed")]
pub struct Malformed(pub(crate) &'static str);

/// A certificate or a revocation list.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct SignedObject<'a> {
    /// The part that the signature covers.
    pub(crate) body: AnyRef<'a>,
    pub(crate) algorithm: AnyRef<'a>,
    pub(crate) signature: BitStringRef<'a>,
}

impl<'a> SignedObject<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<SignedObject<'a>, Malformed> {
        match SignedObject::from_der(bytes) {
            Ok(signed) if signed.body.tag() == Tag::Sequence && signed.algorithm.tag() == Tag::Sequence => Ok(signed),
            _ => Err(Malformed("encoding")),
        }
    }
}

/// A TBSCertificate (RFC 5280, 4.1).
#[derive(Clone, Debug, Sequence)]
pub(crate) struct CertificateBody<'a> {
    #[asn1(context_specific = "0", default = "Default::default")]
    pub(crate) version: Version,
    pub(crate) serial: IntRef<'a>,
    pub(crate) algorithm: AnyRef<'a>,
    pub(crate) issuer: AnyRef<'a>,
    pub(crate) validity: EncodedValidity<'a>,
    pub(crate) subject: AnyRef<'a>,
    pub(crate) key: AnyRef<'a>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    pub(crate) issuer_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    pub(crate) subject_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "3", tag_mode = "EXPLICIT", optional = "true")]
    pub(crate) extensions: Option<Vec<Extension>>,
}

#[derive(Clone, Debug, Sequence)]
pub(crate) struct EncodedValidity<'a> {
    pub(crate) not_before: AnyRef<'a>,
    pub(crate) not_after: AnyRef<'a>,
}

/// Reads a time in either encoding. `der` knows no year before 1970, and a CA that a Go program has made may begin in the year 1. Such a
/// time counts as the start of 1970.
pub(crate) fn time(encoded: AnyRef<'_>) -> Result<DateTime, Malformed> {
    let decode = |text: &[u8]| match encoded.tag() {
        Tag::UtcTime => Ok(AnyRef::new(Tag::UtcTime, text)?.decode_as::<UtcTime>()?.to_date_time()),
        tag => AnyRef::new(tag, text)?.decode_as::<GeneralizedTime>().map(|time| time.to_date_time()),
    };

    let (early_years, stand_in) =
        if encoded.tag() == Tag::UtcTime { ("50".."70", "70") } else { ("0000".."1970", "1970") };
    let parts = str::from_utf8(encoded.value()).ok().and_then(|text| text.split_at_checked(stand_in.len()));
    let time = match parts {
        Some((year, rest)) if early_years.contains(&year) && year.bytes().all(|byte| byte.is_ascii_digit()) => {
            decode([stand_in, rest].concat().as_bytes()).and(DateTime::from_unix_duration(Duration::ZERO))
        }
        _ => decode(encoded.value()),
    };
    time.map_err(|_| Malformed("validity"))
}
