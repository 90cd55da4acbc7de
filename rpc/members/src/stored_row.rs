//! The file `own-member`: the name and the peer URLs of a single node, as JSON. A member has them in Raft's log.

use std::path::Path;

use cluster::MemberRow;
use serde::{Deserialize, Serialize};
use storage::Error;
use storage::dir::Entry;

use super::marker_file::MarkerFile;

/// etcd's default peer URL. `write_if_chosen` does not store it, because the operator has not chosen it.
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// A single node's name and peer URLs. As in etcd, the stored URLs override `--initial-advertise-peer-urls`, while the
/// name follows `--name`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    pub name: String,
    pub peer_urls: Vec<String>,
}

impl Default for StoredRow {
    fn default() -> StoredRow {
        StoredRow { name: "default".to_owned(), peer_urls: vec![DEFAULT_PEER_URL.to_owned()] }
    }
}

impl StoredRow {
    pub fn of(row: &MemberRow) -> StoredRow {
        let name = row.published.as_ref().map(|published| published.name.clone()).unwrap_or_default();
        StoredRow { name, peer_urls: row.peer_urls.clone() }
    }

    /// Reads the file; `None` if it is missing. Errors: `Io`. A file that cannot be parsed also gives `Io`, not
    /// `Corrupt`, because the stored keys are unharmed.
    pub fn read(dir: &Path) -> Result<Option<StoredRow>, Error> {
        let corrupt = |error| {
            Error::other_io(
                format!("read {}", MarkerFile(Entry::OwnMember).path(dir).display()),
                format!("{error}; remove that file to take the peer URLs from the flags"),
            )
        };
        MarkerFile(Entry::OwnMember).read(dir)?.map(|text| serde_json::from_str(&text).map_err(corrupt)).transpose()
    }

    pub(super) fn write(&self, dir: &Path) -> Result<(), Error> {
        MarkerFile(Entry::OwnMember).write(dir, &serde_json::to_string(self).expect("it has only strings"))
    }

    /// Writes the file unless the URL is the default, so that a later flag can still set the URL.
    pub fn write_if_chosen(&self, dir: &Path) -> Result<(), Error> {
        if self.is_chosen() { self.write(dir) } else { Ok(()) }
    }

    pub(super) fn is_chosen(&self) -> bool {
        self.peer_urls != [DEFAULT_PEER_URL]
    }
}
