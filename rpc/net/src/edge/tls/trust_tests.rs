//! Tests of the limits of a trusted certificate, and of the notice before an expiry.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use certificates::{Purpose, TrustedCertificates};
use kit::pki::{TestCa, der, expired};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, UnixTime};

use super::tests::{settings, signed_again, to_version_1, write};
use super::*;

const ACCEPTED: &str = "accepted";
const DAY: u64 = 24 * 3600;

fn in_days(days: u64) -> SystemTime {
    SystemTime::now() + Duration::from_secs(days * DAY)
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn root(alter: impl FnOnce(&mut CertificateParams)) -> TestCa {
    let mut params = ca_params("top");
    alter(&mut params);
    let key = KeyPair::generate().expect("a key");
    TestCa { pem: params.self_signed(&key).expect("a certificate").pem(), issuer: Issuer::new(params, key) }
}

fn intermediate(above: &TestCa) -> TestCa {
    let params = ca_params("middle");
    let key = KeyPair::generate().expect("a key");
    let pem = params.signed_by(&key, &above.issuer).expect("a certificate").pem();
    TestCa { pem, issuer: Issuer::new(params, key) }
}

/// A client and a dialled server get the same verdict.
#[track_caller]
fn check(trusted: &[CertificateDer<'static>], presented: &[CertificateDer<'static>], expected: &str) {
    let trusted = TrustedCertificates::new(trusted.to_vec()).expect("a CA file");
    let (own, intermediates) = presented.split_first().expect("a certificate");
    for purpose in [Purpose::Client, Purpose::Server] {
        let found = match trusted.verify(purpose, own, intermediates, UnixTime::now()) {
            Ok(_) => ACCEPTED.to_owned(),
            Err(error) => refusals::reason(&error, TlsSettings::CLIENT_FLAGS),
        };
        assert!(found.contains(expected), "{purpose:?}: expected {expected:?}, found {found:?}");
    }
}

#[test]
fn a_trusted_certificate_issues_only_within_its_limits() {
    let check_root = |alter: fn(&mut CertificateParams), expected| {
        let root = root(alter);
        check(&[der(&root.pem)], &[root.client("root").der()], expected);
    };

    check_root(|_| {}, ACCEPTED);
    check_root(|root| root.is_ca = IsCa::ExplicitNoCa, "CN=top lacks basicConstraints CA:TRUE");
    check_root(|root| root.is_ca = IsCa::NoCa, "CN=top lacks basicConstraints CA:TRUE");
    check_root(expired, "a CA in its chain or in --trusted-ca-file has expired");
    check_root(|root| root.not_before = in_days(1).into(), "in --trusted-ca-file is not valid yet");
    check_root(|root| root.key_usages = vec![KeyUsagePurpose::CrlSign], "CN=top lacks keyCertSign");
    check_root(|root| root.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning], "extended key usage of");
    check_root(|root| root.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any], ACCEPTED);
}

#[test]
fn the_path_length_of_a_trusted_ca_counts_intermediates() {
    for (most, expected) in [(0, "longer than the pathlen"), (1, ACCEPTED)] {
        let root = root(|root| root.is_ca = IsCa::Ca(BasicConstraints::Constrained(most)));
        let middle = intermediate(&root);
        check(&[der(&root.pem)], &[root.client("a").der()], ACCEPTED);
        check(&[der(&root.pem)], &[middle.client("a").der(), der(&middle.pem)], expected);
    }
}

#[test]
fn a_listed_certificate_admits_only_its_own_bytes() {
    let listed = root(|root| root.is_ca = IsCa::ExplicitNoCa);
    check(&[der(&listed.pem)], &[der(&listed.pem)], ACCEPTED);
    let old = der(&root(expired).pem);
    check(std::slice::from_ref(&old), std::slice::from_ref(&old), "it has expired on 20");

    // The issuer of a listed certificate need not be known.
    let issuer = root(|_| {});
    let issued = [issuer.client("a").der()];
    check(&issued, &issued, ACCEPTED);
    check(&issued, &[issuer.client("a").der()], "no CA in");

    // Version 1 has no CA flag, and only a root is taken for a CA.
    let client = intermediate(&issuer);
    let of_version_1 = [signed_again(&issuer, &der(&client.pem), to_version_1).into()];
    check(&of_version_1, &of_version_1, ACCEPTED);
    check(&of_version_1, &[client.client("root").der()], "admits only itself");

    let mut renamed = ca_params("top");
    renamed.subject_alt_names = CertificateParams::new(["admin.example".to_owned()]).expect("a name").subject_alt_names;
    let renamed = renamed.self_signed(issuer.issuer.key()).expect("a certificate");
    check(&[der(&issuer.pem)], &[renamed.der().clone()], "not itself among the trusted ones");
}

