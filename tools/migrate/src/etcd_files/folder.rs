//! Writes the folder `member` on which etcd 3.5 to 3.7 start, as after `etcdutl snapshot restore`.
//!
//! Its log begins with a snapshot. So etcd sends the whole database file to a member that is added later.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use cluster::MemberTable;
use prost::Message;
use serde_json::{Value, json};
use storage::fs::{FileSystem, RealFs};
use storage::{Error, EtcdMembers, MemberId, SnapshotFile, SnapshotInfo, SnapshotStream};

use super::EtcdMemberRow;
use super::records::{self, ConfState, HardState, RaftSnapshot, SnapFile, SnapshotMetadata, WalIds, WalSnapshot};
use super::wal::WalWriter;
use super::{DATABASE_FILE, WAL_FOLDER};
use rpc_members::settings::short_hash;
use rpc_members::start::restored::successor_id;

/// The term and index of the snapshot in etcd's log.
const TERM: u64 = 1;
const INDEX: u64 = 1;
const FIRST_WAL_FILE: &str = "0000000000000000-0000000000000000.wal";

/// One member of an etcd that begins with our data.
#[derive(Debug)]
pub struct EtcdBootstrap {
    pub cluster: u64,
    pub member: MemberId,
    pub table: MemberTable,
}

impl EtcdBootstrap {
    /// Fills a new folder durably. Returns the content of its database file, and the id of etcd's cluster.
    ///
    /// That id follows from the state and the members. etcd takes equal logs for equal states, so members that stopped
    /// with different writes or tables must refuse each other.
    ///
    /// `progress` gets the length of each chunk of the database file, and the bytes that remain.
    pub fn write(
        &self,
        folder: &Path,
        state: SnapshotStream,
        mut progress: impl FnMut(usize, u64),
    ) -> Result<(SnapshotInfo, u64), Error> {
        let failure = |error| Error::io(format!("writing {}", folder.display()), &error);
        let database = folder.join(DATABASE_FILE);
        let mut file = create(&database).map_err(failure)?;
        let mut stream = state.into_etcd_database(&self.members())?;
        while let Some(chunk) = stream.next_piece()? {
            file.write_all(&chunk).map_err(failure)?;
            progress(chunk.len(), stream.remaining_bytes());
        }
        file.sync_all().map_err(failure)?;
        let checked = SnapshotFile::open_database(&RealFs, &database, false)?;
        let cluster = successor_id(self.membership_hash(), checked.state_digest()?);
        let snap_file = database.with_file_name(format!("{TERM:016x}-{INDEX:016x}.snap"));
        write(&snap_file, &self.snap_file()).map_err(failure)?;
        write(&folder.join(WAL_FOLDER).join(FIRST_WAL_FILE), &self.wal(cluster)).map_err(failure)?;
        Ok((*checked.info(), cluster))
    }

    fn membership_hash(&self) -> u64 {
        let rows: Vec<_> = self.rows().map(|row| json!([row.id, row.peer_urls, row.is_learner])).collect();
        short_hash(json!([self.cluster, rows]).to_string().as_bytes())
    }

    fn rows(&self) -> impl Iterator<Item = EtcdMemberRow> {
        self.table.members.iter().map(|(id, row)| EtcdMemberRow::of(*id, row))
    }

    fn members(&self) -> EtcdMembers {
        let rows = self.rows().map(|row| (MemberId(row.id), json!(row).to_string().into_bytes()));
        EtcdMembers::new(rows.collect(), INDEX)
    }

    fn conf_state(&self) -> ConfState {
        let ids = |learners| self.rows().filter(|row| row.is_learner == learners).map(|row| row.id).collect();
        ConfState { voters: ids(false), learners: ids(true) }
    }

    fn wal(&self, cluster: u64) -> Vec<u8> {
        let mut wal = WalWriter::default();
        wal.begin(&WalIds { member: self.member.0, cluster });
        wal.push(records::SNAPSHOT, &WalSnapshot::default());
        wal.push(records::SNAPSHOT, &WalSnapshot { index: INDEX, term: TERM, members: Some(self.conf_state()) });
        wal.push(records::HARD_STATE, &HardState { term: TERM, vote: 0, commit: INDEX });
        wal.bytes
    }

    /// etcd 3.5 reads the members from this file.
    fn snap_file(&self) -> Vec<u8> {
        let members = self.rows().map(|row| {
            let path = format!("/0/members/{:x}", row.id);
            let leaf = |name: &str, value: Value| json!({"Path": format!("{path}/{name}"), "Value": value.to_string()});
            let raft = leaf("raftAttributes", json!({"peerURLs": row.peer_urls, "isLearner": row.is_learner}));
            let own = leaf("attributes", json!({"name": row.name}));
            (format!("{:x}", row.id), json!({"Path": path, "Children": {"raftAttributes": raft, "attributes": own}}))
        });
        let members = json!({"Path": "/0/members", "Children": members.collect::<serde_json::Map<_, _>>()});
        let top = json!({"0": {"Path": "/0", "Children": {"members": members}}, "1": {"Path": "/1", "Children": {}}});
        let store = json!({"Root": {"Path": "/", "Children": top}, "CurrentVersion": 2});
        let metadata = SnapshotMetadata { members: Some(self.conf_state()), index: INDEX, term: TERM };
        let snapshot = RaftSnapshot { store: store.to_string().into_bytes(), metadata: Some(metadata) }.encode_to_vec();
        SnapFile { checksum: crc32c::crc32c(&snapshot), snapshot }.encode_to_vec()
    }
}

/// Creates a file, and the folders above it.
fn create(path: &Path) -> io::Result<File> {
    RealFs.create_dir(path.parent().unwrap_or(path))?;
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    RealFs.sync_dir(path.parent().unwrap_or(path))
}
