//! The signature algorithms accepted on certificates and revocation lists.

use aws_lc_rs::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use der::Encode;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

use crate::algorithm::{ECDSA_SHA1, RSA_SHA1, StatedAlgorithm, usual_spelling};
use crate::chain::PresentedChain;
use crate::encoding::SignedObject;
use crate::keys::PublicKey;

pub(crate) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Every accepted algorithm.
pub(crate) static ALGORITHMS: &[Algorithm] = webpki::ALL_VERIFICATION_ALGS;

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
            // The library has no SHA-1 for P-384. ECDSA signs a number, so this is the same one in the length of SHA-256.
            let hash = [&[0; 12], digest(&SHA1_FOR_LEGACY_USE_ONLY, &body).as_ref()].concat();
            let hash = Digest::import_less_safe(&hash, &SHA256).expect("12 and 20 bytes are 32");
            key.on_curve().is_some_and(|key| key.verify_digest_sig(&hash, signature).is_ok())
        }
        _ => ALGORITHMS
            .iter()
            .filter(|known| has_kind(known.public_key_alg_id()))
            .filter(|known| *known.signature_alg_id() == *usual_spelling(list.algorithm).value())
            .any(|known| known.verify_signature(bits, &body, signature).is_ok()),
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
