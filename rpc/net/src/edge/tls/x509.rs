//! Splits certificates and revocation lists into their DER elements, for the parts that webpki does not expose.

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{DateTime, Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};
use rustls::pki_types::{CertificateDer, alg_id};

/// The field `version` of a version 3 certificate.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];

/// One DER value.
#[derive(Clone, Copy, Debug)]
pub(super) struct DerElement<'a> {
    pub(super) tag: Tag,
    /// With tag and length.
    pub(super) whole: &'a [u8],
    pub(super) content: &'a [u8],
}

impl<'a> DerElement<'a> {
    /// The bytes of a bit string without unused bits.
    fn bits(&self) -> Option<&'a [u8]> {
        self.content.strip_prefix(&[0]).filter(|_| self.tag == Tag::BitString)
    }

    /// The first byte of the encoding.
    pub(super) fn tag_byte(&self) -> u8 {
        self.whole.first().copied().unwrap_or_default()
    }

    /// A time in either of its two encodings.
    pub(super) fn time(&self) -> Option<DateTime> {
        let short = UtcTime::from_der(self.whole).map(|time| time.to_date_time());
        short.or_else(|_| GeneralizedTime::from_der(self.whole).map(|time| time.to_date_time())).ok()
    }
}

/// The consecutive values in `bytes`.
pub(super) fn elements(bytes: &[u8]) -> Option<Vec<DerElement<'_>>> {
    let mut reader = SliceReader::new(bytes).ok()?;
    let mut found = Vec::new();
    while !reader.is_finished() {
        let whole = reader.tlv_bytes().ok()?;
        let value = AnyRef::from_der(whole).ok()?;
        found.push(DerElement { tag: value.tag(), whole, content: value.value() });
    }
    Some(found)
}

/// Exactly `N` consecutive values.
pub(super) fn exactly<const N: usize>(bytes: &[u8]) -> Option<[DerElement<'_>; N]> {
    elements(bytes)?.try_into().ok()
}

/// The values in `bytes`, which is one whole sequence.
pub(super) fn sequence_of(bytes: &[u8]) -> Option<Vec<DerElement<'_>>> {
    let [outer] = exactly(bytes)?;
    elements(outer.content).filter(|_| outer.tag == Tag::Sequence)
}

/// The tag `[number]` of a value that contains others.
pub(super) fn explicit(number: u32) -> Tag {
    Tag::ContextSpecific { constructed: true, number: TagNumber(number) }
}

/// Encodes one value.
pub(super) fn encode(tag: Tag, content: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, content).ok()?.to_der().ok()
}

/// Encodes a sequence of encoded values.
pub(super) fn sequence(parts: &[&[u8]]) -> Option<Vec<u8>> {
    encode(Tag::Sequence, &parts.concat())
}

/// A certificate or a revocation list.
#[derive(Debug)]
pub(super) struct SignedObject<'a> {
    /// The part that the signature covers.
    pub(super) body: DerElement<'a>,
    pub(super) algorithm: DerElement<'a>,
    pub(super) signature: DerElement<'a>,
}

impl<'a> SignedObject<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Option<SignedObject<'a>> {
        let [outer] = exactly(bytes)?;
        let [body, algorithm, signature] = exactly(outer.content)?;
        let well_formed = [outer, body, algorithm].iter().all(|part| part.tag == Tag::Sequence);
        well_formed.then_some(SignedObject { body, algorithm, signature })
    }

    pub(super) fn signature(&self) -> Option<&'a [u8]> {
        self.signature.bits()
    }
}

/// Relabels a version 1 certificate as version 3, the only version that webpki parses; returns any other unchanged. Without extensions
/// both versions mean the same. The signature still covers the original body.
pub(super) fn as_version_3<'a>(certificate: &CertificateDer<'a>) -> CertificateDer<'a> {
    let relabelled = || {
        let SignedObject { body, algorithm, signature } = SignedObject::parse(certificate)?;
        let [serial, _algorithm, _issuer, _validity, _subject, _key] = exactly(body.content)?;
        let body = sequence(&[VERSION_3, body.content]).filter(|_| serial.tag == Tag::Integer)?;
        sequence(&[&body, algorithm.whole, signature.whole])
    };
    relabelled().map_or_else(|| certificate.clone(), CertificateDer::from)
}

/// The algorithm and the key in the content of a SubjectPublicKeyInfo.
pub(super) fn public_key(info: &[u8]) -> Option<(&[u8], &[u8])> {
    let [algorithm, key] = exactly(info)?;
    Some((algorithm.content, key.bits()?))
}

/// The size of the key in a whole SubjectPublicKeyInfo, rounded up to bytes; `None` unless it is RSA.
pub(super) fn rsa_bits(info: &[u8]) -> Option<usize> {
    let [info] = exactly(info)?;
    let (_, key) = public_key(info.content).filter(|(algorithm, _)| *algorithm == &*alg_id::RSA_ENCRYPTION)?;
    let [key] = exactly(key)?;
    let [modulus, _exponent] = exactly(key.content)?;
    Some(8 * modulus.content.iter().skip_while(|byte| **byte == 0).count())
}
