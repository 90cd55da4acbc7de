//! The certificates of a CA file, and the verdict on a chain.

use std::ops::RangeInclusive;
use std::sync::Arc;

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode, Encode};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error};

use crate::certificate::ParsedCertificate;
use crate::chain::PresentedChain;
use crate::encoding::{Malformed, SignedObject};
use crate::name_constraints::NameConstraints;
use crate::refusal::{UNKNOWN_EXTENSION, refuse};

/// Smaller keys are too weak; AWS-LC verifies no larger ones.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The side of the connection that showed a certificate.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// It has dialled.
    Client,
    /// It was dialled.
    Server,
}

impl Purpose {
    /// The name of its extended key usage.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Purpose::Client => "clientAuth",
            Purpose::Server => "serverAuth",
        }
    }

    /// A certificate that names no purpose suits both.
    pub(crate) fn is_allowed_by(self, certificate: &ParsedCertificate<'_>) -> bool {
        let wanted = match self {
            Purpose::Client => CLIENT_AUTH,
            Purpose::Server => SERVER_AUTH,
        };
        let stated = &certificate.purposes;
        stated.is_empty() || stated.contains(&wanted) || stated.contains(&ANY_PURPOSE)
    }
}

/// Each certificate admits itself. A CA also admits what it has issued within its own limits. Clones share the certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedCertificates {
    pub(crate) certificates: Arc<[CertificateDer<'static>]>,
    /// The same, as webpki gets them.
    pub(crate) anchors: Arc<[TrustAnchor<'static>]>,
    skipped: Vec<(usize, Malformed)>,
}

impl TrustedCertificates {
    /// Skips a malformed certificate, so that one odd CA in a bundle locks nobody out. Errors: one is no certificate at all, or none is left.
    pub fn new(all: Vec<CertificateDer<'static>>) -> Result<TrustedCertificates, Malformed> {
        let mut certificates = Vec::new();
        let mut anchors = Vec::new();
        let mut skipped = Vec::new();
        for (index, certificate) in all.into_iter().enumerate() {
            SignedObject::parse(&certificate)?;
            match anchor(&certificate) {
                Ok(anchor) => {
                    anchors.push(anchor);
                    certificates.push(certificate);
                }
                Err(malformed) => skipped.push((index + 1, malformed)),
            }
        }

        if let (Some((_, malformed)), None) = (skipped.first(), certificates.first()) {
            return Err(*malformed);
        }
        Ok(TrustedCertificates { certificates: certificates.into(), anchors: anchors.into(), skipped })
    }

    /// The certificates that are trusted.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// The malformed certificates, each with its index in the file, counted from 1.
    pub fn skipped(&self) -> &[(usize, Malformed)] {
        &self.skipped
    }

    /// The subjects, as a server names them to its clients.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        self.anchors.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect()
    }

    /// Checks key size, dates, purpose and chain. Returns the certificates that were presented, `own` first.
    ///
    /// An error about dates has a context if it is about `own`, and none if it is about a CA.
    pub fn verify<'a>(
        &self,
        purpose: Purpose,
        own: &'a CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Vec<ParsedCertificate<'a>>, Error> {
        let parsed = ParsedCertificate::parse(own)?;
        check_end_entity(&parsed, purpose, now)?;

        let mut presented = vec![parsed];
        for certificate in intermediates {
            let parsed = ParsedCertificate::parse(certificate);
            presented.push(
                parsed.map_err(|Malformed(part)| refuse(format!("the {part} of a CA in its chain is malformed")))?,
            );
        }

        if presented.iter().any(|shown| shown.key.rsa_bits().is_some_and(|bits| bits > *RSA_BITS.end())) {
            return Err(refuse(format!("a CA in its chain has an RSA key above {} bits", RSA_BITS.end())));
        }

        // Only the same bytes count. Whoever has a CA's key can sign its subject and key again, with other names and without its limits.
        if !self.certificates.iter().any(|trusted| trusted.as_ref() == own.as_ref()) {
            PresentedChain::new(&presented)?.verify(self, purpose, now)?;
        }
        Ok(presented)
    }
}

/// The rules that need no issuer. They hold for a certificate that is itself trusted, too.
fn check_end_entity(own: &ParsedCertificate<'_>, purpose: Purpose, time: UnixTime) -> Result<(), Error> {
    if let Some(bits) = own.key.rsa_bits().filter(|bits| !RSA_BITS.contains(bits)) {
        let (least, most) = RSA_BITS.into_inner();
        return Err(refuse(format!("its RSA key has {bits} bits; {least} to {most} are accepted")));
    }
    if own.has_unknown_critical_extension() {
        return Err(refuse(UNKNOWN_EXTENSION));
    }

    let not_before = UnixTime::since_unix_epoch(own.not_before.unix_duration());
    let not_after = UnixTime::since_unix_epoch(own.not_after.unix_duration());
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }

    match purpose {
        _ if purpose.is_allowed_by(own) => Ok(()),
        Purpose::Client => Err(CertificateError::InvalidPurpose.into()),
        Purpose::Server => Err(refuse("its extended key usage lacks serverAuth")),
    }
}

/// Subject, key, and the name constraints that webpki checks.
fn anchor(certificate: &[u8]) -> Result<TrustAnchor<'static>, Malformed> {
    let parsed = ParsedCertificate::parse(certificate)?;
    let constraints = parsed.name_constraints.as_ref().and_then(NameConstraints::for_webpki);
    let content = constraints.map(|all| der::Result::Ok(AnyRef::from_der(&all.to_der()?)?.value().to_vec()));

    Ok(TrustAnchor {
        subject: parsed.body.subject.value().to_vec().into(),
        subject_public_key_info: parsed.body.key.value().to_vec().into(),
        name_constraints: content.transpose().map_err(|_| Malformed("nameConstraints"))?.map(Into::into),
    })
}
