//! Stands in for `keys.rs` in a build without the feature `backup`: no key can be read.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use crate::bucket::not_built;
use crate::error::BackupError;

/// Public keys. This build has none.
#[derive(Clone, Debug)]
pub enum Recipients {}

/// Private keys. This build has none.
#[derive(Clone, Debug, Default)]
pub struct Identities(());

impl Recipients {
    /// Always fails.
    pub fn read(_: &Path) -> Result<Recipients, BackupError> {
        Err(not_built())
    }

    /// A short hash of the keys.
    pub fn fingerprint(&self) -> u32 {
        match *self {}
    }

    pub(crate) fn encrypt(
        &self,
        _: &mut dyn Write,
        _: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        match *self {}
    }
}

impl Identities {
    /// Always fails.
    pub fn read(_: &[PathBuf]) -> Result<Identities, BackupError> {
        Err(not_built())
    }

    pub(crate) fn decrypt(&self, _: Box<dyn Read>) -> io::Result<Option<Box<dyn Read>>> {
        Ok(None)
    }
}
