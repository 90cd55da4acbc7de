//! Tests of loading and reloading, with generated certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use certificates::{ParsedCertificate, RevocationList, TrustedCertificates};
use kit::pki::{Pair, TestCa, der, expired};
use rcgen::DnType;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use super::*;

/// Settings that let any client in, with the files of a directory.
pub(in crate::edge) fn settings(dir: &Path) -> TlsSettings {
    TlsSettings {
        flags: TlsSettings::CLIENT_FLAGS,
        cert_file: dir.join("cert"),
        key_file: dir.join("key"),
        caller: None,
        self_signed: None,
        clients: None,
        versions: Versions { tls12: true, tls13: true },
        suites: suites::all().suites,
    }
}

pub(in crate::edge) fn write(dir: &Path, pair: &Pair) {
    fs::write(dir.join("cert"), &pair.cert).expect("a file");
    fs::write(dir.join("key"), &pair.key).expect("a file");
}

#[test]
fn the_common_name_of_a_certificate_is_found() {
    let ca = TestCa::new("authority");
    let name_of = |pair: Pair| name::common_name(&pair.der());
    assert_eq!(name_of(ca.client("kube-apiserver")).as_deref(), Some("kube-apiserver"));
    assert_eq!(name_of(ca.client("Łódź")).as_deref(), Some("Łódź"));
    assert_eq!(name_of(ca.client("")), None);
    let odd = ca.issue("first", &[], |params| params.distinguished_name.push(DnType::OrganizationName, "other"));
    assert_eq!(name_of(odd).as_deref(), Some("first"));
    assert_eq!(name::common_name(&CertificateDer::from_slice(b"no certificate")), None);
}

#[test]
fn files_are_read_again_only_when_they_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let ca = TestCa::new("authority");
    write(dir.path(), &ca.server());
    let tls = Tls::load(settings(dir.path())).expect("a right pair");
    let first = tls.current();
    assert!(Arc::ptr_eq(&first, &tls.current()), "nothing changed");
    fs::write(dir.path().join("cert"), "damaged").expect("a file");
    assert!(Arc::ptr_eq(&first, &tls.current()), "what cannot be read changes nothing");
    fs::remove_file(dir.path().join("key")).expect("it is there");
    assert!(Arc::ptr_eq(&first, &tls.current()), "nor does what is missing");
    write(dir.path(), &ca.server());
    let second = tls.current();
    assert!(!Arc::ptr_eq(&first, &second) && Arc::ptr_eq(&second, &tls.current()), "loaded once more, and once");
}

#[test]
fn a_certificate_of_our_own_is_kept_until_it_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    let below = dir.path().join("a/b");
    let hosts = ["localhost", "::1", "etcd.example"].map(str::to_owned).to_vec();
    let own = TlsSettings { self_signed: Some(SelfSigned { hosts, validity_days: 365 }), ..settings(&below) };
    let read = || fs::read_to_string(below.join("cert")).expect("it was made");
    Tls::load(own.clone()).expect("a new one");
    let first = read();
    for host in ["localhost", "::1", "etcd.example"] {
        let name = ServerName::try_from(host).expect("a name");
        let certificate = der(&first);
        assert!(ParsedCertificate::parse(&certificate).expect("a certificate").is_for_host(&name), "{host}");
    }
    let mode = |name: &str| fs::metadata(below.join(name)).expect("it was made").permissions().mode() & 0o777;
    assert_eq!((mode("key"), mode("")), (0o600, 0o700));
    Tls::load(own.clone()).expect("the same one");
    assert_eq!(read(), first);
    fs::remove_file(below.join("key")).expect("it was made");
    Tls::load(own.clone()).expect("a new one");
    let second = read();
    assert_ne!(second, first);
    write(&below, &TestCa::new("authority").issue("server", &["localhost"], |_| {}));
    let foreign = read();
    Tls::load(own.clone()).expect("whoever issued it");
    assert_eq!(read(), foreign);
    write(&below, &TestCa::self_signed(expired));
    let old = read();
    Tls::load(own).expect("a new one");
    assert_ne!(read(), old);
    assert_eq!(fs::read_dir(&below).expect("a directory").count(), 2, "nothing else is left behind");
}

#[test]
fn a_certificate_that_no_member_checks_has_no_expiry() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), &TestCa::self_signed(expired));
    for (flags, expected) in [(TlsSettings::PEER_FLAGS, 0), (TlsSettings::CLIENT_FLAGS, 1)] {
        let tls = Arc::new(Tls::load(TlsSettings { flags, ..settings(dir.path()) }).expect("a right pair"));
        let loaded = LoadedCertificates::default();
        loaded.follow(&tls);
        assert_eq!((loaded.all().len(), loaded.problems()), (expected, vec![]));
    }
}

#[test]
fn cipher_suites_go_by_gos_names() {
    let names = |list: &[&str]| {
        let chosen = suites::choose(list).expect("known names");
        let twelve = chosen.suites.iter().filter(|suite| suite.tls13().is_none());
        (twelve.map(|suite| format!("{:?}", suite.suite())).collect::<Vec<_>>(), chosen.left_out)
    };
    let (ecdsa, short) = ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305");
    let full = format!("{short}_SHA256");
    assert_eq!(names(&[ecdsa, short, &full, ecdsa]), (vec![ecdsa.to_owned(), full], vec![]));
    assert_eq!(names(&["TLS_AES_256_GCM_SHA384"]), (vec![], vec![]));
    let weak = "TLS_RSA_WITH_AES_128_GCM_SHA256";
    assert_eq!(names(&[weak]), (vec![], vec![weak.to_owned()]));
    for unknown in ["TLS_ECDHE_ECDSA_WITH_AES_256_GCM", "TLS13_AES_256_GCM_SHA384", ""] {
        suites::choose(&[unknown]).expect_err(unknown);
    }
    assert_eq!(suites::all().suites.iter().filter(|suite| suite.tls13().is_some()).count(), 3);
}

