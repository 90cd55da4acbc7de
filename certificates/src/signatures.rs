//! The signature algorithms accepted on certificates and revocation lists: ring's, and ECDSA with SHA-512.

use der::Encode;
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use sha2::{Digest, Sha512};

use crate::chain::PresentedChain;
use crate::encoding::SignedObject;
use crate::keys::PublicKey;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Every accepted algorithm.
pub(crate) fn algorithms() -> impl Iterator<Item = Algorithm> {
    let more: [Algorithm; 2] = [&EcdsaSha512::P256, &EcdsaSha512::P384];
    webpki::ALL_VERIFICATION_ALGS.iter().copied().chain(more)
}

/// True if the key made the object's signature.
pub(crate) fn is_signed_by(object: &SignedObject<'_>, key: &PublicKey<'_>) -> bool {
    let (Some(bits), Some(signature), Ok(body)) =
        (key.bits.as_bytes(), object.signature.as_bytes(), object.body.to_der())
    else {
        return false;
    };
    algorithms()
        .filter(|known| *known.public_key_alg_id() == *key.algorithm.value())
        .filter(|known| *known.signature_alg_id() == *object.algorithm.value())
        .any(|known| known.verify_signature(bits, &body, signature).is_ok())
}

#[derive(Debug)]
enum EcdsaSha512 {
    P256,
    P384,
}

impl SignatureVerificationAlgorithm for EcdsaSha512 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = Sha512::digest(message);
        let verify = || match self {
            EcdsaSha512::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(&hash, &p256::ecdsa::Signature::from_der(signature)?),
            EcdsaSha512::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(&hash, &p384::ecdsa::Signature::from_der(signature)?),
        };
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self {
            EcdsaSha512::P256 => alg_id::ECDSA_P256,
            EcdsaSha512::P384 => alg_id::ECDSA_P384,
        }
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
