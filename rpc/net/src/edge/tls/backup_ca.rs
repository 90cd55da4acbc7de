//! Follows `--backup-ca-file` for its expiries. The bucket's client reads the file by itself, by the same rules.

use std::path::{Path, PathBuf};

use certificates::TrustedCertificates;
use tracing::warn;

use super::config::trusted_cas;
use super::expiry::{CertificateExpiry, CertificateRole};
use super::files::{Named, Stamp, stamp};

/// The file at its last change.
#[derive(Clone, Debug)]
pub(super) struct BackupCa {
    path: PathBuf,
    stamp: Stamp,
    in_use: Option<TrustedCertificates>,
    /// Why the file is not in use.
    pub(super) problem: Option<String>,
}

impl BackupCa {
    /// Keeps the `old` certificates if the file cannot be loaded. Blocks.
    pub(super) fn read(path: &Path, old: Option<TrustedCertificates>) -> BackupCa {
        let stamp = stamp(path);
        let (in_use, problem) = match trusted_cas(Named { flag: "backup-ca-file", path }, old.as_ref()) {
            Ok(new) => (Some(new), None),
            Err(why) => {
                let problem = format!("certificates changed and cannot be loaded, the old ones stay in use: {why}");
                warn!("{problem}");
                (old, Some(problem))
            }
        };
        BackupCa { path: path.to_owned(), stamp, in_use, problem }
    }

    /// Reads the file again if it has changed. Blocks.
    pub(super) fn refreshed(self) -> BackupCa {
        if stamp(&self.path) == self.stamp { self } else { BackupCa::read(&self.path, self.in_use) }
    }

    pub(super) fn expiries(&self) -> Vec<CertificateExpiry> {
        let all = self.in_use.as_ref().map(TrustedCertificates::certificates).unwrap_or_default();
        CertificateExpiry::of_all(CertificateRole::BackupCa, &self.path, all)
    }
}
