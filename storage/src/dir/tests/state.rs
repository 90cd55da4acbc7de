//! What `inspect` and the table of entries say about a directory.

use super::*;
use crate::dir::identity::{CREATING, FILLING};
use crate::dir::{Entry, EtcdFolder, Layout, blocks_restore};

fn contents_with_identity(content: Vec<u8>) -> Contents {
    state(&disk_with(&[("identity".to_owned(), content)].into())).contents
}

#[test]
fn the_identity_decides_what_a_directory_holds() {
    assert_eq!(contents_with_identity(identity(false, CREATING)), Contents::Creating);
    assert_eq!(contents_with_identity(identity(false, FILLING)), Contents::Filling);
    assert_eq!(contents_with_identity(identity(false, COMPLETE)), Contents::Single);
    assert_eq!(contents_with_identity(identity(true, COMPLETE)), Contents::Member);
    assert!(matches!(contents_with_identity(b"noise".to_vec()), Contents::Corrupt(_)));
    assert!(matches!(contents_with_identity(b"STERNPST\x09\0\0\0".to_vec()), Contents::Unreadable(_)));
}

#[test]
fn without_an_identity_the_names_decide() {
    let foreign = |has_raft_log| Contents::Foreign { has_raft_log };
    for (paths, contents, etcd) in [
        (&[][..], Contents::Empty, EtcdFolder::Missing),
        (&["server.key"], Contents::Empty, EtcdFolder::Missing),
        (&["member", "server.key"], foreign(false), EtcdFolder::Missing),
        (&["member/other"], Contents::Empty, EtcdFolder::Bare),
        (&["member/wal/0.wal"], foreign(false), EtcdFolder::WalOnly),
        (&["member/snap/db"], foreign(false), EtcdFolder::Database),
        (&["base.redb"], foreign(false), EtcdFolder::Missing),
        (&["base.redb", SEGMENT], foreign(true), EtcdFolder::Missing),
    ] {
        let expected = DirState { contents, etcd, layout: Layout::Flat, has_lost_log: false, has_remains: false };
        assert_eq!(state(&disk_with(&files("", paths))), expected, "{paths:?}");
    }
}

#[test]
fn only_the_leftovers_of_a_start_and_hidden_files_allow_a_restore() {
    assert!(!blocks_restore(&SimFs::new(), dir()));
    assert!(!blocks_restore(&disk_with(&files("", &["lock", "member", "lost+found/1", ".keep"])), dir()));
    for path in ["backup-line", "fixtures/peer/cert.pem", "server.key"] {
        assert!(blocks_restore(&disk_with(&files("", &[path])), dir()), "{path}");
    }
}

#[test]
fn the_advice_on_the_files_of_an_etcd_fits_their_place() {
    let inner = format!("--adopt-etcd-data with --data-dir {} migrates it", dir().join("default.etcd").display());
    for (paths, advice) in [
        (&["member/snap/db"][..], "and --adopt-etcd-data migrates it in place"),
        (&["default.etcd/member/snap/db"], &inner),
        (&["member/snap/db", "sternpost-data/identity"], "undo the hand-back"),
        (&["member", "handing-back/member/snap/db", "sternpost-data/identity"], "run `sternpost hand-back` again"),
    ] {
        let disk = disk_with(&files("", paths));
        let refusal = crate::dir::listing::obstacle(&disk, dir(), &disk.list(dir()).unwrap()).unwrap();
        assert!(refusal.contains(advice), "{refusal}");
    }
}

#[test]
fn each_name_belongs_to_one_entry() {
    for entry in Entry::all_with(|_| true) {
        assert_eq!(Entry::named(entry.name()), Some(entry));
    }
    assert_eq!(crate::db::unfinished(&Entry::Db.path(dir())), Entry::DbDraft.path(dir()));
}
