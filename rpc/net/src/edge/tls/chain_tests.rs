//! Tests of chains with policies and name constraints.

use std::time::{Duration, SystemTime};

use certificates::{Purpose, TrustedCertificates, for_webpki};
use der::Tag;
use kit::{Rng, seed, size};
use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, IsCa, Issuer, KeyPair};
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::der_elements::{encode, explicit, sequence};
use super::verifier::Verifier;
use super::{Allowed, Named, TlsSettings, refusals};

/// The last numbers of identifiers below 2.5.29.
const SUBJECT_ALT_NAME: u64 = 17;
const NAME_CONSTRAINTS: u64 = 30;
const CERTIFICATE_POLICIES: u64 = 32;
const POLICY_MAPPINGS: u64 = 33;
const POLICY_CONSTRAINTS: u64 = 36;
const INHIBIT_ANY_POLICY: u64 = 54;

const ACCEPTED: &str = "accepted";
const VIOLATES: &str = "violates the nameConstraints";
const INCOMPARABLE: &str = "cannot compare";
const MALFORMED: &str = "is malformed";
const NO_POLICY: &str = "none is valid for the whole chain";

const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];
const GOLD: &[u8] = &[42, 3, 4];
const SILVER: &[u8] = &[42, 3, 5];

/// `bytes` with a few of them changed, removed or doubled.
pub(super) fn mutated(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=rng.below(2) {
        let at = rng.below(bytes.len());
        let byte = bytes.remove(at);
        let replacement = match rng.below(8) {
            0 => vec![],
            1 => vec![byte, byte],
            _ => vec![byte ^ (1 << rng.below(8))],
        };
        bytes.splice(at..at, replacement);
    }
    bytes
}

fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let encoded = encode(Tag::OctetString, content).expect("DER");
    [&[tag], encoded.split_at(1).1].concat()
}

fn list(items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    sequence(&[&items.into_iter().flatten().collect::<Vec<u8>>()]).expect("DER")
}

fn plain(id: u64, value: Vec<u8>) -> CustomExtension {
    CustomExtension::from_oid_content(&[2, 5, 29, id], value)
}

fn critical(id: u64, value: Vec<u8>) -> CustomExtension {
    let mut extension = plain(id, value);
    extension.set_criticality(true);
    extension
}

fn dns(name: &str) -> Vec<u8> {
    tagged(0x82, name.as_bytes())
}

fn uri(name: &str) -> Vec<u8> {
    tagged(0x86, name.as_bytes())
}

fn email(name: &str) -> Vec<u8> {
    tagged(0x81, name.as_bytes())
}

/// The directory name `O=organization`, as a string of the type `tag`.
fn directory(tag: u8, organization: &str) -> Vec<u8> {
    let attribute = list([tagged(6, &[0x55, 4, 10]), tagged(tag, organization.as_bytes())]);
    tagged(0xa4, &list([tagged(0x31, &attribute)]))
}

fn names(names: &[Vec<u8>]) -> CustomExtension {
    plain(SUBJECT_ALT_NAME, list(names.to_vec()))
}

fn subtrees(number: u32, bases: &[Vec<u8>]) -> CustomExtension {
    let subtrees: Vec<u8> = bases.iter().flat_map(|base| list([base.clone()])).collect();
    plain(NAME_CONSTRAINTS, list(encode(explicit(number), &subtrees)))
}

fn permits(bases: &[Vec<u8>]) -> CustomExtension {
    subtrees(0, bases)
}

fn excludes(bases: &[Vec<u8>]) -> CustomExtension {
    subtrees(1, bases)
}

fn policy(id: &[u8]) -> CustomExtension {
    critical(CERTIFICATE_POLICIES, list([list([tagged(6, id)])]))
}

fn maps(from: &[u8], to: &[u8]) -> CustomExtension {
    critical(POLICY_MAPPINGS, list([list([tagged(6, from), tagged(6, to)])]))
}

fn requires_policy_after(certificates: u8) -> CustomExtension {
    critical(POLICY_CONSTRAINTS, list([tagged(0x80, &[certificates])]))
}

/// A chain whose subjects are all `O=acme, CN=level N`.
struct TestChain {
    root: rcgen::Certificate,
    /// The end entity first.
    presented: Vec<CertificateDer<'static>>,
    own_files: [String; 2],
}