#[test]
fn old_and_odd_roots_keep_working() {
    let root = root(|_| {});
    let client = [root.client("a").der()];
    let changed =
        |change: &dyn Fn(&mut Vec<Vec<u8>>)| CertificateDer::from(signed_again(&root, &der(&root.pem), change));
    let with_field =
        |index: usize, field: &[u8]| changed(&|fields| *fields.get_mut(index).expect("a field") = field.to_vec());
    let valid_until = |end: &[u8]| with_field(4, &[b"\x30\x22\x18\x0f00010101000000Z\x18\x0f", end].concat());

    check(&[changed(&to_version_1)], &client, ACCEPTED);
    check(&[with_field(1, &[&[2, 32][..], &[1; 32]].concat())], &client, ACCEPTED);
    check(&[valid_until(b"99991231235959Z")], &client, ACCEPTED);
    check(&[valid_until(b"19691231235959Z")], &client, "has expired");

    // An expired copy, or one with a negative serial number, does not hide the sound one.
    check(&[valid_until(b"20200101000000Z"), with_field(1, &[2, 1, 0xff]), der(&root.pem)], &client, ACCEPTED);
    TrustedCertificates::new(vec![with_field(1, &[2, 1, 0xff])]).expect_err("nothing is left");
}

/// The files of a server whose CA is also that of its clients.
fn load(dir: &std::path::Path, ca: &TestCa, days: u64) -> Arc<Tls> {
    write(dir, &ca.issue("server", &["localhost"], |own| own.not_after = in_days(days).into()));
    fs::write(dir.join("ca"), &ca.pem).expect("a file");
    let clients = ClientCertificates {
        trusted_ca_file: dir.join("ca"),
        crl_file: None,
        allowed: Allowed::Anyone,
        names_the_user: true,
        checks_host: false,
    };
    Arc::new(Tls::load(TlsSettings { clients: Some(clients), ..settings(dir) }).expect("right files"))
}

#[test]
fn an_expiry_is_logged_daily_from_30_days_before_until_the_file_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let ca = root(|_| {});
    let tls = load(dir.path(), &ca, 40);
    let loaded = LoadedCertificates::default();
    loaded.follow(&tls);
    let end = loaded.all().first().expect("the server's own").not_after_seconds();

    let due = |now| Vec::from_iter(loaded.take_due(now).into_iter().map(|(one, stage)| (one.file, stage)));
    let own = |stage| [(dir.path().join("cert"), stage)];
    assert_eq!(due(end - 30 * DAY - 1), []);
    assert_eq!(due(end - 30 * DAY), own(ExpiryStage::Near));
    assert_eq!(due(end - 29 * DAY - 1), []);
    assert_eq!(due(end - 29 * DAY), own(ExpiryStage::Near));
    assert_eq!(due(end), own(ExpiryStage::Near));
    assert_eq!(due(end + 1), own(ExpiryStage::Past));
    assert_eq!(due(end + 2), []);

    write(dir.path(), &ca.issue("server", &["localhost"], |own| own.not_after = in_days(400).into()));
    tls.current();
    assert_eq!(due(end + 2 * DAY), []);
}

#[test]
fn a_client_s_vague_alert_is_explained_by_the_expiry_of_the_server_s_ca() {
    for (ca, expected) in [(root(|_| {}), "does not trust this server's"), (root(expired), "/ca has expired on 20")] {
        let dir = tempfile::tempdir().expect("a directory");
        let tls = load(dir.path(), &ca, 40);
        let alert = std::io::Error::other(rustls::Error::AlertReceived(rustls::AlertDescription::BadCertificate));

        let found = refusals::explained(alert, TlsSettings::CLIENT_FLAGS, &tls.loaded.borrow().expiries).to_string();
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn a_refusal_below_an_expired_ca_names_its_subject_its_file_and_its_date() {
    let dir = tempfile::tempdir().expect("a directory");
    let tls = load(dir.path(), &root(expired), 40);
    let refusal = std::io::Error::other(rustls::Error::from(rustls::CertificateError::Expired));

    let found = refusals::explained(refusal, TlsSettings::CLIENT_FLAGS, &tls.loaded.borrow().expiries).to_string();
    assert!(found.contains("has expired; CN=top in ") && found.contains("/ca has expired on 20"), "{found}");
}

#[tokio::test]
async fn a_renewed_ca_keeps_the_connections_that_are_older_than_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let ca = root(|_| {});
    let tls = load(dir.path(), &ca, 40);
    let chain = [ca.client("a").der()];
    let mut refused = Box::pin(tls.until_refused_as(Purpose::Client, &chain));
    assert_eq!(futures_util::FutureExt::now_or_never(&mut refused), None);

    // Certificates count whole seconds.
    let accepted_by = UnixTime::now().as_secs();
    while UnixTime::now().as_secs() == accepted_by {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut renewed = ca_params("top");
    renewed.not_before = SystemTime::now().into();
    fs::write(dir.path().join("ca"), renewed.self_signed(ca.issuer.key()).expect("a certificate").pem())
        .expect("a file");
    tls.current();
    assert_eq!(futures_util::FutureExt::now_or_never(&mut refused), None);

    fs::write(dir.path().join("ca"), TestCa::new("another").pem).expect("a file");
    tls.current();
    assert!(refused.await.contains("no CA in"));
}
