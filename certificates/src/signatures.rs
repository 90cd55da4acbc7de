//! The signature algorithms accepted on certificates and revocation lists: ring's, and ECDSA with SHA-512.

use der::Encode;
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use ring::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use sha2::{Digest, Sha512};

use crate::algorithm::{ECDSA_SHA1, RSA_SHA1, StatedAlgorithm, usual_spelling};
use crate::chain::PresentedChain;
use crate::encoding::SignedObject;
use crate::keys::PublicKey;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Every accepted algorithm.
pub(crate) fn algorithms() -> impl Iterator<Item = Algorithm> {
    let more: [Algorithm; 2] = [&EcdsaSha512(Curve::P256), &EcdsaSha512(Curve::P384)];
    webpki::ALL_VERIFICATION_ALGS.iter().copied().chain(more)
}

/// True if the key made the signature of a revocation list. SHA-1 counts here: a list admits nobody.
pub(crate) fn is_list_signed_by(list: &SignedObject<'_>, key: &PublicKey<'_>) -> bool {
    let (Some(bits), Some(signature), Ok(body)) = (key.bits.as_bytes(), list.signature.as_bytes(), list.body.to_der())
    else {
        return false;
    };
    let has_kind = |kind: AlgorithmIdentifier| *kind == *key.algorithm.value();

    match list.algorithm.decode_as::<StatedAlgorithm<'_>>().map(|stated| stated.id) {
        Ok(RSA_SHA1) => {
            let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, bits);
            has_kind(alg_id::RSA_ENCRYPTION) && key.verify(&body, signature).is_ok()
        }
        Ok(ECDSA_SHA1) => {
            // The same number in 32 bytes, which is a length that both curves take.
            let hash = [&[0; 12], digest(&SHA1_FOR_LEGACY_USE_ONLY, &body).as_ref()].concat();
            let curve = [Curve::P256, Curve::P384].into_iter().find(|curve| has_kind(curve.key_kind()));
            curve.is_some_and(|curve| curve.verify(bits, &hash, signature).is_ok())
        }
        _ => algorithms()
            .filter(|known| has_kind(known.public_key_alg_id()))
            .filter(|known| *known.signature_alg_id() == *usual_spelling(list.algorithm).value())
            .any(|known| known.verify_signature(bits, &body, signature).is_ok()),
    }
}

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
}

impl Curve {
    fn verify(self, key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), p256::ecdsa::Error> {
        match self {
            Curve::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(signature)?),
            Curve::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(signature)?),
        }
    }

    fn key_kind(self) -> AlgorithmIdentifier {
        match self {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
        }
    }
}

#[derive(Debug)]
struct EcdsaSha512(Curve);

impl SignatureVerificationAlgorithm for EcdsaSha512 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        self.0.verify(key, &Sha512::digest(message), signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.key_kind()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_SHA512
    }
}

/// Checks the signature of a certificate's copy against the original body, so that webpki verifies the whole chain by its usual rules.
#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    pub(crate) algorithm: Algorithm,
    pub(crate) chain: &'a PresentedChain<'a>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let original = self.chain.original_of(message).ok_or(InvalidSignature)?;
        self.algorithm.verify_signature(key, &original.signed.body.to_der().map_err(|_| InvalidSignature)?, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
