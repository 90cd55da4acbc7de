//! What the database file of a stopped etcd says about raft and members. Reading it takes no pass over the keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use super::bolt::Bolt;
use super::etcd::{check_version, read_alarm};
use super::file::placed;
use crate::fs::{FileSystem, HeldLock, OpenMode};
use crate::model::error::Error;
use crate::model::reply::Alarm;
use crate::model::types::MemberId;

/// The members in a database file of etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EtcdMembers {
    /// Each member, in etcd's JSON.
    pub rows: BTreeMap<MemberId, Vec<u8>>,
    /// The last entry of etcd's log that the file includes: its `consistent_index`.
    pub applied_index: u64,
}

impl EtcdMembers {
    /// These members, at an index of etcd's log.
    pub fn new(rows: BTreeMap<MemberId, Vec<u8>>, applied_index: u64) -> EtcdMembers {
        EtcdMembers { rows, applied_index }
    }
}

/// The file `member/snap/db`. After `lock`, no etcd can start on it until this is dropped.
#[derive(Debug, Default)]
pub struct StoppedEtcd {
    /// The members, and how far the file has applied the log.
    pub members: EtcdMembers,
    /// Former members.
    pub removed: BTreeSet<MemberId>,
    /// The term of the last applied entry. etcd 3.4 stores none.
    pub applied_term: Option<u64>,
    /// Raft's voters and learners, in etcd's JSON. Empty before etcd 3.5.
    pub conf_state: Vec<u8>,
    /// True if an alarm is raised.
    pub has_alarm: bool,
    /// The raised alarms.
    pub alarms: BTreeSet<Alarm>,
    /// The cluster version: major and minor. A new or restored file has none.
    pub release: Option<(u64, u64)>,
    storage_version: Option<Vec<u8>>,
    _lock: Option<Box<dyn HeldLock>>,
}

impl StoppedEtcd {
    /// Locks and reads the file. Errors: `Io`, also if an etcd is running on it or its storage version is newer;
    /// `Corrupt`.
    pub fn lock(fs: &dyn FileSystem, path: &Path) -> Result<StoppedEtcd, Error> {
        let doing = format!("reading {}", path.display());
        // Locking would create a missing file.
        fs.open(path, OpenMode::Read).map_err(|error| Error::io(&doing, &error))?;
        let lock = match fs.lock(path, "") {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(Error::other_io(doing, "an etcd is running on it: stop it first"));
            }
            // Continue without a lock if the file system has none.
            lock => lock.ok(),
        };
        Ok(StoppedEtcd { _lock: lock, ..StoppedEtcd::peek(fs, path)? })
    }

    /// Reads the file without a lock. Errors: as `lock`; `Io` also if etcd has committed meanwhile.
    pub fn peek(fs: &dyn FileSystem, path: &Path) -> Result<StoppedEtcd, Error> {
        let doing = format!("reading {}", path.display());
        let bolt = open_bolt(fs, path)?;
        let mut etcd = StoppedEtcd::default();
        let read = etcd.read(&bolt);
        if !bolt.is_same_commit(&open_bolt(fs, path)?) {
            return Err(Error::other_io(doing, "etcd has changed it meanwhile; try again"));
        }

        etcd.storage_version.as_deref().map(check_version).transpose().map_err(|error| placed(error, path))?;
        read.map(|()| etcd).map_err(|reason| Error::corrupt(path.display().to_string(), reason))
    }

    fn read(&mut self, bolt: &Bolt) -> Result<(), String> {
        for (key, value) in rows(bolt, "meta")? {
            match key.as_slice() {
                b"consistent_index" => self.members.applied_index = number(&value)?,
                b"term" => self.applied_term = Some(number(&value)?),
                b"confState" => self.conf_state = value,
                b"storageVersion" => self.storage_version = Some(value),
                _ => {}
            }
        }
        for (key, value) in rows(bolt, "members")? {
            self.members.rows.insert(member_id(&key)?, value);
        }
        for (key, _) in rows(bolt, "members_removed")? {
            self.removed.insert(member_id(&key)?);
        }
        for (key, _) in rows(bolt, "alarm")? {
            self.alarms.extend(read_alarm(&key)?);
        }
        self.has_alarm = !self.alarms.is_empty();
        self.release = rows(bolt, "cluster")?.get(b"clusterVersion".as_slice()).and_then(|text| release(text));
        Ok(())
    }
}

pub(super) fn open_bolt(fs: &dyn FileSystem, path: &Path) -> Result<Bolt, Error> {
    let failure = |error| Error::io(format!("reading {}", path.display()), &error);
    let file = fs.open(path, OpenMode::Read).map_err(failure)?;
    let len = file.len().map_err(failure)?;
    Bolt::open(file, len).map_err(|reason| Error::corrupt(path.display().to_string(), reason))
}

fn release(version: &[u8]) -> Option<(u64, u64)> {
    let mut numbers = str::from_utf8(version).ok()?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// The entries of a small bucket. A missing bucket is empty.
fn rows(bolt: &Bolt, name: &str) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, String> {
    let mut rows = BTreeMap::new();
    let Some(bucket) = bolt.find(&bolt.root(), name.as_bytes())? else { return Ok(rows) };
    let mut entries = bolt.entries(&bucket);
    while let Some(entry) = entries.next()? {
        rows.insert(entry.key.to_vec(), entry.value()?.to_vec());
    }
    Ok(rows)
}

fn number(bytes: &[u8]) -> Result<u64, String> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| format!("bucket meta: {} bytes for a number", bytes.len()))
}

fn member_id(key: &[u8]) -> Result<MemberId, String> {
    let id = str::from_utf8(key).ok().and_then(|text| u64::from_str_radix(text, 16).ok());
    id.map(MemberId).ok_or_else(|| format!("\"{}\" is no id of a member", key.escape_ascii()))
}
