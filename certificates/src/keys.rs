//! The public key of a certificate.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P384_SHA256_ASN1, ECDSA_P521_SHA256_ASN1, ParsedPublicKey};
use der::asn1::{AnyRef, BitStringRef, UintRef};
use der::{Decode, Sequence};
use rustls::pki_types::alg_id;

/// The start of the algorithm of an RSA key, an elliptic-curve key and an Ed25519 key: its identifier, without parameters.
const RSA: &[u8] = &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
const ELLIPTIC_CURVE: &[u8] = &[6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const ED25519: &[u8] = &[6, 3, 0x2b, 0x65, 0x70];
/// Go reads keys on P-224, and AWS-LC does not.
const P_224: &[u8] = &[6, 5, 0x2b, 0x81, 4, 0, 33];
const P_224_POINT_BYTES: usize = 57;
const UNCOMPRESSED: u8 = 4;

/// A SubjectPublicKeyInfo.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct PublicKey<'a> {
    pub(crate) algorithm: AnyRef<'a>,
    pub(crate) bits: BitStringRef<'a>,
}

impl<'a> PublicKey<'a> {
    /// False for a key of a known kind that Go cannot use. Go refuses a handshake with such a certificate, even if no path needs it.
    pub(crate) fn is_well_formed(&self) -> bool {
        let algorithm = self.algorithm.value();
        let Some(key) = self.bits.as_bytes() else { return false };

        if algorithm.starts_with(RSA) {
            return self.rsa_numbers().is_some();
        }
        if algorithm.starts_with(ED25519) {
            return algorithm == ED25519 && key.len() == 32;
        }
        let Some(curve) = algorithm.strip_prefix(ELLIPTIC_CURVE) else { return true };

        let is_point = if curve == P_224 { key.len() == P_224_POINT_BYTES } else { self.on_curve().is_some() };
        is_point && key.first() == Some(&UNCOMPRESSED)
    }

    /// The key for ECDSA with SHA-256; `None` unless it is a point of P-256, P-384 or P-521.
    pub(crate) fn on_curve(&self) -> Option<ParsedPublicKey> {
        let curves = [
            (alg_id::ECDSA_P256, &ECDSA_P256_SHA256_ASN1),
            (alg_id::ECDSA_P384, &ECDSA_P384_SHA256_ASN1),
            (alg_id::ECDSA_P521, &ECDSA_P521_SHA256_ASN1),
        ];
        let (_, algorithm) = curves.into_iter().find(|(curve, _)| **curve == *self.algorithm.value())?;
        ParsedPublicKey::new(algorithm, self.bits.as_bytes()?).ok()
    }

    /// The size of the key, rounded up to bytes; `None` unless it is RSA.
    pub(crate) fn rsa_bits(&self) -> Option<usize> {
        self.rsa_numbers().map(|numbers| 8 * numbers.modulus.as_bytes().len())
    }

    fn rsa_numbers(&self) -> Option<RsaNumbers<'a>> {
        if self.algorithm.value() != &*alg_id::RSA_ENCRYPTION {
            return None;
        }
        RsaNumbers::from_der(self.bits.as_bytes()?).ok().filter(|numbers| numbers.exponent > 0)
    }
}

#[derive(Sequence)]
struct RsaNumbers<'a> {
    modulus: UintRef<'a>,
    /// Go ends at 2^31 - 1, and AWS-LC at 2^33 - 1.
    exponent: i32,
}
