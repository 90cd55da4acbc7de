//! Verifies a chain: webpki finds a path and applies its rules, and the constraints that it lacks are checked on each candidate path.

use std::cell::Cell;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, VerifiedPath};

use super::certificate::{NAME_CONSTRAINTS, ParsedCertificate, for_webpki};
use super::name_constraints::{NameConstraints, NameError};
use super::policies::{self, PolicyError};
use super::signatures::{OverOriginal, algorithms};
use super::x509::SignedObject;

/// Why a chain is refused.
#[derive(Debug)]
pub(super) enum ChainError {
    Webpki(webpki::Error),
    Name(NameError),
    Policy(PolicyError),
    /// The key usage of an intermediate CA forbids it to sign certificates.
    KeyUsage,
}

/// The certificates that the other side has sent, its own first.
#[derive(Debug)]
pub(super) struct PresentedChain<'a> {
    originals: Vec<&'a CertificateDer<'a>>,
    /// Each as webpki gets it.
    copies: Vec<CertificateDer<'a>>,
}

impl<'a> PresentedChain<'a> {
    pub(super) fn new(own: &'a CertificateDer<'a>, intermediates: &'a [CertificateDer<'a>]) -> PresentedChain<'a> {
        let originals: Vec<_> = [own].into_iter().chain(intermediates).collect();
        let copies = originals.iter().map(|original| for_webpki(original)).collect();
        PresentedChain { originals, copies }
    }

    /// Succeeds if a valid path leads from the first certificate to one of the `authorities`.
    pub(super) fn verify(
        &self,
        authorities: &[TrustAnchor<'_>],
        purpose: impl ExtendedKeyUsageValidator,
        now: UnixTime,
    ) -> Result<(), ChainError> {
        let (own, intermediates) = self.copies.split_first().expect("a chain has its first certificate");
        let own = EndEntityCert::try_from(own).map_err(ChainError::Webpki)?;
        let anchors: Vec<_> = authorities.iter().map(anchor_for_webpki).collect();

        let accepted: Vec<_> = algorithms().map(|algorithm| OverOriginal { algorithm, chain: self }).collect();
        let accepted: Vec<_> = accepted.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();

        let refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let place = anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
            let authority = place.and_then(|place| authorities.get(place)).ok_or(webpki::Error::UnknownIssuer)?;

            self.check_path(path, authority).map_err(|error| {
                refusal.set(Some(error));
                // webpki goes on to other paths after this error.
                webpki::Error::NameConstraintViolation
            })
        };

        let path = own.verify_for_usage(&accepted, &anchors, intermediates, now, purpose, None, Some(&check));
        path.map(drop).map_err(|error| refusal.take().unwrap_or(ChainError::Webpki(error)))
    }

    /// The original of the copy with this body.
    ///
    /// A forged certificate may have the same copy as a real one. Signatures and constraints both come from this function, so the
    /// constraints are always those that the signature covers.
    pub(super) fn original_of(&self, copy_body: &[u8]) -> Option<&'a [u8]> {
        let place = self.copies.iter().position(|copy| body(copy) == Some(copy_body))?;
        self.originals.get(place).map(|original| &original[..])
    }

    /// Checks the parts that the copies lack, on a path whose signatures are right.
    fn check_path(&self, path: &VerifiedPath<'_>, authority: &TrustAnchor<'_>) -> Result<(), ChainError> {
        let copies = path.intermediate_certificates().rev().map(|copy| copy.der()).chain([path.end_entity().der()]);
        // From the top down. A certificate that only webpki can parse is its own copy, and passes unless a constraint applies to it.
        let path: Vec<_> = copies.map(|copy| ParsedCertificate::parse(self.original_of(body(&copy)?)?)).collect();

        if path.iter().rev().skip(1).flatten().any(|issuer| !issuer.may_sign_certificates()) {
            return Err(ChainError::KeyUsage);
        }

        let of_authority = authority.name_constraints.as_deref().and_then(NameConstraints::parse);
        let of_path = path
            .iter()
            .map(|issuer| NameConstraints::of_extension(issuer.as_ref()?.extension(NAME_CONSTRAINTS)?.value));
        for (place, constraints) in [of_authority].into_iter().chain(of_path).enumerate() {
            if let Some((constraints, below)) = constraints.zip(path.get(place..)) {
                constraints.check(below).map_err(ChainError::Name)?;
            }
        }

        policies::check(&path).map_err(ChainError::Policy)
    }
}

/// The part of a certificate that its signature covers.
fn body(certificate: &[u8]) -> Option<&[u8]> {
    SignedObject::parse(certificate).map(|signed| signed.body.whole)
}

/// The authority with only the constraints that webpki checks. Unreadable constraints stay, for webpki to judge.
fn anchor_for_webpki<'a>(authority: &'a TrustAnchor<'_>) -> TrustAnchor<'a> {
    let original = authority.name_constraints.as_deref();
    let name_constraints = match original.and_then(NameConstraints::parse).and_then(|parsed| parsed.for_webpki()) {
        Some(kept) => Some(kept.into()),
        None => original.map(Into::into),
    };

    TrustAnchor {
        subject: authority.subject.as_ref().into(),
        subject_public_key_info: authority.subject_public_key_info.as_ref().into(),
        name_constraints,
    }
}
