//! The expiry of the certificates that a server has loaded, for its metrics, its log and its web UI.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use certificates::CertificateSummary;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use tracing::{error, warn};

use super::backup_ca::BackupCa;
use super::reload::Tls;
use crate::threads::repeat_on_own_thread;

const DAY_SECONDS: u64 = 24 * 3600;
/// The warnings begin this long before an expiry, as in `packaging/alerts.yml`.
const NOTICE_SECONDS: u64 = 30 * DAY_SECONDS;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a file of certificates serves for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CertificateRole {
    /// `--cert-file`, or that of `--auto-tls`.
    Server,
    /// `--trusted-ca-file`.
    ClientCa,
    /// `--peer-cert-file`.
    Peer,
    /// `--peer-client-cert-file`.
    PeerClient,
    /// `--peer-trusted-ca-file`.
    PeerCa,
    /// `--backup-ca-file`.
    BackupCa,
}

impl CertificateRole {
    /// As the metric and the log give it.
    pub fn label(self) -> &'static str {
        match self {
            CertificateRole::Server => "server",
            CertificateRole::ClientCa => "client-ca",
            CertificateRole::Peer => "peer",
            CertificateRole::PeerClient => "peer-client",
            CertificateRole::PeerCa => "peer-ca",
            CertificateRole::BackupCa => "backup-ca",
        }
    }
}

/// How urgent an expiry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryStage {
    /// More than 30 days are left.
    Distant,
    /// 30 days or less are left.
    Near,
    /// The certificate has expired.
    Past,
}

/// One loaded certificate. They sort by file, and then by date.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct CertificateExpiry {
    /// What its file serves for.
    pub role: CertificateRole,
    /// The file, as its flag names it.
    pub file: PathBuf,
    /// Its date and its names.
    pub certificate: CertificateSummary,
}

impl CertificateExpiry {
    /// Those of a file, in its order.
    pub fn of_all(role: CertificateRole, file: &Path, all: &[CertificateDer<'_>]) -> Vec<CertificateExpiry> {
        let summaries = all.iter().filter_map(|certificate| CertificateSummary::of(certificate));
        summaries.map(|certificate| CertificateExpiry { role, file: file.to_owned(), certificate }).collect()
    }

    /// The last second of its validity, since 1970.
    pub fn not_after_seconds(&self) -> u64 {
        self.certificate.not_after.unix_duration().as_secs()
    }

    /// The stage at a time in seconds since 1970.
    pub fn stage(&self, now_seconds: u64) -> ExpiryStage {
        ExpiryStage::of(self.not_after_seconds(), now_seconds)
    }
}

impl ExpiryStage {
    /// Both times are in seconds since 1970.
    pub fn of(not_after_seconds: u64, now_seconds: u64) -> ExpiryStage {
        match not_after_seconds.checked_sub(now_seconds) {
            None => ExpiryStage::Past,
            Some(..=NOTICE_SECONDS) => ExpiryStage::Near,
            Some(_) => ExpiryStage::Distant,
        }
    }
}

/// An expired certificate among those that a listener shows, or else their issuer in its CA file, unless that file has a valid one too.
pub(super) fn expired_in_own_chain(
    loaded: &[CertificateExpiry],
    [own_role, ca_role]: [CertificateRole; 2],
    now: UnixTime,
) -> Option<&CertificateExpiry> {
    let has_expired = |one: &&CertificateExpiry| one.stage(now.as_secs()) == ExpiryStage::Past;
    let own = || loaded.iter().filter(|one| one.role == own_role);

    own().find(has_expired).or_else(|| {
        let issuer = &own().next_back()?.certificate.issuer;
        let issuers = loaded.iter().filter(|one| one.role == ca_role && one.certificate.subject == *issuer);
        issuers.max_by_key(|one| one.not_after_seconds()).filter(has_expired)
    })
}

/// The expired certificates in the CA file of a listener.
pub(super) fn expired_cas(
    loaded: &[CertificateExpiry],
    [_, ca_role]: [CertificateRole; 2],
    now: UnixTime,
) -> Vec<&CertificateExpiry> {
    loaded.iter().filter(|one| one.role == ca_role && one.stage(now.as_secs()) == ExpiryStage::Past).collect()
}

/// The certificates of one server. It logs each near or past expiry once a day.
#[derive(Debug, Default)]
pub struct LoadedCertificates {
    /// By the role of their own certificate.
    listeners: Mutex<BTreeMap<CertificateRole, Weak<Tls>>>,
    of_backup: Mutex<Option<BackupCa>>,
    /// The stage and the time of each certificate's last line.
    logged: Mutex<BTreeMap<CertificateExpiry, (ExpiryStage, u64)>>,
}

impl LoadedCertificates {
    /// Follows the files of the client URLs or of the peer URLs, in place of those that were loaded for them earlier.
    pub fn follow(&self, tls: &Arc<Tls>) {
        let [role, _] = tls.settings.flags.roles;
        self.listeners.lock().insert(role, Arc::downgrade(tls));
        // The start may be about to fail because of an expiry.
        self.log_due();
        tls.log_problems();
    }

