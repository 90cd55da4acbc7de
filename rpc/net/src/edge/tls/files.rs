//! Reads the files of the TLS flags. An error names the flag, the path and the reason.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use certificates::PemBlocks;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use text::TypedFile;
use tracing::warn;

pub(super) const CORRUPT: &str =
    "it is damaged: a PEM block is cut off, indented, or not in base64, or a part is binary";

/// One file as a flag names it.
#[derive(Clone, Copy, Debug)]
pub struct Named<'a> {
    /// The flag, without dashes.
    pub flag: &'a str,
    /// The file.
    pub path: &'a Path,
}

/// Metadata that changes whenever the file does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stamp(Result<[i64; 5], io::ErrorKind>);

/// The stamp of a file, which need not be there.
pub(super) fn stamp(path: &Path) -> Stamp {
    // The ctime cannot be set, so a copy that preserves the mtime is noticed too.
    Stamp(fs::metadata(path).map_err(|error| error.kind()).map(|found| {
        let inode = found.ino().cast_signed();
        [inode, found.size().cast_signed(), found.mtime(), found.ctime(), found.ctime_nsec()]
    }))
}

impl Named<'_> {
    /// An error text that names this file.
    pub fn refuse(&self, why: impl std::fmt::Display) -> String {
        format!("--{}={}: {why}", self.flag, self.path.display())
    }

    pub(super) fn read(&self) -> Result<Vec<u8>, String> {
        TypedFile::read(self.path).and_then(|file| file.pem()).map_err(|error| self.refuse(error))
    }

    /// Certificates in PEM; one at least.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        self.certificates_among(&PemBlocks::parse(&self.read()?))
    }

    pub(super) fn certificates_among(&self, blocks: &PemBlocks<'_>) -> Result<Vec<CertificateDer<'static>>, String> {
        let found = blocks.certificates();
        if found.is_empty() {
            return Err(self.refuse(if blocks.is_corrupt() { CORRUPT } else { "no certificate in PEM is in it" }));
        }

        if blocks.is_corrupt() {
            warn!("{}", self.refuse(format_args!("{CORRUPT}; repair or remove that block")));
        }
        Ok(found)
    }

    /// A private key in PEM that is not encrypted.
    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let bytes = self.read()?;
        let blocks = PemBlocks::parse(&bytes);
        if let Some(key) = blocks.private_key() {
            return Ok(key);
        }

        if bytes.windows(9).any(|window| window == b"ENCRYPTED") {
            return Err(self.refuse("the private key is encrypted, and there is no way to tell its password"));
        }
        Err(self.refuse(if blocks.is_corrupt() { CORRUPT } else { "no private key in PEM is in it" }))
    }

    /// Lists of revoked certificates: one in DER, as etcd takes it, or any number in PEM.
    pub(super) fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
        let file = TypedFile::read(self.path).map_err(|error| self.refuse(error))?;
        let bytes = file.pem().map_err(|error| self.refuse(error))?;
        let blocks = PemBlocks::parse(&bytes);
        // A lost list would let its certificates in.
        if blocks.is_corrupt() {
            return Err(self.refuse(CORRUPT));
        }

        let mut found = blocks.revocation_lists();
        if found.is_empty() {
            found.push(file.into_bytes().into());
        }
        Ok(found)
    }
}
