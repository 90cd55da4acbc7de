//! Reloads changed TLS files, before a handshake and once a second, and verifies open connections against them.

use std::sync::Arc;
use std::time::Duration;

use certificates::Purpose;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::sync::watch;
use tracing::{info, warn};

use super::config::LoadedFiles;
use super::files::{Stamp, stamp};
use super::refusals::reason;
use super::self_check::SelfCheck;
use super::self_signed;
use super::settings::TlsSettings;
use crate::threads::repeat_on_own_thread;

/// The pause between two checks of the files; a revoked client stays connected about this long.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The TLS configuration, reloaded when its files change.
#[derive(Debug)]
pub struct Tls {
    pub(super) settings: TlsSettings,
    /// The files' stamps before the last attempt to load them. Locked during a check.
    stamps: Mutex<Vec<Stamp>>,
    pub(super) loaded: watch::Sender<Arc<LoadedFiles>>,
    /// Why the last reload kept old files.
    failures: Mutex<Vec<String>>,
    self_check: Mutex<SelfCheck>,
}

impl Tls {
    /// Loads everything, and makes the certificate first if that was asked for. Blocks. The error is one line.
    pub fn load(mut settings: TlsSettings) -> Result<Tls, String> {
        if let Some(wanted) = settings.self_signed.clone() {
            self_signed::spare_files_of_etcd(&mut settings);
            self_signed::prepare(&settings, &wanted)?;
        }
        let stamps = stamps(&settings);
        let loaded = watch::Sender::new(Arc::new(settings.build(None, &mut Vec::new())?));
        let self_check = Mutex::new(SelfCheck::CertificateOnly);
        Ok(Tls { settings, stamps: Mutex::new(stamps), loaded, failures: Mutex::default(), self_check })
    }

    /// The configuration for the next handshake. Blocks to check the files, and reloads them if one has changed. A failed reload keeps the
    /// old configuration and is logged once per change.
    pub(super) fn current(&self) -> Arc<ServerConfig> {
        let mut seen = self.stamps.lock();
        let stamps = stamps(&self.settings);
        if stamps != *seen {
            *seen = stamps;
            let old = Arc::clone(&self.loaded.borrow());
            self.self_check.lock().learn_from(&self.settings, &old);

            let mut failures = Vec::new();
            match self.settings.build(Some(&old), &mut failures) {
                Ok(new) if new == *old => {}
                Ok(new) => {
                    self.loaded.send_replace(Arc::new(new));
                    info!("certificates loaded again");
                }
                Err(why) => failures.push(why),
            }
            *self.failures.lock() = failures;
            self.log_problems();
        }
        self.in_use()
    }

    /// What will fail at the next start or the next connection, one line each.
    pub(super) fn problems(&self) -> Vec<String> {
        let describe = |why| format!("certificates changed and cannot be loaded, the old ones stay in use: {why}");
        let failures = self.failures.lock().clone();
        let loaded = Arc::clone(&self.loaded.borrow());
        let findings = self.self_check.lock().findings(&self.settings, &loaded);
        failures.into_iter().map(describe).chain(findings).collect()
    }

    pub(super) fn log_problems(&self) {
        for problem in self.problems() {
            warn!("{problem}");
        }
    }

    /// The configuration loaded last.
    pub(super) fn in_use(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.borrow().config)
    }

    /// Checks the files for ever. Warns once of each overdue revocation list. Such a list stays in force:
    /// refusing every client would turn a late list into an outage.
    pub(in crate::edge) async fn follow_files(self: Arc<Self>) {
        let mut warned = None;
        let check = move || {
            self.current();

            let verifier = self.loaded.borrow().verifier.clone();
            let lists = verifier.iter().flat_map(|verifier| &verifier.revoked);
            let overdue = lists.filter_map(|list| list.overdue(UnixTime::now())).max();
            if let Some(next_update) = overdue.filter(|_| overdue != warned) {
                let flag = self.settings.flags.crl_file;
                warn!(%next_update, "the list of --{flag} has expired: newer revocations may be missing");
            }
            warned = overdue;
        };
        repeat_on_own_thread("tls-files", CHECK_INTERVAL, check).await;
    }

    /// Waits until changed files refuse a client that was just accepted, and returns the reason.
    pub(in crate::edge) async fn until_refused(&self, chain: Vec<CertificateDer<'static>>) -> String {
        self.until_refused_as(Purpose::Client, &chain).await
    }

    /// Validity is checked at the time of the handshake, so a certificate that expires keeps its connection. A CA that
    /// was renewed since then was not valid at that time, so the present counts too.
    pub(super) async fn until_refused_as(&self, purpose: Purpose, chain: &[CertificateDer<'_>]) -> String {
        let mut loaded = self.loaded.subscribe();
        let accepted_at = UnixTime::now();
        // The first round covers a change during the handshake.
        loaded.mark_changed();
        while loaded.changed().await.is_ok() {
            if self.refusal(purpose, chain, accepted_at).is_some()
                && let Some(why) = self.refusal(purpose, chain, UnixTime::now())
            {
                return why;
            }
        }
        std::future::pending().await
    }

    /// Why the files that were loaded last refuse a chain, if they do.
    pub(super) fn refusal(&self, purpose: Purpose, chain: &[CertificateDer<'_>], now: UnixTime) -> Option<String> {
        let verifier = self.loaded.borrow().verifier.clone()?;
        let (own, intermediates) = chain.split_first()?;
        let error = verifier.check(purpose, own, intermediates, now).err()?;
        Some(reason(&error, self.settings.flags))
    }
}

fn stamps(settings: &TlsSettings) -> Vec<Stamp> {
    settings.files().into_iter().map(stamp).collect()
}
