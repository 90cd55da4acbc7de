//! Reads the identifier of a signature algorithm by its meaning. Tools differ in the parameters that they write.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Sequence, Tag};
use rustls::pki_types::{AlgorithmIdentifier, alg_id};

const fn id(text: &str) -> ObjectIdentifier {
    ObjectIdentifier::new_unwrap(text)
}

const RSA_PSS: ObjectIdentifier = id("1.2.840.113549.1.1.10");
const MGF1: ObjectIdentifier = id("1.2.840.113549.1.1.8");
pub(crate) const RSA_SHA1: ObjectIdentifier = id("1.2.840.113549.1.1.5");
pub(crate) const ECDSA_SHA1: ObjectIdentifier = id("1.2.840.10045.4.1");

/// The algorithms whose parameters mean nothing.
const PLAIN: [(ObjectIdentifier, AlgorithmIdentifier); 6] = [
    (id("1.2.840.10045.4.3.2"), alg_id::ECDSA_SHA256),
    (id("1.2.840.10045.4.3.3"), alg_id::ECDSA_SHA384),
    (id("1.2.840.10045.4.3.4"), alg_id::ECDSA_SHA512),
    (id("1.2.840.113549.1.1.11"), alg_id::RSA_PKCS1_SHA256),
    (id("1.2.840.113549.1.1.12"), alg_id::RSA_PKCS1_SHA384),
    (id("1.2.840.113549.1.1.13"), alg_id::RSA_PKCS1_SHA512),
];

/// RSA-PSS by its hash and the length of its salt.
const PSS: [((ObjectIdentifier, u8), AlgorithmIdentifier); 3] = [
    ((id("2.16.840.1.101.3.4.2.1"), 32), alg_id::RSA_PSS_SHA256),
    ((id("2.16.840.1.101.3.4.2.2"), 48), alg_id::RSA_PSS_SHA384),
    ((id("2.16.840.1.101.3.4.2.3"), 64), alg_id::RSA_PSS_SHA512),
];

/// An identifier as a certificate has it.
#[derive(Sequence)]
pub(crate) struct StatedAlgorithm<'a> {
    pub(crate) id: ObjectIdentifier,
    parameters: Option<AnyRef<'a>>,
}

/// RFC 4055, 3.1. The defaults of the first three fields belong to SHA-1, so they are required here.
#[derive(Sequence)]
struct PssParameters<'a> {
    #[asn1(context_specific = "0")]
    hash: StatedAlgorithm<'a>,
    #[asn1(context_specific = "1")]
    mask: StatedAlgorithm<'a>,
    #[asn1(context_specific = "2")]
    salt_bytes: u8,
    #[asn1(context_specific = "3", optional = "true")]
    trailer: Option<u8>,
}

/// The bytes by which webpki knows the same algorithm. An unknown one stays as it is.
pub(crate) fn usual_spelling(stated: AnyRef<'_>) -> AnyRef<'_> {
    let known = stated.decode_as::<StatedAlgorithm<'_>>().ok().and_then(|stated| stated.meaning());
    known.and_then(|known| AnyRef::new(Tag::Sequence, known).ok()).unwrap_or(stated)
}

impl StatedAlgorithm<'_> {
    fn meaning(&self) -> Option<&'static AlgorithmIdentifier> {
        if self.id != RSA_PSS {
            return PLAIN.iter().find(|(id, _)| *id == self.id).map(|(_, known)| known);
        }

        let PssParameters { hash, mask, salt_bytes, trailer } = self.parameters?.decode_as().ok()?;
        let hash = hash.as_hash()?;
        let mask_hash = mask.parameters?.decode_as::<StatedAlgorithm<'_>>().ok()?.as_hash()?;
        if mask.id != MGF1 || mask_hash != hash || trailer.is_some_and(|trailer| trailer != 1) {
            return None;
        }

        PSS.iter().find(|(choice, _)| *choice == (hash, salt_bytes)).map(|(_, known)| known)
    }

    /// A hash has no parameters, or NULL.
    fn as_hash(&self) -> Option<ObjectIdentifier> {
        self.parameters.is_none_or(AnyRef::is_null).then_some(self.id)
    }
}
