//! Tells the kind of database from a datastore endpoint.
//!
//! No error here or in the files of the databases quotes the URL: in a malformed URL, any part may be the password.

use std::path::PathBuf;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

use super::source::Source;
use super::{mysql, postgres, sqlite};

/// k3s's `--datastore-cafile`, `--datastore-certfile` and `--datastore-keyfile`.
#[derive(Default)]
pub(super) struct TlsFiles {
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

impl TlsFiles {
    pub(super) fn any(&self) -> bool {
        self.ca.is_some() || self.cert.is_some() || self.key.is_some()
    }
}

pub(super) fn source(url: &str, tls: &TlsFiles) -> Result<Source, String> {
    match url.split_once("://") {
        None => sqlite::from_path(url),
        Some(("sqlite" | "litestream", address)) => sqlite::from_address(address),
        Some(("postgres" | "postgresql", address)) => postgres::source(address, tls),
        Some(("mysql", address)) => mysql::source(address, tls),
        Some(("http" | "https", _)) => {
            Err("this endpoint is an etcd: save a snapshot of it, and use `sternpost import etcd`".into())
        }
        Some(_) => {
            Err("the URL must begin with sqlite://, postgres:// or mysql://, or be the path of a state.db".into())
        }
    }
}

/// Splits at the first `separator`. Without one, the second part is empty.
pub(super) fn cut(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

/// Decodes `%XX`. A plus stays a plus.
pub(super) fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Encodes all bytes that have a meaning in a URL as `%XX`.
pub(super) fn percent_encode(bytes: &[u8]) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'*').remove(b'-').remove(b'.').remove(b'_');
    percent_encoding::percent_encode(bytes, RESERVED).to_string()
}
