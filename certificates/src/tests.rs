//! Tests of chains with policies and name constraints.

use kit::chains::*;
use kit::{Rng, seed, size};
use rcgen::CustomExtension;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use crate::{Purpose, TrustedCertificates, for_webpki};

const ACCEPTED: &str = "accepted";
const VIOLATES: &str = "violates the nameConstraints";
const INCOMPARABLE: &str = "cannot compare";
const MALFORMED: &str = "is malformed";
const NO_POLICY: &str = "none is valid for the whole chain";

/// `ACCEPTED`, or why the root of `chain` does not admit these certificates.
fn verdict_on(chain: &TestChain, presented: &[CertificateDer<'_>]) -> String {
    let root = TrustedCertificates::new(vec![chain.root.der().clone()]).expect("an authority");
    let (own, intermediates) = presented.split_first().expect("a certificate");

    match root.verify(Purpose::Client, own, intermediates, UnixTime::now()) {
        Ok(parsed) => {
            let name = parsed.first().expect("a certificate").common_name();
            assert_eq!(name, Some(format!("level {}", chain.presented.len())));
            ACCEPTED.to_owned()
        }
        Err(Error::InvalidCertificate(CertificateError::Other(why))) => why.to_string(),
        Err(error) => error.to_string(),
    }
}

fn verdict(levels: &[&[CustomExtension]]) -> String {
    let chain = TestChain::new(levels);
    verdict_on(&chain, &chain.presented)
}

#[track_caller]
fn check(levels: &[&[CustomExtension]], expected: &str) {
    let found = verdict(levels);
    assert!(found.contains(expected), "expected {expected:?}, found {found:?}");
}

/// The constraints must apply alike in a root, in an intermediate, and two levels above the name.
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
    let mapped = tagged(0x87, &std::net::Ipv4Addr::new(10, 0, 0, 1).to_ipv6_mapped().octets());
    for name in [uri("urn:a"), uri("https://10.0.0.1"), email("nobody"), dns("a..org"), mapped] {
        check_names(excludes(&[tagged(0x87, &[10, 0, 0, 0, 255, 0, 0, 0])]), std::slice::from_ref(&name), INCOMPARABLE);
        check(&[&[], &[names(&[name])]], ACCEPTED);
    }
}

#[test]
fn a_name_may_have_a_value_that_is_no_text_but_no_malformed_text() {
    let is_read = |tag: u8, byte: u8| {
        let name = [0x30, 12, 0x31, 10, 0x30, 8, 6, 3, 0x55, 4, 10, tag, 1, byte];
        crate::names::directory_name(der::Decode::from_der(&name).expect("DER")).is_some()
    };
    let [bits, utf8, printable, visible] = [3, 12, 19, 26];
    assert!(is_read(printable, b'a') && is_read(visible, b'a') && is_read(bits, 0));
    assert!(!is_read(printable, b'_') && !is_read(utf8, 0xff));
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
        assert_ne!(verdict_on(&chain, &[vec![own.clone()], intermediates].concat()), ACCEPTED);
    }
}

#[test]
fn no_mutated_chain_is_accepted() {
    let mut rng = Rng::new(seed());
    let chain = TestChain::new(&constrained().each_ref().map(Vec::as_slice));
    assert_eq!(verdict_on(&chain, &chain.presented), ACCEPTED);

    for _ in 0..size(2000, 20_000, 200_000) {
        let mut presented = chain.presented.clone();
        let certificate = presented.get_mut(rng.below(2)).expect("two certificates");
        *certificate = rng.mutated(certificate).into();

        assert!(presented == chain.presented || verdict_on(&chain, &presented) != ACCEPTED, "{presented:?}");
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
        let mut changed = CustomExtension::from_oid_content(&id, rng.mutated(extension.content()));
        changed.set_criticality(rng.chance(80));
        extensions.push(changed);

        // Any verdict is right here, but no panic.
        verdict(&[&root, &issuer, &own]);
        assert_ne!(verdict(&[&[excludes(&[directory(19, "ACME")])], &issuer, &own]), ACCEPTED);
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
