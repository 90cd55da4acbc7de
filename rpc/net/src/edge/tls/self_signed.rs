//! A self-signed certificate and its key, kept in two files.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::time::{Duration, SystemTime};

use certificates::CertificateSummary;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::pki_types::UnixTime;
use tracing::{info, warn};

use super::files::Named;
use super::settings::{SelfSigned, TlsSettings};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The name of the curve P-521 in DER. etcd makes its keys on that curve, and the TLS library cannot use them.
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

/// Chooses other file names while the usual ones contain etcd's key: etcd must still start if the migration is called
/// off.
pub(super) fn spare_files_of_etcd(settings: &mut TlsSettings) {
    let key = Named { flag: settings.flags.auto_tls, path: &settings.key_file }.private_key();
    if key.is_ok_and(|key| memchr::memmem::find(key.secret_der(), P_521).is_some()) {
        settings.cert_file.set_extension(BESIDE_ETCD);
        settings.key_file.set_extension(BESIDE_ETCD);
    }
}

/// Copies files that have those other names to the usual ones, where clients look. etcd's stay as `*.etcd.pem`.
pub(super) fn replace_files_of_etcd(settings: &TlsSettings) -> io::Result<()> {
    let TlsSettings { cert_file, key_file, .. } = settings;
    if !key_file.to_string_lossy().ends_with(BESIDE_ETCD) {
        return Ok(());
    }

    // The key comes last: while it is etcd's, the next start repeats this.
    for own in [cert_file, key_file] {
        let usual = own.with_extension("").with_extension("pem");
        let aside = usual.with_extension("etcd.pem");
        if usual.exists() && !aside.exists() {
            write(&aside, &fs::read_to_string(&usual)?)?;
        }
        write(&usual, &fs::read_to_string(own)?)?;
    }

    warn!(path = %cert_file.display(), "etcd's self-signed certificate is replaced: its curve P-521 is not supported");
    Ok(())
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
    use base64::Engine;

    use super::super::{Tls, Versions, suites};
    use super::*;

    #[test]
    fn the_files_of_etcd_change_only_after_the_migration() {
        let dir = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        let curve = base64::engine::general_purpose::STANDARD.encode(P_521);
        let key = format!("-----BEGIN EC PRIVATE KEY-----\n{curve}\n-----END EC PRIVATE KEY-----\n");
        let settings = TlsSettings {
            caller: None,
            self_signed: Some(SelfSigned { hosts: vec!["localhost".to_owned()], validity_days: 1 }),
            flags: TlsSettings::PEER_FLAGS,
            cert_file: dir.path().join("cert.pem"),
            key_file: dir.path().join("key.pem"),
            clients: None,
            versions: Versions { tls12: true, tls13: true },
            suites: suites::all().suites,
        };
        fs::write(&settings.key_file, &key).unwrap();
        fs::write(&settings.cert_file, "of etcd").unwrap();

        let tls = Tls::load(settings.clone()).unwrap();
        assert_eq!([read("cert.pem"), read("key.pem")], ["of etcd", &key]);

        tls.replace_files_of_etcd().unwrap();
        Tls::load(settings).unwrap();
        assert_eq!(read("cert.pem"), read("cert.sternpost.pem"));
        assert_eq!([read("cert.etcd.pem"), read("key.etcd.pem")], ["of etcd", &key]);
    }
}
