//! The layers around the contents of an object: gzip, and then age.

use std::io::{self, BufWriter, IntoInnerError, Read, Write};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::keys::{Identities, Recipients};
use super::name::ObjectName;
use crate::error::BackupError;

/// Small writes are collected up to this size before they are compressed.
const BUFFER_BYTES: usize = 64 << 10;

/// Compresses and encrypts all that `fill` writes.
pub(crate) fn seal(
    out: &mut dyn Write,
    recipients: Option<&Recipients>,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let compress = |out: &mut dyn Write| {
        let mut compressed = BufWriter::with_capacity(BUFFER_BYTES, GzEncoder::new(out, Compression::fast()));
        fill(&mut compressed)?;
        compressed.into_inner().map_err(IntoInnerError::into_error)?.finish().map(drop)
    };
    match recipients {
        Some(recipients) => recipients.encrypt(out, compress),
        None => compress(out),
    }
}

impl Identities {
    /// True if one of these keys opens what is encrypted for the recipients.
    pub fn fit(&self, recipients: &Recipients) -> bool {
        let mut sealed = Vec::new();
        recipients.encrypt(&mut sealed, |_| Ok(())).is_ok()
            && self.decrypt(Box::new(io::Cursor::new(sealed))).is_ok_and(|opened| opened.is_some())
    }
}

/// The contents of an object. Only a read to the end has checked all of them.
pub(crate) fn open(
    name: &ObjectName,
    mut input: Box<dyn Read>,
    identities: &Identities,
) -> Result<impl Read + use<>, BackupError> {
    if name.is_encrypted {
        let decrypted = identities.decrypt(input).map_err(|error| BackupError::of_reading(name, error))?;
        input = decrypted.ok_or_else(|| BackupError::WrongIdentity(name.to_string()))?;
    }
    // This decoder reads to the end of its input, where age detects a truncation.
    Ok(MultiGzDecoder::new(input))
}