/// The verifier for clients of one CA.
fn verifier_of(ca: &TestCa, revoked: &[u64]) -> verifier::Verifier {
    let anchors = TrustedCertificates::new(vec![der(&ca.pem)]).expect("an authority");
    let list = RevocationList::read(&list_of(ca, revoked), &anchors, &[]).expect("a list");
    verifier::Verifier::new(anchors, vec![list], Allowed::Names(vec!["alice".to_owned()]))
}

fn list_of(ca: &TestCa, revoked: &[u64]) -> Vec<u8> {
    CertificateRevocationListDer::from_pem_slice(ca.revoke(revoked).as_bytes()).expect("PEM").to_vec()
}

/// A certificate or a list whose body has changed fields, signed again.
pub(super) fn signed_again(ca: &TestCa, signed: &[u8], change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Vec<u8> {
    let [body, algorithm, _]: [_; 3] = der_elements::sequence_of(signed).expect("DER").try_into().expect("three parts");
    let mut fields =
        der_elements::sequence_of(body.whole).expect("fields").iter().map(|field| field.whole.to_vec()).collect();
    change(&mut fields);

    let body = der_elements::sequence(&[&fields.concat()]).expect("DER");
    let signature = rcgen::SigningKey::sign(ca.issuer.key(), &body).expect("a signature");
    let bit_string = [3, u8::try_from(signature.len() + 1).expect("a short signature"), 0];
    der_elements::sequence(&[&body, algorithm.whole, &bit_string, &signature]).expect("DER")
}

/// Removes the version and the extensions.
pub(super) fn to_version_1(fields: &mut Vec<Vec<u8>>) {
    fields.remove(0);
    fields.pop();
}

fn version_1(ca: &TestCa, pair: &Pair) -> Vec<u8> {
    signed_again(ca, &pair.der(), to_version_1)
}

#[test]
fn a_list_of_version_1_revokes() {
    let ca = TestCa::new("authority");
    let list = signed_again(&ca, &list_of(&ca, &[7]), to_version_1);
    let list = RevocationList::read(&list, &verifier_of(&ca, &[]).cas, &[]).expect("a list");
    assert!(list.contains(&[7]) && !list.contains(&[8]));
}

#[test]
fn a_wildcard_stands_for_one_label_also_before_a_short_name() {
    let certificate = TestCa::new("authority").issue("", &["*.store", "plain.example", "127.0.0.1"], |_| {}).der();
    let certificate = ParsedCertificate::parse(&certificate).expect("a certificate");
    let is_for = |host: &str| certificate.is_for_host(&ServerName::try_from(host).expect("a host"));

    for host in ["m1.store", "M1.Store", "plain.example", "127.0.0.1"] {
        assert!(is_for(host), "{host}");
    }
    for host in ["store", "a.m1.store", "m1.other", "other.example", "127.0.0.2"] {
        assert!(!is_for(host), "{host}");
    }
}

#[test]
fn a_certificate_of_version_1_meets_every_check() {
    let (ca, namesake) = (TestCa::new("authority"), TestCa::new("authority"));
    let verifier = verifier_of(&ca, &[7]);
    for (signer, pair, expected) in [
        (&ca, ca.client("alice"), "accepted"),
        (&ca, ca.client("bob"), "not among those allowed"),
        (&ca, ca.numbered("alice", 7), "it is revoked"),
        (&ca, ca.issue("alice", &[], expired), "it has expired"),
        (&namesake, ca.client("alice"), "a signature is wrong"),
    ] {
        let verified = verifier.verify_client_cert(&version_1(signer, &pair).into(), &[], UnixTime::now());
        let found = verified
            .map_or_else(|error| refusals::reason(&error, TlsSettings::CLIENT_FLAGS), |_| "accepted".to_owned());
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

/// Every shorter prefix, and every single flipped bit.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let flipped = (0..8 * bytes.len()).map(|bit| {
        let mut bytes = bytes.to_vec();
        *bytes.get_mut(bit / 8).expect("a byte") ^= 1 << (bit % 8);
        bytes
    });
    (0..bytes.len()).map(|end| bytes.split_at(end).0.to_vec()).chain(flipped)
}

#[test]
fn no_damaged_certificate_or_list_is_accepted() {
    let ca = TestCa::new("authority");
    let verifier = verifier_of(&ca, &[]);
    for bytes in damaged(&version_1(&ca, &ca.client("alice"))).map(CertificateDer::from) {
        assert!(verifier.verify_client_cert(&bytes, &[], UnixTime::now()).is_err(), "{bytes:?}");
    }
    for bytes in damaged(&list_of(&ca, &[7, 8])) {
        assert!(RevocationList::read(&bytes, &verifier.cas, &[]).is_err(), "{bytes:?}");
    }
}

#[test]
fn the_certificate_of_an_authority_serves_only_if_it_is_the_trusted_one() {
    let trusted = TestCa::new("alice");
    let namesake = TestCa::new("alice");
    let verifier = verifier_of(&trusted, &[]);
    let check = |ca: &TestCa| verifier.verify_client_cert(&der(&ca.pem), &[], UnixTime::now()).is_ok();
    assert!(check(&trusted));
    assert!(!check(&namesake));
}
