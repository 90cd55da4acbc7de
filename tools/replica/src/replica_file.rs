//! The file `replica` of the data directory: one line of JSON with what a restart must not forget.

use std::path::Path;

use serde::{Deserialize, Serialize};
use storage::Error;
use storage::dir::{Entry, write_atomic};
use storage::fs::RealFs;

const FORMAT: u32 = 1;

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaFile {
    format: u32,
    /// The source's.
    pub(crate) cluster_id: u64,
    /// The last connection to the source had a client certificate.
    pub(crate) needs_certificates: bool,
    /// The source's revision minus its Raft index, at most; see `Source::check_same_life`.
    pub(crate) revision_lead: i64,
    /// See `SnapshotFile::bump_row`.
    pub(crate) bump_row: Option<i64>,
    /// The first and the last revision of each hole, oldest first.
    pub(crate) holes: Vec<(i64, i64)>,
    /// Why the replica follows no more.
    pub(crate) stopped: Option<String>,
}

impl ReplicaFile {
    pub(crate) fn new(cluster_id: u64, needs_certificates: bool, revision_lead: i64) -> ReplicaFile {
        ReplicaFile {
            format: FORMAT,
            cluster_id,
            needs_certificates,
            revision_lead,
            bump_row: None,
            holes: Vec::new(),
            stopped: None,
        }
    }

    /// The error is one line.
    pub(crate) fn read(dir: &Path) -> Result<ReplicaFile, String> {
        let path = Entry::Replica.path(dir);
        let bytes = std::fs::read(&path).map_err(|error| error.to_string());
        bytes
            .and_then(|bytes| ReplicaFile::decode(&bytes))
            .map_err(|why| format!("cannot read {}: {why}", path.display()))
    }

    fn decode(bytes: &[u8]) -> Result<ReplicaFile, String> {
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }

        let Head { format } = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if format > FORMAT {
            return Err(format!("it has format {format}, and this release reads formats up to {FORMAT}"));
        }
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }

    pub(crate) fn encode(&self) -> String {
        serde_json::to_string(self).expect("the fields are numbers and texts") + "\n"
    }

    /// Blocks until the file is durable.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), Error> {
        let path = Entry::Replica.path(dir);
        write_atomic(&RealFs, &path, self.encode().as_bytes())
            .map_err(|error| Error::io(format!("write {}", path.display()), &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = r#"{"format":1,"cluster_id":14841639068965178418,"needs_certificates":true,"revision_lead":-3,"bump_row":null,"holes":[[8,20]],"stopped":"why"}"#;

    #[test]
    fn format_1_keeps_its_bytes_and_a_newer_one_is_refused_by_its_number() {
        let file = ReplicaFile {
            holes: vec![(8, 20)],
            stopped: Some("why".into()),
            ..ReplicaFile::new(0xcdf8_1819_4e3a_8c32, true, -3)
        };
        assert_eq!(ReplicaFile::decode(SAMPLE.as_bytes()).as_ref(), Ok(&file));
        assert_eq!(file.encode().trim_end(), SAMPLE);

        let refusal = ReplicaFile::decode(br#"{"format":2}"#).expect_err("it is newer");
        assert!(refusal.contains("format 2"), "{refusal}");
    }
}