impl TestChain {
    /// `levels` has the extensions of each certificate, from the root down.
    fn new(levels: &[&[CustomExtension]]) -> TestChain {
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

    fn verdict_on(&self, presented: &[CertificateDer<'_>]) -> String {
        let root = TrustedCertificates::new(vec![self.root.der().clone()]).expect("an authority");
        let own_name = format!("level {}", self.presented.len());
        let verifier = Verifier::new(root, Vec::new(), Allowed::Names(vec![own_name]));

        let (own, intermediates) = presented.split_first().expect("a certificate");
        match verifier.check(Purpose::Client, own, intermediates, UnixTime::now()) {
            Ok(()) => ACCEPTED.to_owned(),
            Err(error) => refusals::reason(&error, TlsSettings::CLIENT_FLAGS),
        }
    }

    fn verdict(&self) -> String {
        self.verdict_on(&self.presented)
    }
}

#[track_caller]
fn check(levels: &[&[CustomExtension]], expected: &str) {
    let found = TestChain::new(levels).verdict();
    assert!(found.contains(expected), "expected {expected:?}, found {found:?}");
}

/// The constraints must hold alike in a root, in an intermediate, and two levels above the name.
#[track_caller]
fn check_names(constraints: CustomExtension, own: &[Vec<u8>], expected: &str) {
    let constraints = [constraints];
    let own = Vec::from_iter((!own.is_empty()).then(|| names(own)));

    check(&[&constraints, &own], expected);
    check(&[&[], &constraints, &own], expected);
    check(&[&[], &constraints, &[], &own], expected);
    check(&[&[], &constraints, &own, &[]], expected);
}

#[test]
fn a_subject_must_obey_directory_constraints() {
    let [utf8, printable, bmp] = [12, 19, 30];
    check_names(permits(&[directory(utf8, "acme")]), &[], ACCEPTED);
    check_names(permits(&[directory(utf8, "other"), directory(printable, " ACME ")]), &[], ACCEPTED);
    check_names(permits(&[directory(bmp, "\0a\0c\0m\0e")]), &[], ACCEPTED);
    check_names(permits(&[directory(utf8, "acm")]), &[], VIOLATES);
    check_names(permits(&[directory(utf8, "acme")]), &[directory(utf8, "other")], VIOLATES);

    check_names(excludes(&[directory(utf8, "other")]), &[], ACCEPTED);
    check_names(excludes(&[directory(printable, "Acme")]), &[], VIOLATES);
    check_names(excludes(&[directory(bmp, "\0a\0c\0m\0e")]), &[], VIOLATES);
    check_names(excludes(&[directory(utf8, "ａｃｍｅ")]), &[], INCOMPARABLE);
}

#[test]
fn the_host_of_a_uri_must_obey_uri_constraints() {
    for (base, name, if_permitted, if_excluded) in [
        (".example.org", "spiffe://a.example.org/b", ACCEPTED, VIOLATES),
        (".example.org", "https://user@A.b.Example.org:443?c", ACCEPTED, VIOLATES),
        ("example.org", "spiffe://example.org/b", ACCEPTED, VIOLATES),
        ("example.org", "spiffe://a.example.org/b", VIOLATES, VIOLATES),
        (".example.org", "spiffe://example.org/b", VIOLATES, ACCEPTED),
        (".example.org", "spiffe://badexample.org", VIOLATES, ACCEPTED),
        (".example.org", "spiffe://other.org/a.example.org", VIOLATES, ACCEPTED),
        (".example.org", "spiffe://a.example.org@other.org", VIOLATES, ACCEPTED),
        (".example.org", "spiffe://other.org#@a.example.org", VIOLATES, ACCEPTED),
        (".example.org", "spiffe://other.org\\@a.example.org", MALFORMED, MALFORMED),
        (".example.org", "//other.org/x://a.example.org", MALFORMED, MALFORMED),
        (".example.org", "x/?y://a.example.org", MALFORMED, MALFORMED),
        (".example.org", "spiffe://a.example.org./b", MALFORMED, MALFORMED),
        (".example.org", "spiffe://a.%65xample.org", MALFORMED, MALFORMED),
        (".example.org", "https://10.0.0.1", INCOMPARABLE, INCOMPARABLE),
        (".example.org", "urn:a.example.org", INCOMPARABLE, INCOMPARABLE),
    ] {
        println!("{name} under {base}");
        check_names(permits(&[uri(base)]), &[uri(name)], if_permitted);
        check_names(excludes(&[uri(base)]), &[uri(name)], if_excluded);
    }
    check_names(permits(&[uri("a.org")]), &[uri("spiffe://a.org"), uri("spiffe://b.org")], VIOLATES);
}

#[test]
fn an_address_must_obey_email_constraints() {
    for (base, name, expected) in [
        ("example.org", "a@Example.org", ACCEPTED),
        (".example.org", "a@b.example.org", ACCEPTED),
        ("a@example.org", "a@EXAMPLE.org", ACCEPTED),
        ("a@example.org", "b@example.org", VIOLATES),
        ("example.org", "a@other.org", VIOLATES),
        ("example.org", "a@other.org@example.org", INCOMPARABLE),
    ] {
        check_names(permits(&[email(base)]), &[email(name)], expected);
    }
}

#[test]
fn other_constraints_hold_beside_those_that_webpki_lacks() {
    let mixed = || permits(&[uri(".example.org"), dns("example.org"), tagged(0x87, &[10, 0, 0, 0, 255, 0, 0, 0])]);
    check_names(mixed(), &[dns("a.example.org"), tagged(0x87, &[10, 0, 0, 1])], ACCEPTED);
    check_names(mixed(), &[dns("other.org")], "may not issue");
    check_names(mixed(), &[tagged(0x87, &[11, 0, 0, 1])], "may not issue");
    check_names(excludes(&[uri("a.org"), dns("a.org")]), &[dns("a.org")], "may not issue");

    let registered = || tagged(0x88, GOLD);
    check_names(permits(&[registered()]), &[dns("a.org")], ACCEPTED);
    check_names(permits(&[registered()]), &[registered()], "cannot compare a name of type registeredID");
}

#[test]
fn below_any_constraint_every_name_must_be_comparable() {
    for name in [uri("urn:a"), uri("https://10.0.0.1"), email("nobody"), dns("a..org")] {
        check_names(excludes(&[tagged(0x87, &[10, 0, 0, 0, 255, 0, 0, 0])]), std::slice::from_ref(&name), INCOMPARABLE);
        check(&[&[], &[names(&[name])]], ACCEPTED);
    }
}

#[test]
fn a_policy_may_be_a_uuid() {
    let uuid = [&[105][..], &[0x83; 18], &[1]].concat();
    check(&[&[policy(&uuid)], &[policy(&uuid), requires_policy_after(0)], &[policy(&uuid)]], ACCEPTED);
}

#[test]
fn policies_matter_only_where_a_ca_requires_one() {
    check(&[&[], &[policy(GOLD)], &[]], ACCEPTED);
    check(&[&[], &[policy(GOLD)], &[policy(SILVER)]], ACCEPTED);

    let strict = [policy(GOLD), requires_policy_after(0)];
    check(&[&[], &strict, &[policy(GOLD)]], ACCEPTED);
    check(&[&[], &strict, &[policy(ANY_POLICY)], &[policy(GOLD)]], ACCEPTED);
    check(&[&[], &strict, &[policy(SILVER)]], NO_POLICY);
    check(&[&[], &strict, &[]], NO_POLICY);
    check(&[&[], &strict, &[], &[policy(GOLD)]], NO_POLICY);
    check(&[&[], &[], &strict], NO_POLICY);

    check(&[&[], &[requires_policy_after(1)], &[]], NO_POLICY);
    check(&[&[], &[requires_policy_after(2)], &[]], ACCEPTED);
    check(&[&[], &[requires_policy_after(2)], &[], &[]], NO_POLICY);
}

#[test]
fn mappings_and_any_policy_count_unless_they_are_inhibited() {
    let strict = [policy(GOLD), requires_policy_after(0)];
    let mapping = [policy(GOLD), maps(GOLD, SILVER)];
    check(&[&[], &strict, &mapping, &[policy(SILVER)]], ACCEPTED);
    check(&[&[], &strict, &mapping, &[policy(GOLD)]], NO_POLICY);
    check(&[&[], &[maps(ANY_POLICY, GOLD)], &[]], "map anyPolicy");

    let no_mapping = critical(POLICY_CONSTRAINTS, list([tagged(0x80, &[0]), tagged(0x81, &[0])]));
    check(&[&[], &[policy(GOLD), no_mapping], &mapping, &[policy(SILVER)]], NO_POLICY);

    let no_any = [policy(GOLD), requires_policy_after(0), critical(INHIBIT_ANY_POLICY, tagged(2, &[0]))];
    check(&[&[], &no_any, &[policy(GOLD)]], ACCEPTED);
    check(&[&[], &no_any, &[policy(ANY_POLICY)]], NO_POLICY);
}

#[test]
fn an_unknown_critical_extension_is_still_refused() {
    let unknown = [policy(GOLD), critical(99, list([]))];
    check(&[&[], &unknown, &[]], "critical extension");
    check(&[&[], &[], &unknown], "critical extension");
    check(&[&unknown, &[]], "critical extension");

    // Go knows no constraint on directory names.
    let mut obeyed = permits(&[directory(12, "acme")]);
    obeyed.set_criticality(true);
    check_names(obeyed, &[], "critical extension");
}

#[test]
fn a_ca_whose_constraints_were_cut_out_is_no_way_around_them() {
    let chain = TestChain::new(&[&[], &[permits(&[uri("a.org")])], &[names(&[uri("spiffe://b.org")])]]);
    let [own, real]: [_; 2] = chain.presented.clone().try_into().expect("two certificates");
    let forged = for_webpki(&real);
    assert_ne!(forged, real);

    for intermediates in [vec![forged.clone()], vec![forged.clone(), real.clone()], vec![real, forged]] {
        assert_ne!(chain.verdict_on(&[vec![own.clone()], intermediates].concat()), ACCEPTED);
    }
}

/// A chain that uses every kind of constraint, and obeys them.
fn constrained() -> [Vec<CustomExtension>; 3] {
    let bases = [directory(12, "acme"), uri(".example.org"), email("example.org"), dns("example.org")];
    let own = [dns("a.example.org"), uri("spiffe://a.example.org/b"), email("a@example.org")];
    let no_any = critical(INHIBIT_ANY_POLICY, tagged(2, &[0]));
    [
        vec![excludes(&[directory(19, "other")])],
        vec![permits(&bases), policy(GOLD), maps(GOLD, SILVER), requires_policy_after(0), no_any],
        vec![names(&own), policy(SILVER)],
    ]
}

#[test]
fn such_a_chain_serves_as_a_server_s_own_and_for_those_who_dial_it() {
    let chain = TestChain::new(&constrained().each_ref().map(Vec::as_slice));
    let dir = tempfile::tempdir().expect("a directory");
    let paths = ["cert", "key", "ca"].map(|name| dir.path().join(name));
    for (path, text) in paths.iter().zip(chain.own_files.iter().chain([&chain.root.pem()])) {
        std::fs::write(path, text).expect("a file");
    }
    let [cert, key, ca] = paths.each_ref().map(|path| Named { flag: "file", path });

    let sent = cert.with_key(key, &default_provider()).expect("a pair").cert;
    assert_eq!(sent, chain.presented);

    let (own, intermediates) = sent.split_first().expect("a certificate");
    let verifier = ca.server_verifier().expect("an authority");
    let dial = |host| {
        let host = ServerName::try_from(host).expect("a host");
        verifier.verify_server_cert(own, intermediates, &host, &[], UnixTime::now())
    };
    dial("a.example.org").expect("its name");

    let refusal = refusals::reason(&dial("b.example.org").expect_err("another name"), TlsSettings::PEER_FLAGS);
    assert!(refusal.ends_with("its subjectAltName lacks b.example.org"), "{refusal}");
}

#[test]
fn no_mutated_chain_is_accepted() {
    let mut rng = Rng::new(seed());
    let chain = TestChain::new(&constrained().each_ref().map(Vec::as_slice));
    assert_eq!(chain.verdict(), ACCEPTED);

    for _ in 0..size(2000, 20_000, 200_000) {
        let mut presented = chain.presented.clone();
        let certificate = presented.get_mut(rng.below(2)).expect("two certificates");
        *certificate = mutated(certificate, &mut rng).into();

        assert!(presented == chain.presented || chain.verdict_on(&presented) != ACCEPTED, "{presented:?}");
    }
}

/// Mutations under a right signature reach the parsers of the extensions.
#[test]
fn no_mutated_extension_admits_a_name_that_another_ca_excludes() {
    let mut rng = Rng::new(seed());
    for _ in 0..size(1000, 10_000, 100_000) {
        let [root, mut issuer, mut own] = constrained();
        let extensions = if rng.chance(70) { &mut issuer } else { &mut own };
        let extension = extensions.swap_remove(rng.below(extensions.len()));
        let id: Vec<u64> = extension.oid_components().collect();
        let mut changed = CustomExtension::from_oid_content(&id, mutated(extension.content(), &mut rng));
        changed.set_criticality(rng.chance(80));
        extensions.push(changed);

        // Any verdict is right here, but no panic.
        TestChain::new(&[&root, &issuer, &own]).verdict();
        assert_ne!(TestChain::new(&[&[excludes(&[directory(19, "ACME")])], &issuer, &own]).verdict(), ACCEPTED);
    }
}

#[test]
fn an_intermediate_must_be_allowed_to_sign_certificates() {
    let usage = |bits: [u8; 2]| [critical(15, tagged(3, &bits))];
    check(&[&[], &usage([2, 0x04]), &usage([7, 0x80])], ACCEPTED);
    check(&[&[], &usage([7, 0x80]), &[]], "lacks keyCertSign");
}

#[test]
fn comparing_names_takes_bounded_work() {
    let long_name = [names(&[directory(0x0c, &"a".repeat(5000))])];
    check(&[&[], &[excludes(&vec![directory(0x0c, "other"); 100])], &long_name], "too many names");
}
