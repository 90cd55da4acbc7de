//! Cipher suites under the names that etcd gives them.

use rustls::SupportedCipherSuite;
use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;

/// Suites that etcd knows and this server does not offer: they lack forward secrecy or authenticated encryption.
const NOT_OFFERED: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// The suites that a list of names selects.
#[derive(Debug)]
pub struct Chosen {
    /// The suites offered. Those of TLS 1.3 are not configurable and always included.
    pub suites: Vec<SupportedCipherSuite>,
    /// Listed names that this server does not offer.
    pub left_out: Vec<String>,
}

impl Chosen {
    /// True if TLS 1.2 can be spoken with it.
    pub fn has_tls12(&self) -> bool {
        self.suites.iter().any(|suite| suite.tls13().is_none())
    }
}

/// All supported suites.
pub fn all() -> Chosen {
    Chosen { suites: ALL_CIPHER_SUITES.to_vec(), left_out: Vec::new() }
}

/// The suites with these names; the error gives the first unknown name.
pub fn choose(names: &[&str]) -> Result<Chosen, String> {
    let mut chosen = Chosen { suites: Vec::new(), left_out: Vec::new() };
    chosen.suites.extend(ALL_CIPHER_SUITES.iter().filter(|suite| suite.tls13().is_some()));
    for name in names {
        match ALL_CIPHER_SUITES.iter().find(|suite| goes_by(suite, name)) {
            Some(suite) if chosen.suites.contains(suite) => {}
            Some(suite) => chosen.suites.push(*suite),
            None if NOT_OFFERED.contains(name) => chosen.left_out.push((*name).to_owned()),
            None => return Err(format!("there is no cipher suite {name:?}")),
        }
    }
    Ok(chosen)
}

fn goes_by(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = suite.suite().as_str().unwrap_or_default();
    // etcd writes `TLS_` for `TLS13_`, and accepts a shorter name for the two ChaCha20 suites.
    own.replacen("TLS13_", "TLS_", 1) == name
        || own.strip_suffix("_SHA256").is_some_and(|short| short == name && short.ends_with("CHACHA20_POLY1305"))
}