    /// The files that failed to reload, and the certificates that the other side would refuse, one line each.
    pub fn problems(&self) -> Vec<String> {
        let listeners: Vec<Arc<Tls>> = self.listeners.lock().values().filter_map(Weak::upgrade).collect();
        let of_backup = self.of_backup.lock().as_ref().and_then(|file| file.problem.clone());
        let distinct: BTreeSet<String> = listeners.iter().flat_map(|tls| tls.problems()).chain(of_backup).collect();
        distinct.into_iter().collect()
    }

    /// Follows the CA file of the backup. Blocks.
    pub fn add_backup_ca(&self, path: &Path) {
        *self.of_backup.lock() = Some(BackupCa::read(path, None));
    }

    fn refresh_backup_ca(&self) {
        let Some(file) = self.of_backup.lock().clone() else { return };
        let file = file.refreshed();
        *self.of_backup.lock() = Some(file);
    }

    /// All certificates, sorted.
    pub fn all(&self) -> Vec<CertificateExpiry> {
        let mut all = self.of_backup.lock().as_ref().map(BackupCa::expiries).unwrap_or_default();
        for tls in self.listeners.lock().values().filter_map(Weak::upgrade) {
            all.extend_from_slice(&tls.loaded.borrow().expiries);
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Logs expiries until the future is dropped.
    pub async fn log_expiries(certificates: Weak<LoadedCertificates>) {
        let check = move || {
            let Some(certificates) = certificates.upgrade() else { return };
            certificates.refresh_backup_ca();
            certificates.log_due();
        };
        tokio::time::sleep(CHECK_INTERVAL).await;
        repeat_on_own_thread("tls-expiry", CHECK_INTERVAL, check).await;
    }

    fn log_due(&self) {
        for (expiry, stage) in self.take_due(UnixTime::now().as_secs()) {
            let role = expiry.role.label();
            let file = expiry.file.display();
            let CertificateSummary { subject, not_after, .. } = &expiry.certificate;
            if stage == ExpiryStage::Past {
                error!(%role, %file, subject, %not_after, "a certificate has expired; renew it, or remove it if it is unused");
            } else {
                warn!(%role, %file, subject, %not_after, "a certificate expires soon; renew it");
            }
        }
    }

    /// The certificates that need a line now: their stage has changed, or their last line is a day old.
    pub(super) fn take_due(&self, now_seconds: u64) -> Vec<(CertificateExpiry, ExpiryStage)> {
        let all = self.all();
        let mut logged = self.logged.lock();
        logged.retain(|expiry, (stage, at)| {
            *stage == expiry.stage(now_seconds) && at.abs_diff(now_seconds) < DAY_SECONDS
        });

        let mut due = Vec::new();
        for expiry in all {
            let stage = expiry.stage(now_seconds);
            if stage != ExpiryStage::Distant && !logged.contains_key(&expiry) {
                logged.insert(expiry.clone(), (stage, now_seconds));
                due.push((expiry, stage));
            }
        }
        due
    }
}
