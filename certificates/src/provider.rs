//! The cryptography of every TLS connection: of clients, members, commands and buckets.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};

/// AWS-LC, with the key exchanges that etcd has.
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
    CryptoProvider { kx_groups, ..default_provider() }
}
