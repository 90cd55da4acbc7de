//! Builds chains of certificates with policies and name constraints.

#![allow(missing_docs, reason = "the names are those of X.509")]

use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::CertificateDer;

/// The last numbers of identifiers below 2.5.29.
const SUBJECT_ALT_NAME: u64 = 17;
const NAME_CONSTRAINTS: u64 = 30;
const CERTIFICATE_POLICIES: u64 = 32;
const POLICY_MAPPINGS: u64 = 33;
pub const POLICY_CONSTRAINTS: u64 = 36;
pub const INHIBIT_ANY_POLICY: u64 = 54;

pub const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];
pub const GOLD: &[u8] = &[42, 3, 4];
pub const SILVER: &[u8] = &[42, 3, 5];

/// One DER value.
pub fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).expect("less than 64 KiB").to_be_bytes() {
        [0, low @ 0..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head.as_slice(), content].concat()
}

/// A DER sequence.
pub fn list(items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    tagged(0x30, &items.into_iter().flatten().collect::<Vec<u8>>())
}

fn plain(id: u64, value: Vec<u8>) -> CustomExtension {
    CustomExtension::from_oid_content(&[2, 5, 29, id], value)
}

pub fn critical(id: u64, value: Vec<u8>) -> CustomExtension {
    let mut extension = plain(id, value);
    extension.set_criticality(true);
    extension
}

pub fn dns(name: &str) -> Vec<u8> {
    tagged(0x82, name.as_bytes())
}

pub fn uri(name: &str) -> Vec<u8> {
    tagged(0x86, name.as_bytes())
}

pub fn email(name: &str) -> Vec<u8> {
    tagged(0x81, name.as_bytes())
}

/// The directory name `O=organization`, as a string of the type `tag`.
pub fn directory(tag: u8, organization: &str) -> Vec<u8> {
    let attribute = list([tagged(6, &[0x55, 4, 10]), tagged(tag, organization.as_bytes())]);
    tagged(0xa4, &list([tagged(0x31, &attribute)]))
}

pub fn names(names: &[Vec<u8>]) -> CustomExtension {
    plain(SUBJECT_ALT_NAME, list(names.to_vec()))
}

fn subtrees(tag: u8, bases: &[Vec<u8>]) -> CustomExtension {
    let subtrees: Vec<u8> = bases.iter().flat_map(|base| list([base.clone()])).collect();
    plain(NAME_CONSTRAINTS, list([tagged(tag, &subtrees)]))
}

pub fn permits(bases: &[Vec<u8>]) -> CustomExtension {
    subtrees(0xa0, bases)
}

pub fn excludes(bases: &[Vec<u8>]) -> CustomExtension {
    subtrees(0xa1, bases)
}

pub fn policy(id: &[u8]) -> CustomExtension {
    critical(CERTIFICATE_POLICIES, list([list([tagged(6, id)])]))
}

pub fn maps(from: &[u8], to: &[u8]) -> CustomExtension {
    critical(POLICY_MAPPINGS, list([list([tagged(6, from), tagged(6, to)])]))
}

pub fn requires_policy_after(certificates: u8) -> CustomExtension {
    critical(POLICY_CONSTRAINTS, list([tagged(0x80, &[certificates])]))
}

/// A chain whose subjects are all `O=acme, CN=level N`.
pub struct TestChain {
    pub root: rcgen::Certificate,
    /// The end entity first.
    pub presented: Vec<CertificateDer<'static>>,
    /// The presented certificates and the key, in PEM.
    pub own_files: [String; 2],
}

impl TestChain {
    /// `levels` has the extensions of each certificate, from the root down.
    pub fn new(levels: &[&[CustomExtension]]) -> TestChain {
        let mut issuer: Option<Issuer<'_, KeyPair>> = None;
        let mut made = Vec::new();
        for (level, extensions) in levels.iter().enumerate() {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::OrganizationName, "acme");
            params.distinguished_name.push(DnType::CommonName, format!("level {level}"));
            params.not_after = (SystemTime::now() + Duration::from_secs(86_400)).into();
            params.custom_extensions = extensions.to_vec();
            let is_last = level + 1 == levels.len();
            params.is_ca = if is_last { IsCa::ExplicitNoCa } else { IsCa::Ca(BasicConstraints::Unconstrained) };

            let key = KeyPair::generate().expect("a key");
            let certificate = match &issuer {
                Some(issuer) => params.signed_by(&key, issuer),
                None => params.self_signed(&key),
            };
            made.push(certificate.expect("a certificate"));
            issuer = Some(Issuer::new(params, key));
        }

        let root = made.remove(0);
        let presented = made.iter().rev().map(|one| one.der().clone()).collect();
        let chain_file = made.iter().rev().map(rcgen::Certificate::pem).collect();
        TestChain { root, presented, own_files: [chain_file, issuer.expect("a level").key().serialize_pem()] }
    }
}

/// A chain that uses every kind of constraint, and obeys them.
pub fn constrained() -> [Vec<CustomExtension>; 3] {
    let bases = [directory(12, "acme"), uri(".example.org"), email("example.org"), dns("example.org")];
    let own = [dns("a.example.org"), uri("spiffe://a.example.org/b"), email("a@example.org")];
    let no_any = critical(INHIBIT_ANY_POLICY, tagged(2, &[0]));
    [
        vec![excludes(&[directory(19, "other")])],
        vec![permits(&bases), policy(GOLD), maps(GOLD, SILVER), requires_policy_after(0), no_any],
        vec![names(&own), policy(SILVER)],
    ]
}

/// The `constrained` chain in DER, the root first, and then the end entity and its issuer.
pub fn constrained_der() -> Vec<u8> {
    let levels = constrained();
    let chain = TestChain::new(&levels.each_ref().map(Vec::as_slice));
    [chain.root.der()].into_iter().chain(&chain.presented).flat_map(|one| one.to_vec()).collect()
}
