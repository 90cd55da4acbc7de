//! The folders that count as set aside, in both layouts.

use super::{DIR, Files, SEGMENT, all, dir, disk_with, files, nested};
use crate::dir::{locate, set_aside_folders};

fn found(files: &Files) -> Vec<String> {
    let disk = disk_with(files);
    let folders = set_aside_folders(&disk, &locate(&disk, dir())).unwrap();
    folders.iter().map(|folder| folder.strip_prefix(DIR).unwrap().display().to_string()).collect()
}

#[test]
fn every_old_store_is_set_aside_and_nothing_else() {
    let ours = files("ours", &["identity", "base.redb", SEGMENT]);
    let others = files("other", &["fixtures/peer/key.pem", "notes/a.txt", "etcd-member.3/.keep"]);
    let old = [
        ("adopting", "base.redb"),
        ("diverged/.draft", SEGMENT),
        ("etcd-member", "wal/0.wal"),
        ("etcd-member.2", "snap/db"),
        ("member.bak", "snap/db"),
        ("replaced/17", "identity"),
        ("replaced/etcd-member", "snap/db"),
        ("sternpost-data", "base.redb"),
    ];
    let old_files = old.iter().map(|(folder, file)| (format!("{folder}/{file}"), b"old".to_vec())).collect();

    for store in [ours.clone(), nested("member", &ours)] {
        assert_eq!(found(&all([&store, &others])), [""; 0]);
        assert_eq!(found(&all([&store, &others, &old_files])), old.map(|(folder, _)| folder));
    }
    assert_eq!(found(&all([&ours, &files("etcd", &["member/snap/db"])])), ["member"]);
    assert_eq!(
        found(&nested("member", &all([&ours, &files("old", &["diverged/1/base.redb"])]))),
        ["member/diverged/1"]
    );
}
