//! The fuzz targets of certificates, revocation lists and PEM. `tests/simulation/fuzz/README.md` has their rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::sync::LazyLock;

use der::{Reader, SliceReader};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::*;

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate that have their seeds here. Those of `chain` need a crate of the tests.
pub const TARGETS: [FuzzTarget; 2] = [("certificate", signed_object, der_seeds), ("pem", pem, pem_seeds)];

const CA_FILE: &[u8] = include_bytes!("../../tests/support/certificates/ca.crt");
const OTHER_FILES: [&[u8]; 7] = [
    include_bytes!("../../tests/support/certificates/keytool.crl"),
    include_bytes!("../../tests/support/certificates/keytool.crt"),
    include_bytes!("../../tests/support/certificates/keytool.key"),
    include_bytes!("../../tests/support/certificates/openssl-bmp.crt"),
    include_bytes!("../../tests/support/certificates/openssl-pss.crt"),
    include_bytes!("../../tests/support/certificates/openssl-t61.crt"),
    include_bytes!("../../tests/support/certificates/openssl-umlaut.crt"),
];

static TRUSTED: LazyLock<TrustedCertificates> =
    LazyLock::new(|| TrustedCertificates::new(PemBlocks::parse(CA_FILE).certificates()).unwrap());

/// The input is a certificate or a revocation list in DER.
fn signed_object(input: &[u8]) -> bool {
    let _ = CertificateSummary::of(input);
    let Ok(parsed) = ParsedCertificate::parse(input) else {
        return !matches!(RevocationList::read(input, &TRUSTED, &[]), Err(RevocationError::Malformed));
    };

    let host = ServerName::try_from("a.example.org").unwrap();
    let _ = (parsed.common_name(), parsed.hosts(), parsed.is_for_host(&host));
    let _ = TRUSTED.verify(Purpose::Client, &input.into(), &[], start_of(&parsed));
    true
}

fn start_of(certificate: &ParsedCertificate<'_>) -> UnixTime {
    UnixTime::since_unix_epoch(certificate.not_before.unix_duration())
}

fn der_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for blocks in OTHER_FILES.map(PemBlocks::parse) {
        seeds.extend(blocks.certificates().iter().map(|one| one.to_vec()));
        seeds.extend(blocks.revocation_lists().iter().map(|one| one.to_vec()));
    }
    seeds
}

/// The input is certificates in DER: the trusted one, the end entity, and its issuers.
pub fn chain(input: &[u8]) -> bool {
    let mut reader = SliceReader::new(input).unwrap();
    let all: Vec<_> = std::iter::from_fn(|| reader.tlv_bytes().ok().map(CertificateDer::from)).take(5).collect();
    let [root, own, issuers @ ..] = all.as_slice() else { return false };
    let Ok(parsed) = all.iter().map(|one| ParsedCertificate::parse(one)).collect::<Result<Vec<_>, _>>() else {
        return false;
    };

    // A mutation breaks a signature, so the rules that follow the signatures are also called directly.
    let below: Vec<_> = parsed[1..].iter().rev().collect();
    let _ = policies::check(&below).map_err(|error| error.to_string());
    for constraints in parsed.iter().filter_map(|one| one.name_constraints.as_ref()) {
        let _ = constraints.check(&below).map_err(|error| error.to_string());
    }

    let Ok(trusted) = TrustedCertificates::new(vec![root.clone().into_owned()]) else { return false };
    let _ = trusted.verify(Purpose::Server, own, issuers, start_of(&parsed[1]));
    true
}

/// The input is a file in PEM.
fn pem(input: &[u8]) -> bool {
    let blocks = PemBlocks::parse(input);
    let _ = (blocks.revocation_lists(), blocks.rsa_public_key(), blocks.private_key(), blocks.certificates());
    let _ = blocks.may_have_lost(TRUSTED.certificates());
    !blocks.is_corrupt()
}

fn pem_seeds() -> Vec<Vec<u8>> {
    vec![CA_FILE.to_vec(), OTHER_FILES[1..3].concat()]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 300));
    kit::fuzz::replay(("chain", chain, || vec![kit::chains::constrained_der()]), 200);
}
