//! Adds the public point to an EC private key that lacks it: the point is optional, Java omits it, and ring requires it.

use der::Tag;
use rustls::pki_types::{PrivateKeyDer, alg_id};

use super::der_elements::{DerElement, encode, exactly, explicit, sequence, sequence_of};

const PKCS8_VERSION: &[u8] = &[2, 1, 0];
const SEC1_VERSION: &[u8] = &[2, 1, 1];

#[derive(Clone, Copy, PartialEq, Eq)]
enum NamedCurve {
    P256,
    P384,
}

impl NamedCurve {
    const ALL: [NamedCurve; 2] = [NamedCurve::P256, NamedCurve::P384];

    /// The content of a key's AlgorithmIdentifier: the identifiers of EC keys and of the curve.
    fn algorithm(self) -> &'static [u8] {
        match self {
            NamedCurve::P256 => &alg_id::ECDSA_P256,
            NamedCurve::P384 => &alg_id::ECDSA_P384,
        }
    }

    fn is_named_by(self, id: &[u8]) -> bool {
        exactly(self.algorithm()).is_some_and(|[_, curve]| curve.whole == id)
    }

    /// The scalar in the curve's length. Some programs drop or add leading zeros.
    fn padded(self, scalar: &[u8]) -> Option<Vec<u8>> {
        let length: usize = match self {
            NamedCurve::P256 => 32,
            NamedCurve::P384 => 48,
        };
        let digits: Vec<u8> = scalar.iter().copied().skip_while(|byte| *byte == 0).collect();
        Some([vec![0; length.checked_sub(digits.len())?], digits].concat())
    }

    /// The uncompressed point; `None` if the scalar is out of range.
    fn public_point(self, scalar: &[u8]) -> Option<Vec<u8>> {
        Some(match self {
            NamedCurve::P256 => p256::ecdsa::SigningKey::from_slice(scalar)
                .ok()?
                .verifying_key()
                .to_sec1_point(false)
                .as_bytes()
                .to_vec(),
            NamedCurve::P384 => p384::ecdsa::SigningKey::from_slice(scalar)
                .ok()?
                .verifying_key()
                .to_sec1_point(false)
                .as_bytes()
                .to_vec(),
        })
    }
}

