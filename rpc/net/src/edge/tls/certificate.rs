//! A certificate's names and extensions, and the copy of it that webpki gets.
//!
//! webpki refuses version 1, critical policy extensions, and constraints on names other than DNS names and IP addresses. The copy lacks
//! those parts. `chain.rs` checks them, and every signature, on the original.

use std::collections::BTreeSet;

use der::Tag;
use rustls::pki_types::CertificateDer;

use super::name_constraints::NameConstraints;
use super::policies::POLICY_EXTENSIONS;
use super::x509::{DerElement, SignedObject, as_version_3, elements, encode, explicit, sequence, sequence_of};

/// The object identifiers 2.5.29.17 and 2.5.29.30.
pub(super) const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
pub(super) const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];

/// 2.5.29.15, and its bit keyCertSign.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const KEY_CERT_SIGN: u8 = 0x04;

const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const TRUE: &[u8] = &[1, 1, 0xff];
/// DER omits this default, but some CAs write it.
const FALSE: &[u8] = &[1, 1, 0];

/// The parts of a certificate that constraints apply to.
#[derive(Debug)]
pub(super) struct ParsedCertificate<'a> {
    signed: SignedObject<'a>,
    /// The fields before the extensions.
    fields: Vec<DerElement<'a>>,
    issuer: &'a [u8],
    /// The content of the subject's name.
    pub(super) subject: &'a [u8],
    extensions: Vec<Extension<'a>>,
}

#[derive(Debug)]
pub(super) struct Extension<'a> {
    whole: &'a [u8],
    id: DerElement<'a>,
    pub(super) is_critical: bool,
    pub(super) value: &'a [u8],
}

impl<'a> Extension<'a> {
    fn parse(extension: &DerElement<'a>) -> Option<Extension<'a>> {
        let (id, is_critical, value) = match *sequence_of(extension.whole)?.as_slice() {
            [id, value] => (id, false, value),
            [id, flag, value] if [TRUE, FALSE].contains(&flag.whole) => (id, flag.whole == TRUE, value),
            _ => return None,
        };

        let is_well_formed = id.tag == Tag::ObjectIdentifier && value.tag == Tag::OctetString;
        is_well_formed.then_some(Extension { whole: extension.whole, id, is_critical, value: value.content })
    }

    /// The encoded extension as webpki gets it; empty if it is left out.
    fn for_webpki(&self) -> Option<Vec<u8>> {
        if self.is_critical && POLICY_EXTENSIONS.contains(&self.id.content) {
            return Some(Vec::new());
        }
        if self.id.content != NAME_CONSTRAINTS {
            return Some(self.whole.to_vec());
        }

        let constraints = NameConstraints::of_extension(self.value)?;
        if constraints.is_for_webpki() {
            return Some(self.whole.to_vec());
        }
        let kept = constraints.for_webpki()?;
        if kept.is_empty() {
            return Some(Vec::new());
        }
        sequence(&[self.id.whole, TRUE, &encode(Tag::OctetString, &sequence(&[&kept])?)?])
    }
}

impl<'a> ParsedCertificate<'a> {
    /// `None` if the certificate is malformed, or has an extension twice.
    pub(super) fn parse(certificate: &'a [u8]) -> Option<ParsedCertificate<'a>> {
        let signed = SignedObject::parse(certificate)?;
        let mut fields = elements(signed.body.content)?;

        let extensions = match fields.pop_if(|last| last.tag_byte() == EXTENSIONS_TAG) {
            Some(tagged) => sequence_of(tagged.content)?.iter().map(Extension::parse).collect::<Option<_>>()?,
            None => Vec::new(),
        };
        let ids: BTreeSet<_> = extensions.iter().map(|extension| extension.id.content).collect();
        if ids.len() < extensions.len() {
            return None;
        }

        let has_version = fields.first()?.tag_byte() == VERSION_TAG;
        let [_serial, _algorithm, issuer, _validity, subject, _key] = *fields.get(usize::from(has_version)..)? else {
            return None;
        };
        Some(ParsedCertificate { signed, fields, issuer: issuer.content, subject: subject.content, extensions })
    }

    pub(super) fn extension(&self, id: &[u8]) -> Option<&Extension<'a>> {
        self.extensions.iter().find(|extension| extension.id.content == id)
    }

    /// False if a key usage is stated, and lacks keyCertSign. webpki does not look.
    pub(super) fn may_sign_certificates(&self) -> bool {
        match self.extension(KEY_USAGE).map(|usage| usage.value) {
            Some([_tag, _length, _unused_bits, usages, ..]) => usages & KEY_CERT_SIGN != 0,
            _ => true,
        }
    }

    /// True for a CA's certificate for its own new key.
    pub(super) fn is_self_issued(&self) -> bool {
        self.issuer == self.subject
    }

    /// `None` if webpki is to get the original.
    fn simplified(&self) -> Option<Vec<u8>> {
        let kept = self.extensions.iter().map(Extension::for_webpki).collect::<Option<Vec<_>>>()?;
        if kept.iter().eq(self.extensions.iter().map(|extension| extension.whole)) {
            return None;
        }

        let extensions = encode(explicit(3), &sequence(&[&kept.concat()])?)?;
        let fields: Vec<_> = self.fields.iter().map(|field| field.whole).chain([extensions.as_slice()]).collect();
        sequence(&[&sequence(&fields)?, self.signed.algorithm.whole, self.signed.signature.whole])
    }
}

/// A copy that webpki can parse, with the same key, names and dates. Only `PresentedChain` may decide whether to trust it.
pub(super) fn for_webpki<'a>(certificate: &CertificateDer<'a>) -> CertificateDer<'a> {
    let simplified = ParsedCertificate::parse(certificate).and_then(|parsed| parsed.simplified());
    simplified.map_or_else(|| as_version_3(certificate), CertificateDer::from)
}
