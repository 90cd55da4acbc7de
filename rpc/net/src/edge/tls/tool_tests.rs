//! Files that real tools have made, in `tests/support/certificates`, and other spellings of them.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::path::{Path, PathBuf};

use certificates::{Purpose, RevocationError, RevocationList, TrustedCertificates, tls_provider};
use rustls::pki_types::UnixTime;
use tempfile::NamedTempFile;

use super::config::trusted_cas;
use super::files::Named;

const PAIRS: [&str; 5] = ["keytool", "openssl-pss", "openssl-t61", "openssl-bmp", "openssl-umlaut"];

fn fixture(name: &str, extension: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/support/certificates").join(name).with_extension(extension)
}

fn named(path: &Path) -> Named<'_> {
    Named { flag: "file", path }
}

fn file_with(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    file
}

fn trusted() -> TrustedCertificates {
    trusted_cas(named(&fixture("ca", "crt")), None).unwrap()
}

fn with_wrong_signature(signed: &[u8]) -> Vec<u8> {
    let mut bytes = signed.to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    bytes
}

#[test]
fn the_certificates_of_real_tools_name_their_user() {
    for name in PAIRS {
        let own = named(&fixture(name, "crt")).certificates().unwrap().remove(0);
        let chain = trusted().verify(Purpose::Client, &own, &[], UnixTime::now()).expect(name);
        assert_eq!(chain.first().unwrap().common_name().as_deref(), Some("app_1"), "{name}");

        trusted().verify(Purpose::Client, &with_wrong_signature(&own).into(), &[], UnixTime::now()).expect_err(name);
    }
}

#[test]
fn the_lists_of_real_tools_revoke() {
    for name in ["keytool", "sha1-rsa", "sha1-p256", "sha1-p384"] {
        let list = named(&fixture(name, "crl")).revocation_lists().unwrap().remove(0);
        assert!(RevocationList::read(&list, &trusted(), &[]).expect(name).contains(&[7]));

        let forged = RevocationList::read(&with_wrong_signature(&list), &trusted(), &[]);
        assert!(matches!(forged, Err(RevocationError::UnknownSigner)), "{name}");
    }
}

#[test]
fn a_key_works_under_any_label() {
    for name in PAIRS {
        let key = fs::read_to_string(fixture(name, "key")).unwrap();
        let key = key.replace("RSA PRIVATE", "PRIVATE").replace("EC PRIVATE", "PRIVATE");
        for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ECDSA PRIVATE KEY"] {
            let file = file_with(&key.replace("PRIVATE KEY", label));
            let pair = named(&fixture(name, "crt")).with_key(named(file.path()), &tls_provider());
            assert_eq!(pair.err(), None, "{name} as {label}");
        }
    }
}

#[test]
fn a_ca_file_counts_by_its_whole_certificates() {
    let read = |name, extension| fs::read_to_string(fixture(name, extension)).unwrap();
    let all = read("ca", "crt");
    let cut = "-----BEGIN CERTIFICATE-----\nMIIB\n";
    for text in [
        all.replace("CERTIFICATE", "X509 CERTIFICATE"),
        all.replace("BEGIN CERTIFICATE-----", "BEGIN CERTIFICATE-----\nComment: ours\n"),
        format!("{all}{cut}"),
        format!("{cut}{all}"),
        format!("{all}{}{}", read("keytool", "key"), read("keytool", "crl")),
    ] {
        assert_eq!(trusted_cas(named(file_with(&text).path()), Some(&trusted())), Ok(trusted()), "{text}");
    }

    let half_written = file_with(all.split_at(all.len() - 100).0);
    assert_eq!(trusted_cas(named(half_written.path()), None).unwrap().certificates().len(), 3);
    assert!(trusted_cas(named(half_written.path()), Some(&trusted())).unwrap_err().contains("it is damaged"));
}

#[test]
fn files_that_were_joined_without_a_newline_are_read_whole() {
    let [old, new] = ["old", "new"].map(kit::pki::TestCa::new);
    let own = new.server();
    let list = String::from_utf8(named(&fixture("keytool", "crl")).read().unwrap()).unwrap();

    for gap in ["", " ", "\u{feff}", "\r", "subject=next\n"] {
        let joined =
            |files: &[&str]| file_with(&files.iter().map(|file| file.trim_end()).collect::<Vec<_>>().join(gap));

        let cas = named(joined(&[&old.pem, &new.pem]).path()).certificates();
        assert_eq!(cas, Ok(vec![kit::pki::der(&old.pem), kit::pki::der(&new.pem)]), "{gap:?}");

        let all = joined(&[&own.cert, &own.key, &new.pem]);
        let pair = named(all.path()).with_key(named(all.path()), &tls_provider());
        assert_eq!(pair.map(|pair| pair.cert.len()), Ok(2), "{gap:?}");

        let lists = named(joined(&[&list, &list]).path()).revocation_lists();
        assert_eq!(lists.map(|lists| lists.len()), Ok(2), "{gap:?}");
    }
}

#[test]
fn a_block_that_is_joined_to_other_text_counts_as_damage() {
    let list = fs::read_to_string(fixture("keytool", "crl")).unwrap();
    let indented = format!("{list}  {}", list.replace('\n', "\n  "));
    let with_utf16 = format!("{list}{}", list.replace("", "\0"));
    for text in [format!("{list}# the end{list}"), format!("{}# {list}", list.trim_end()), indented, with_utf16] {
        assert!(named(file_with(&text).path()).revocation_lists().unwrap_err().contains("it is damaged"), "{text}");
    }
    assert_eq!(named(file_with(&format!("{list}\0\n{list}\0")).path()).revocation_lists().unwrap().len(), 2);
}

#[test]
fn a_half_written_chain_does_not_replace_the_whole_one() {
    let ca = kit::pki::TestCa::new("ca");
    let own = ca.server();
    let whole = format!("{}{}{}", own.key, own.cert, ca.pem);
    let load = |text, in_use| {
        let file = file_with(text);
        let files = ["cert-file", "key-file"].map(|flag| (flag, file.path().to_owned()));
        super::config::whole_key_pair(&files, in_use, &tls_provider())
    };

    let in_use = load(&whole, None).unwrap();
    assert!(load(whole.split_at(whole.len() - 100).0, Some(&in_use)).unwrap_err().contains("it is damaged"));
}

#[test]
fn no_damage_in_front_of_a_block_hides_it() {
    let ca = kit::pki::TestCa::new("ca");
    let own = ca.server();
    let mut rng = kit::Rng::new(kit::seed());

    for _ in 0..kit::size(500, 5000, 100_000) {
        let mut text = format!("{}{}", own.key, own.cert).into_bytes();
        for _ in 0..=rng.below(4) {
            let from = rng.below(text.len());
            let to = text.len().min(from + rng.below(40));
            let filler = *rng.pick(&["", "\n", "\r", ":", "=", "\u{ff}", "\n-----BEGIN ", "\n-----END "]);
            text.splice(from..to, filler.bytes());
        }
        text.extend(format!("\n{}", ca.pem).bytes());

        let blocks = certificates::PemBlocks::parse(&text);
        drop(blocks.private_key());
        assert_eq!(blocks.certificates().last(), Some(&kit::pki::der(&ca.pem)));
    }
}
