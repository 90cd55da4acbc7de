//! Verifies a chain: webpki finds a path and applies its rules, and the rules that it lacks are checked on each candidate path.
//!
//! webpki checks the signatures, the constraints on DNS names and IP addresses, and the dates, CA flag and path length of intermediates.
//! Of a trusted certificate it knows only subject, key and those constraints. So `check_trusted` applies the other limits: without it, a
//! client whose own certificate is in the CA file could sign another for `CN=root`.

use std::cell::Cell;

use der::Encode;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, Error};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};
use x509_cert::Version;

use crate::certificate::ParsedCertificate;
use crate::encoding::{Malformed, SignedObject};
use crate::policies;
use crate::refusal::{UNKNOWN_EXTENSION, of_webpki, refuse};
use crate::signatures::{ALGORITHMS, OverOriginal};
use crate::trusted::{Purpose, TrustedCertificates};

/// The certificates that the other side has sent, its own first.
#[derive(Debug)]
pub(crate) struct PresentedChain<'a> {
    originals: &'a [ParsedCertificate<'a>],
    /// Each as webpki gets it.
    copies: Vec<CertificateDer<'static>>,
    /// The signed part of each copy.
    copy_bodies: Vec<Vec<u8>>,
}

impl<'a> PresentedChain<'a> {
    pub(crate) fn new(originals: &'a [ParsedCertificate<'a>]) -> Result<PresentedChain<'a>, Malformed> {
        let copies: Vec<_> = originals.iter().map(ParsedCertificate::for_webpki).collect::<Result<_, _>>()?;
        let copy_bodies = copies.iter().map(|copy| body(copy)).collect::<Option<_>>().ok_or(Malformed("encoding"))?;
        Ok(PresentedChain { originals, copies, copy_bodies })
    }

    /// Succeeds if a valid path leads from the first certificate to a trusted one.
    pub(crate) fn verify(&self, trusted: &TrustedCertificates, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
        let (own, intermediates) = self.copies.split_first().expect("a chain has its first certificate");
        let own = EndEntityCert::try_from(own).map_err(of_webpki)?;

        let accepted: Vec<_> = ALGORITHMS.iter().map(|&algorithm| OverOriginal { algorithm, chain: self }).collect();
        let accepted: Vec<_> = accepted.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();

        let refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_path(path, trusted, purpose, now).map_err(|error| {
                // The first path is the shortest, and has the plainest reason.
                refusal.set(refusal.take().or(Some(error)));
                // webpki goes on to other paths after this error.
                webpki::Error::NameConstraintViolation
            })
        };

        let path = own.verify_for_usage(&accepted, &trusted.anchors, intermediates, now, AnyUsage, None, Some(&check));
        path.map(drop).map_err(|error| refusal.take().unwrap_or_else(|| of_webpki(error)))
    }

    /// The original of the copy with this body.
    ///
    /// A forged certificate may have the same copy as a real one. Signatures and constraints both come from this function, so the
    /// constraints are always those that the signature covers.
    pub(crate) fn original_of(&self, copy_body: &[u8]) -> Option<&'a ParsedCertificate<'a>> {
        self.originals.get(self.copy_bodies.iter().position(|body| body == copy_body)?)
    }

    /// Checks the parts that the copies and the anchors lack, on a path whose signatures are right.
    fn check_path(
        &self,
        path: &VerifiedPath<'_>,
        trusted: &TrustedCertificates,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        let index = trusted.anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
        let root = index.and_then(|index| trusted.certificates.get(index)).ok_or(CertificateError::UnknownIssuer)?;
        let root = ParsedCertificate::parse(root)?;

        // From the top down.
        let copies = path.intermediate_certificates().rev().map(|copy| copy.der()).chain([path.end_entity().der()]);
        let below: Option<Vec<_>> = copies.map(|copy| self.original_of(&body(&copy)?)).collect();
        let below = below.ok_or(CertificateError::UnknownIssuer)?;
        check_trusted(&root, &below, now)?;

        // Each issuer, with the certificates below it.
        let tails = (0..below.len()).map(|index| below.split_at(index).1);
        for (issuer, below) in [&root].into_iter().chain(below.iter().copied()).zip(tails) {
            check_issuer(issuer, below, purpose)?;
        }
        policies::check(&below).map_err(refuse)
    }
}

/// The rules that webpki applies only to intermediates.
fn check_trusted(root: &ParsedCertificate<'_>, below: &[&ParsedCertificate<'_>], now: UnixTime) -> Result<(), Error> {
    let name = &root.subject;
    // Versions 1 and 2 cannot say whether they are a CA. Go takes each for one, also a client's as `openssl x509 -req` issues it.
    let is_old_root = root.body.version != Version::V3 && root.is_self_issued();
    if !is_old_root && !root.basic_constraints.is_some_and(|stated| stated.is_ca) {
        return Err(refuse(format!(
            "the trusted certificate {name} lacks basicConstraints CA:TRUE, and admits only itself"
        )));
    }

    if now.as_secs() > root.not_after.unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }
    if now.as_secs() < root.not_before.unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }

    let intermediates = u32::try_from(below.len().saturating_sub(1)).unwrap_or(u32::MAX);
    if root.basic_constraints.and_then(|stated| stated.path_length_max).is_some_and(|most| intermediates > most) {
        return Err(refuse(format!("its chain is longer than the pathlen of the trusted CA {name} allows")));
    }

    // Go takes this for a loop.
    let is_twin = |other: &&ParsedCertificate<'_>| {
        other.body.subject == root.body.subject && other.body.key == root.body.key && other.alt_names == root.alt_names
    };
    if below.iter().any(is_twin) {
        return Err(refuse(format!(
            "its chain has the subject and key of the trusted CA {name} in another certificate"
        )));
    }
    Ok(())
}

/// The rules for trusted and intermediate CAs alike.
fn check_issuer(
    issuer: &ParsedCertificate<'_>,
    below: &[&ParsedCertificate<'_>],
    purpose: Purpose,
) -> Result<(), Error> {
    let name = &issuer.subject;
    if issuer.has_unknown_critical_extension() {
        return Err(refuse(UNKNOWN_EXTENSION));
    }
    if issuer.key_usage.is_some_and(|usage| !usage.0.is_empty() && !usage.key_cert_sign()) {
        return Err(refuse(format!("the key usage of the CA {name} lacks keyCertSign")));
    }
    if !purpose.is_allowed_by(issuer) {
        return Err(refuse(format!("the extended key usage of the CA {name} lacks {}", purpose.name())));
    }

    match &issuer.name_constraints {
        Some(constraints) => constraints.check(below).map_err(refuse),
        None => Ok(()),
    }
}

/// The part of a certificate that its signature covers.
fn body(certificate: &[u8]) -> Option<Vec<u8>> {
    SignedObject::parse(certificate).ok()?.body.to_der().ok()
}

/// Leaves extended key usages to `Purpose`, which also knows anyExtendedKeyUsage and sees the trusted certificate.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}
