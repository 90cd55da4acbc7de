//! The rows about a whole store: its hash, snapshots, exports and backups.

use std::fs;

use crate::calls::client::Client;
use crate::calls::command::Expected;
use crate::calls::store::Store;
use crate::calls::suites::keyspace::Data;
use crate::calls::timer::{Outcome, Row, Timer, ensure};
use crate::pb::etcdserverpb as pb;

const HASH_KV: &str = "/etcdserverpb.Maintenance/HashKV";
const RESTORE: &str = "snapshot restore and first start";
/// The file stays for the row that reads it after the overwrite.
pub(super) const SNAPSHOT: &str = "snapshot";
pub(super) const UNDO_FROM_SNAPSHOT: &str = "undo of a hundredth from a snapshot, plan";
/// Each stored key takes more than this in a snapshot.
const KEY_BYTES_MIN: u64 = 50;

pub(super) async fn snapshot(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let revision = timer.store.client.revision().await?;
    let hash = async |store: &mut Store<'_>| {
        let reply: pb::HashKvResponse = store.client.call(HASH_KV, &pb::HashKvRequest { revision: 0 }).await?;
        ensure(reply.hash != 0 && reply.hash_revision == revision, "the hash is not that of the current revision")
    };
    timer.time(Row::read("HashKV"), hash).await?;

    let has_file_rows = !timer.store.setup.through_follower;
    let file = timer.store.path(SNAPSHOT)?;
    let save = async |store: &mut Store<'_>| {
        store.command(&["snapshot", "save", &file]).await?;
        ensure(fs::metadata(&file)?.len() > data.keys * KEY_BYTES_MIN, "the snapshot is too short")
    };
    let is_needed = has_file_rows && timer.wants(&["snapshot status", RESTORE, UNDO_FROM_SNAPSHOT]);
    timer.time(Row::read("snapshot save").needed_if(is_needed), save).await?;

    if has_file_rows {
        let described = if timer.store.setup.kind.is_sternpost() {
            format!("revision={revision} ")
        } else {
            format!(", {revision}, ")
        };
        timer
            .file_command(Row::read("snapshot status"), &["snapshot", "status", &file], Expected::Text(&described))
            .await?;
        restore(timer, data, &file).await?;
    }
    timer.store.discard(if timer.has_own_rows() { &["restored"] } else { &[SNAPSHOT, "restored"] })
}

/// etcd builds its index at the first start, and Sternpost during the restore.
async fn restore(timer: &mut Timer<'_>, data: Data, file: &str) -> Outcome {
    let restored = timer.store.path("restored")?;
    let work = async |store: &mut Store<'_>| {
        store.file_command(&["snapshot", "restore", file, "--data-dir", &restored]).await?;
        store.start_other(&restored).await
    };
    let check = async |store: &mut Store<'_>| {
        let server = store.others.pop().ok_or("no server runs on the restored data")?;
        Client::connect(&server).await?.expect_keys(data.prefix, data.keys).await
    };
    timer.time_and_check(Row::write(RESTORE), work, check).await
}

/// Sternpost's own commands on files. The server runs again afterwards.
pub(super) async fn of_stopped_server(timer: &mut Timer<'_>, data: Data) -> Outcome {
    let keys = data.keys + 1;
    timer.store.server.stop().await?;

    let directory = timer.store.path("server")?;
    timer.file_command(Row::read("verify"), &["verify", &directory], Expected::Text("sound ")).await?;
    migrations(timer, &directory, keys).await?;
    backups(timer, keys).await?;

    timer.store.start_again().await?;
    timer.settle().await
}

async fn migrations(timer: &mut Timer<'_>, directory: &str, keys: u64) -> Outcome {
    let exported = timer.store.path("exported")?;
    let imported = timer.store.path("imported")?;
    let all_keys = format!(" keys={keys} ");
    let all_keys = Expected::Text(&all_keys);

    let row = Row::read("export etcd").needed_if(timer.wants(&["import etcd", "hand-back"]));
    timer.file_command(row, &["export", "etcd", "--data-dir", directory, &exported], all_keys).await?;
    let row = Row::read("import etcd").needed_if(timer.wants(&["hand-back"]));
    timer.file_command(row, &["import", "etcd", "--data-dir", &imported, &exported], all_keys).await?;
    timer.file_command(Row::read("hand-back"), &["hand-back", "--data-dir", &imported], all_keys).await?;
    timer.store.discard(&["exported", "imported"])
}

async fn backups(timer: &mut Timer<'_>, keys: u64) -> Outcome {
    const FULL: &str = "backup: start and full snapshot";
    if !timer.wants(&[FULL, "backup check", "backup restore"]) {
        return Ok(());
    }
    let directory = timer.store.path("backup")?;
    fs::create_dir(&directory)?;
    let url = format!("file://{directory}");

    let usual_flags = timer.store.server.last_flags.clone();
    timer.store.server.last_flags.extend([format!("--backup-to={url}"), "--backup-unencrypted".to_owned()]);
    let back_up = async |store: &mut Store<'_>| {
        store.start_again().await?;
        store.command(&["backup", "now"]).await?.check(Expected::Text("backed up revision="))
    };
    timer.time(Row::write(FULL).needed(), back_up).await?;
    timer.store.server.stop().await?;
    timer.store.server.last_flags = [usual_flags, vec!["--no-backup".to_owned()]].concat();

    let compared = format!("compared {keys} keys");
    timer.file_command(Row::read("backup check"), &["backup", "check", &url], Expected::Text(&compared)).await?;
    let restored = timer.store.path("restored")?;
    let words = ["backup", "restore", &url, "--data-dir", &restored];
    timer.file_command(Row::read("backup restore"), &words, Expected::Text(&format!(" keys={keys} "))).await?;
    timer.store.discard(&["backup", "restored"])
}
