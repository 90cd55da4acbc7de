//! A chain with constraints in the server's files and verifiers. `certificates` tests the constraints themselves.

use certificates::{Purpose, TrustedCertificates};
use kit::chains::{TestChain, constrained, names, permits, uri};
use rustls::pki_types::{ServerName, UnixTime};

use super::verifier::Verifier;
use super::{Allowed, Named, TlsSettings, refusals};

#[test]
fn a_client_is_admitted_only_within_the_constraints() {
    let check = |chain: TestChain| {
        let root = TrustedCertificates::new(vec![chain.root.der().clone()]).expect("an authority");
        let verifier = Verifier::new(root, Vec::new(), Allowed::Names(vec!["level 2".to_owned()]));
        let (own, intermediates) = chain.presented.split_first().expect("a certificate");
        verifier.check(Purpose::Client, own, intermediates, UnixTime::now())
    };
    check(TestChain::new(&constrained().each_ref().map(Vec::as_slice))).expect("it obeys them");

    let outside = TestChain::new(&[&[], &[permits(&[uri("a.org")])], &[names(&[uri("spiffe://b.org")])]]);
    let refusal = refusals::reason(&check(outside).expect_err("another host"), TlsSettings::CLIENT_FLAGS);
    assert!(refusal.contains("violates the nameConstraints"), "{refusal}");
}

#[test]
fn a_constrained_chain_serves_as_a_server_s_own_and_for_those_who_dial_it() {
    let chain = TestChain::new(&constrained().each_ref().map(Vec::as_slice));
    let dir = tempfile::tempdir().expect("a directory");
    let paths = ["cert", "key", "ca"].map(|name| dir.path().join(name));
    for (path, text) in paths.iter().zip(chain.own_files.iter().chain([&chain.root.pem()])) {
        std::fs::write(path, text).expect("a file");
    }
    let [cert, key, ca] = paths.each_ref().map(|path| Named { flag: "file", path });

    let sent = cert.with_key(key, &certificates::tls_provider()).expect("a pair").cert;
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
