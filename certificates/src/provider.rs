//! The cryptography of every TLS connection: of clients, members, commands and buckets.

use std::sync::LazyLock;

use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};

use crate::signatures::{ALGORITHMS, Algorithm, has_accepted_key};

/// The signature schemes of a handshake, each with the algorithms that verify it.
static SCHEMES: LazyLock<Vec<(SignatureScheme, &[Algorithm])>> = LazyLock::new(|| {
    let known = default_provider().signature_verification_algorithms.mapping.iter().copied();
    known.filter(|(_, algorithms)| algorithms.iter().all(has_accepted_key)).collect()
});

/// AWS-LC, with the key exchanges and the kinds of keys that etcd has.
pub fn tls_provider() -> CryptoProvider {
    // Go's order. The first hello has only the first share, so a server without it asks for a second hello.
    let kx_groups = vec![
        kx_group::X25519MLKEM768,
        kx_group::SECP256R1MLKEM768,
        kx_group::SECP384R1MLKEM1024,
        kx_group::X25519,
        kx_group::SECP256R1,
        kx_group::SECP384R1,
    ];
    let signature_verification_algorithms = WebPkiSupportedAlgorithms { all: &ALGORITHMS, mapping: &SCHEMES };
    CryptoProvider { kx_groups, signature_verification_algorithms, ..default_provider() }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::alg_id;

    use super::*;

    #[test]
    fn ml_dsa_signs_no_handshake_and_no_certificate() {
        let has_ml_dsa = |provider: CryptoProvider| {
            let known = provider.signature_verification_algorithms;
            let on_certificates = known.all.iter().any(|algorithm| algorithm.public_key_alg_id() == alg_id::ML_DSA_65);
            [known.supported_schemes().contains(&SignatureScheme::ML_DSA_65), on_certificates]
        };
        assert_eq!(has_ml_dsa(default_provider()), [true, true]);
        assert_eq!(has_ml_dsa(tls_provider()), [false, false]);
    }
}
