//! A self-signed certificate and its key, kept in two files.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, UnixTime};
use tracing::{info, warn};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::files::Named;
use super::settings::{SelfSigned, TlsSettings};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The name of the curve P-521 in DER. etcd makes its keys on that curve, and the TLS library cannot use them.
const P_521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];

/// Makes certificate and key unless both are there and the certificate is still good. The error is one line.
pub(super) fn prepare(settings: &TlsSettings, wanted: &SelfSigned) -> Result<(), String> {
    let TlsSettings { cert_file, key_file, flags, .. } = settings;
    set_aside_files_of_etcd(settings)?;
    if cert_file.exists() && key_file.exists() && !has_expired(Named { flag: flags.auto_tls, path: cert_file })? {
        return Ok(());
    }
    let (cert, key) = make(wanted).map_err(|error| format!("cannot make a certificate: {error}"))?;
    // The key is written first, so that an existing certificate always has one.
    for (path, text) in [(key_file, key), (cert_file, cert)] {
        write(path, &text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    info!(path = %cert_file.display(), validity_days = wanted.validity_days, "certificate made");
    Ok(())
}

/// An adopted directory has etcd's certificate and key. They stay under other names.
fn set_aside_files_of_etcd(settings: &TlsSettings) -> Result<(), String> {
    let TlsSettings { cert_file, key_file, flags, .. } = settings;
    let key = Named { flag: flags.auto_tls, path: key_file }.private_key();
    if !key.is_ok_and(|key| memchr::memmem::find(key.secret_der(), P_521).is_some()) {
        return Ok(());
    }
    // The certificate goes first, so that an existing certificate always has its key.
    for path in [cert_file, key_file].into_iter().filter(|path| path.exists()) {
        let aside = path.with_extension("etcd.pem");
        fs::rename(path, aside).map_err(|error| format!("cannot rename {}: {error}", path.display()))?;
    }
    warn!(path = %cert_file.display(), "etcd's self-signed certificate is replaced: its curve P-521 is not supported");
    Ok(())
}

fn has_expired(cert_file: Named<'_>) -> Result<bool, String> {
    let certificates = cert_file.certificates()?;
    Ok(certificates
        .first()
        .is_some_and(|certificate| matches!(verify(certificate), Err(webpki::Error::CertExpired { .. }))))
}

/// Verifies the certificate like a client that trusts it.
fn verify(certificate: &CertificateDer<'_>) -> Result<(), webpki::Error> {
    let parsed = EndEntityCert::try_from(certificate)?;
    let anchors = [anchor_from_trusted_cert(certificate)?];
    let algorithms = ring::default_provider().signature_verification_algorithms.all;
    let usage = KeyUsage::server_auth();
    parsed.verify_for_usage(algorithms, &anchors, &[], UnixTime::now(), usage, None, None).map(drop)
}

fn make(wanted: &SelfSigned) -> Result<(String, String), rcgen::Error> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new(wanted.hosts.clone())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "sternpost");
    let now = SystemTime::now();
    params.not_before = now.into();
    params.not_after = (now + DAY * wanted.validity_days).into();
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// Replaces a file atomically; only its owner can read it.
fn write(path: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let part = path.with_extension("part");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&part, path)
}
