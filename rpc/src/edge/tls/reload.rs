//! The certificates in use, loaded again when a handshake comes and a file has changed.

use std::sync::{Arc, Mutex, PoisonError};

use rustls::ServerConfig;
use tracing::{info, warn};

use super::files::{Stamp, stamp};
use super::self_signed;
use super::settings::TlsSettings;

/// The TLS configuration, reloaded when its files change.
#[derive(Debug)]
pub(crate) struct Tls {
    pub(super) settings: TlsSettings,
    /// The files' stamps before the last attempt to load them. Locked during a check.
    stamps: Mutex<Vec<Stamp>>,
    config: Mutex<Arc<ServerConfig>>,
}

impl Tls {
    /// Loads everything, and makes the certificate first if that was asked for. Blocks. The error is one line.
    pub(crate) fn load(settings: TlsSettings) -> Result<Tls, String> {
        if let Some(wanted) = &settings.self_signed {
            self_signed::prepare(&settings.cert_file, &settings.key_file, wanted)?;
        }
        let stamps = stamps(&settings);
        let config = Arc::new(settings.build()?);
        Ok(Tls { settings, stamps: Mutex::new(stamps), config: Mutex::new(config) })
    }

    /// The configuration for the next handshake. Blocks to check the files, and reloads them if one has changed. A failed reload keeps the
    /// old configuration and is logged once per change.
    pub(super) fn current(&self) -> Arc<ServerConfig> {
        let mut seen = self.stamps.lock().unwrap_or_else(PoisonError::into_inner);
        let stamps = stamps(&self.settings);
        if stamps != *seen {
            *seen = stamps;
            match self.settings.build() {
                Ok(config) => {
                    *self.config.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(config);
                    info!("certificates loaded again");
                }
                Err(why) => warn!("certificates changed and cannot be loaded, the old ones stay in use: {why}"),
            }
        }
        self.in_use()
    }

    /// The configuration loaded last.
    pub(super) fn in_use(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn stamps(settings: &TlsSettings) -> Vec<Stamp> {
    settings.files().into_iter().map(stamp).collect()
}
