//! Private keys on elliptic curves in the forms that tools write: the public point is optional, and Java omits it.

#![allow(clippy::unwrap_used, reason = "tests")]

use certificates::tls_provider;
use der::Tag;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512, PublicKeyData};
use rustls::pki_types::{PrivateKeyDer, alg_id};

use super::der_elements::{encode, exactly, explicit, sequence, sequence_of};

const PKCS8_VERSION: &[u8] = &[2, 1, 0];
const SEC1_VERSION: &[u8] = &[2, 1, 1];

/// The key without its point: in SEC1, and in PKCS#8 with and without the inner name of the curve.
fn without_point(algorithm: &[u8], scalar: &[u8]) -> [PrivateKeyDer<'static>; 3] {
    let [_, curve] = exactly(algorithm).unwrap();
    let scalar = encode(Tag::OctetString, scalar).unwrap();
    let bare = sequence(&[SEC1_VERSION, &scalar]).unwrap();
    let named = sequence(&[SEC1_VERSION, &scalar, &encode(explicit(0), curve.whole).unwrap()]).unwrap();

    let pkcs8 = |inner: &[u8]| {
        let key = sequence(&[PKCS8_VERSION, &sequence(&[algorithm])?, &encode(Tag::OctetString, inner)?])?;
        Some(PrivateKeyDer::Pkcs8(key.into()))
    };
    [pkcs8(&bare).unwrap(), pkcs8(&named).unwrap(), PrivateKeyDer::Sec1(named.into())]
}

fn public_key(key: PrivateKeyDer<'static>) -> Option<Vec<u8>> {
    Some(tls_provider().key_provider.load_private_key(key).ok()?.public_key()?.to_vec())
}

#[test]
fn a_key_without_its_point_gets_the_right_one() {
    for algorithm in [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &PKCS_ECDSA_P521_SHA512] {
        let pair = KeyPair::generate_for(algorithm).unwrap();
        let [_, curve, inner] = sequence_of(pair.serialized_der()).unwrap().try_into().unwrap();
        let scalar = sequence_of(inner.content).unwrap().get(1).unwrap().content;

        // Some programs add a leading zero.
        for scalar in [scalar, &[&[0], scalar].concat()] {
            for key in without_point(curve.content, scalar) {
                assert_eq!(public_key(key), Some(pair.subject_public_key_info()));
            }
        }
    }
}

#[test]
fn a_scalar_must_be_in_range() {
    for (scalar, is_valid) in [(&[7; 31][..], true), (&[0; 32], false), (&[0xff; 32], false), (&[7; 33], false)] {
        for key in without_point(&alg_id::ECDSA_P256, scalar) {
            assert_eq!(public_key(key).is_some(), is_valid, "{scalar:?}");
        }
    }
}
