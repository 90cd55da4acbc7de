//! A self-signed certificate and its key, kept in two files.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::time::{Duration, SystemTime};

use certificates::CertificateSummary;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::pki_types::UnixTime;
use tracing::info;

use super::expiry::CertificateRole;
use super::files::Named;
use super::settings::{SelfSigned, TlsSettings};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The name of the curve P-521 in DER. etcd makes its keys on that curve.
const P_521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];
/// The extension of our files beside those of etcd.
const BESIDE_ETCD: &str = "sternpost.pem";

/// Makes certificate and key unless both are there and the certificate is still good. The error is one line.
pub(super) fn prepare(settings: &TlsSettings, wanted: &SelfSigned) -> Result<(), String> {
    let TlsSettings { cert_file, key_file, flags, .. } = settings;
    if cert_file.exists() && key_file.exists() && !has_expired(Named { flag: flags.auto_tls, path: cert_file })? {
        return Ok(());
    }
    wanted.create(cert_file, key_file).map_err(|error| format!("cannot write {}: {error}", cert_file.display()))?;
    info!(path = %cert_file.display(), validity_days = wanted.validity_days, "certificate made");
    Ok(())
}

impl SelfSigned {
    /// Writes a new certificate and its key, which only their owner can read.
    pub fn create(&self, cert_file: &Path, key_file: &Path) -> io::Result<()> {
        let (cert, key) = make(self).map_err(io::Error::other)?;
        // The key is written first, so that an existing certificate always has one.
        write(key_file, &key)?;
        write(cert_file, &cert)
    }
}

/// Chooses other file names for a member while the usual ones contain etcd's key, because etcd must still start if the
/// migration is called off. Clients keep the certificate that they already trust.
pub(super) fn spare_files_of_etcd(settings: &mut TlsSettings) {
    let [role, _] = settings.flags.roles;
    if role != CertificateRole::Peer {
        return;
    }

    let key = Named { flag: settings.flags.auto_tls, path: &settings.key_file }.private_key();
    if key.is_ok_and(|key| memchr::memmem::find(key.secret_der(), P_521).is_some()) {
        settings.cert_file.set_extension(BESIDE_ETCD);
        settings.key_file.set_extension(BESIDE_ETCD);
    }
}

fn has_expired(cert_file: Named<'_>) -> Result<bool, String> {
    let certificates = cert_file.certificates()?;
    let own = certificates.first().and_then(|certificate| CertificateSummary::of(certificate));
    Ok(own.is_some_and(|own| own.not_after.unix_duration().as_secs() < UnixTime::now().as_secs()))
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
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// Replaces a file atomically; only its owner can read it.
fn write(path: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    let part = path.with_extension("part");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
    if let Ok(replaced) = path.metadata() {
        // After a hand-back, etcd's user reads the file again. Only root may give it away.
        drop(fchown(&file, Some(replaced.uid()), Some(replaced.gid())));
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&part, path)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::super::{Tls, tests};
    use super::*;

    #[test]
    fn clients_get_the_certificate_of_etcd_and_members_another_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
        let cert = CertificateParams::default().self_signed(&key).unwrap();
        let mut settings = tests::settings(dir.path());
        settings.self_signed = Some(SelfSigned { hosts: vec!["localhost".to_owned()], validity_days: 1 });
        fs::write(&settings.cert_file, cert.pem()).unwrap();
        fs::write(&settings.key_file, key.serialize_pem()).unwrap();

        for (flags, is_of_etcd) in [(TlsSettings::CLIENT_FLAGS, true), (TlsSettings::PEER_FLAGS, false)] {
            let tls = Tls::load(TlsSettings { flags, ..settings.clone() }).unwrap();
            assert_eq!(tls.loaded.borrow().own.cert.contains(cert.der()), is_of_etcd);
            assert_eq!(fs::read_to_string(&settings.cert_file).unwrap(), cert.pem());
            assert_eq!(fs::read_to_string(&settings.key_file).unwrap(), key.serialize_pem());
        }
    }
}