/// Completes a key on P-256 or P-384, in PKCS#8 or SEC1, that has no public point. Returns any other key unchanged.
pub fn with_public_point(key: PrivateKeyDer<'static>) -> PrivateKeyDer<'static> {
    let completed = match &key {
        PrivateKeyDer::Pkcs8(key) => complete_pkcs8(key.secret_pkcs8_der()),
        PrivateKeyDer::Sec1(key) => complete_sec1(key.secret_sec1_der(), None),
        _ => None,
    };
    completed.map_or(key, |pkcs8| PrivateKeyDer::Pkcs8(pkcs8.into()))
}

fn complete_pkcs8(key: &[u8]) -> Option<Vec<u8>> {
    // Attributes may follow.
    let [version, algorithm, inner] = *sequence_of(key)?.first_chunk()?;
    if version.whole != PKCS8_VERSION || algorithm.tag != Tag::Sequence || inner.tag != Tag::OctetString {
        return None;
    }

    let curve = NamedCurve::ALL.into_iter().find(|curve| curve.algorithm() == algorithm.content)?;
    complete_sec1(inner.content, Some(curve))
}

/// Returns the whole key in PKCS#8. `outer_curve` is the curve that a surrounding PKCS#8 names.
fn complete_sec1(key: &[u8], outer_curve: Option<NamedCurve>) -> Option<Vec<u8>> {
    let named = |id: DerElement<'_>| NamedCurve::ALL.into_iter().find(|curve| curve.is_named_by(id.content));
    let (version, scalar, curve) = match *sequence_of(key)?.as_slice() {
        [version, scalar] => (version, scalar, outer_curve?),
        [version, scalar, id] if id.tag == explicit(0) => (version, scalar, named(id)?),
        _ => return None,
    };
    if version.whole != SEC1_VERSION
        || scalar.tag != Tag::OctetString
        || outer_curve.is_some_and(|outer| outer != curve)
    {
        return None;
    }

    let scalar = curve.padded(scalar.content)?;
    let point = encode(Tag::BitString, &[&[0], curve.public_point(&scalar)?.as_slice()].concat())?;

    let inner = sequence(&[SEC1_VERSION, &encode(Tag::OctetString, &scalar)?, &encode(explicit(1), &point)?])?;
    sequence(&[PKCS8_VERSION, &sequence(&[curve.algorithm()])?, &encode(Tag::OctetString, &inner)?])
}

#[cfg(test)]
mod tests {
    use kit::{Rng, seed, size};
    use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PublicKeyData};
    use rustls::crypto::ring::sign::any_supported_type;

    use super::*;

    /// The key without its point: in SEC1, and in PKCS#8 with and without the inner name of the curve.
    fn without_point(curve: NamedCurve, scalar: &[u8]) -> [PrivateKeyDer<'static>; 3] {
        let [_, id] = exactly(curve.algorithm()).expect("two identifiers");
        let scalar = encode(Tag::OctetString, scalar).expect("DER");
        let bare = sequence(&[SEC1_VERSION, &scalar]).expect("DER");
        let named = sequence(&[SEC1_VERSION, &scalar, &encode(explicit(0), id.whole).expect("DER")]).expect("DER");

        let pkcs8 = |inner: &[u8]| {
            let key = sequence(&[PKCS8_VERSION, &sequence(&[curve.algorithm()])?, &encode(Tag::OctetString, inner)?])?;
            Some(PrivateKeyDer::Pkcs8(key.into()))
        };
        [pkcs8(&bare).expect("DER"), pkcs8(&named).expect("DER"), PrivateKeyDer::Sec1(named.into())]
    }

    /// ring checks that the point belongs to the scalar.
    fn public_key(key: PrivateKeyDer<'static>) -> Option<Vec<u8>> {
        Some(any_supported_type(&with_public_point(key)).ok()?.public_key()?.to_vec())
    }

    #[test]
    fn a_key_without_its_point_gets_the_right_one() {
        for (curve, algorithm) in NamedCurve::ALL.into_iter().zip([&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384]) {
            let pair = KeyPair::generate_for(algorithm).expect("a key");
            let whole = PrivateKeyDer::Pkcs8(pair.serialize_der().into());
            assert_eq!(with_public_point(whole.clone_key()), whole);

            let outer = sequence_of(whole.secret_der()).expect("PKCS#8");
            let inner = sequence_of(outer.get(2).expect("the key").content).expect("SEC1");
            let scalar = inner.get(1).expect("the scalar").content;
            for key in [scalar, &[&[0], scalar].concat()].into_iter().flat_map(|scalar| without_point(curve, scalar)) {
                assert_eq!(public_key(key), Some(pair.subject_public_key_info()));
            }
        }
    }

    #[test]
    fn a_scalar_must_be_in_range() {
        for (scalar, is_valid) in [(&[7; 31][..], true), (&[0; 32], false), (&[0xff; 32], false), (&[7; 33], false)] {
            for key in without_point(NamedCurve::P256, scalar) {
                assert_eq!(public_key(key).is_some(), is_valid, "{scalar:?}");
            }
        }
    }

    #[test]
    fn a_mutated_key_stays_as_it_is_or_becomes_a_valid_one() {
        let mut rng = Rng::new(seed());
        for _ in 0..size(50, 500, 5000) {
            let curve = *rng.pick(&NamedCurve::ALL);
            for key in without_point(curve, &rng.bytes(32)) {
                let bytes = rng.mutated(key.secret_der());
                for key in [PrivateKeyDer::Pkcs8(bytes.clone().into()), PrivateKeyDer::Sec1(bytes.into())] {
                    let completed = with_public_point(key.clone_key());
                    assert!(completed == key || any_supported_type(&completed).is_ok());
                }
            }
        }
    }
}
