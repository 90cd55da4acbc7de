//! The flags about the data directory of an etcd.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use storage::dir::{self, Entry};
use storage::fs::RealFs;
use tools_migrate::{AdoptionFlags, DATABASE_FILE};

use super::tls::{is_given, path};

/// Bitnami's image sets `ETCD_DATA_DIR` to this, and ours does not.
const BITNAMI_DIR: &str = "/bitnami/etcd/data";

pub(super) fn flags(matches: &ArgMatches) -> AdoptionFlags {
    let stage = super::settings::text(matches, "v2-deprecation");
    let drops_v2_keys = ["write-only-drop-data", "write-only-skip-check", "gone"].contains(&stage);

    AdoptionFlags {
        is_typed: false,
        is_wanted: is_given(matches, "adopt-etcd-data"),
        wal_dir: path(matches, "wal-dir"),
        drops_v2_keys,
    }
}

/// Ours, and etcd's.
fn default_dirs(name: &str) -> [PathBuf; 2] {
    ["sternpost", "etcd"].map(|suffix| PathBuf::from(format!("{name}.{suffix}")))
}

/// The data directory. A server that stands in for etcd must find etcd's, before and after the take-over; else it would
/// serve an empty keyspace. The error is one line.
pub(super) fn data_dir(matches: &ArgMatches, name: &str) -> Result<PathBuf, String> {
    let is_wanted = is_given(matches, "adopt-etcd-data");
    let given = matches.get_one::<String>("data-dir").map(PathBuf::from);
    let [own, of_etcd] = default_dirs(name);
    let dir = given.clone().map_or_else(|| default_dir(&own, &of_etcd), Ok)?;
    if is_wanted && dir.is_relative() && !dir.exists() {
        if given.is_none() {
            check_no_data_at(Path::new(BITNAMI_DIR))?;
        }
        // Some images of etcd run in `/`, and ours does not.
        check_no_data_at(&Path::new("/").join(given.unwrap_or(of_etcd)))?;
    }
    Ok(dir)
}

fn default_dir(own: &Path, of_etcd: &Path) -> Result<PathBuf, String> {
    if is_ours(own) && is_ours(of_etcd) {
        return Err(format!("both {} and {} hold data; choose one with --data-dir", own.display(), of_etcd.display()));
    }
    let is_own_unused = own.read_dir().map_or(!own.exists(), |mut entries| entries.next().is_none());
    // Up to 0.8.0, a start in etcd's directory put a guard file in place of ours.
    let takes_etcds = is_ours(of_etcd) || own.is_file() || of_etcd.exists() && is_own_unused;
    Ok(if takes_etcds { of_etcd } else { own }.to_owned())
}

fn check_no_data_at(dir: &Path) -> Result<(), String> {
    let sign = match dir.read_dir() {
        _ if contains_data(dir) => "holds data".to_owned(),
        Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            format!("may hold data, and cannot be read: {error}")
        }
        _ => return Ok(()),
    };
    Err(format!(
        "the data directory does not exist in the working directory, but {} {sign}; give --data-dir or ETCD_DATA_DIR \
         that absolute path",
        dir.display()
    ))
}

/// True for our data and for etcd's.
pub(super) fn contains_data(dir: &Path) -> bool {
    is_ours(dir) || Entry::EtcdMember.path(dir).join(DATABASE_FILE).exists()
}

fn is_ours(dir: &Path) -> bool {
    dir::is_ours(&RealFs, dir)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn with_files(files: &[&str]) -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        for path in files.iter().map(|file| top.path().join(file)) {
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }
        top
    }

    #[test]
    fn etcds_default_directory_is_taken_unless_ours_is_in_use() {
        for (files, expected) in [
            (&[][..], Some("own")),
            (&["etcd/member/snap/db"], Some("etcd")),
            (&["etcd/member/snap/db", "own/identity"], Some("own")),
            (&["etcd/member/snap/db", "own"], Some("etcd")),
            (&["own"], Some("etcd")),
            (&["etcd/identity"], Some("etcd")),
            (&["etcd/member/identity"], Some("etcd")),
            (&["etcd/member/identity.moving"], Some("etcd")),
            (&["etcd/member", "etcd/adopting/identity"], Some("etcd")),
            (&["etcd/identity", "own/identity"], None),
        ] {
            let top = with_files(files);
            let chosen = default_dir(&top.path().join("own"), &top.path().join("etcd"));
            assert_eq!(chosen.ok(), expected.map(|name| top.path().join(name)), "{files:?}");
        }
    }

    #[test]
    fn data_in_the_working_directory_of_another_image_is_not_overlooked() {
        for (file, contains_data) in
            [("member/snap/db", true), ("identity", true), ("member/identity", true), ("other", false)]
        {
            assert_eq!(check_no_data_at(with_files(&[file]).path()).is_err(), contains_data, "{file}");
        }
    }

    #[test]
    fn an_unreadable_directory_may_hold_data() {
        let top = with_files(&[]);
        let dir = top.path().join("data");
        assert_eq!(check_no_data_at(&dir), Ok(()));

        // Permissions would not stop root.
        std::os::unix::fs::symlink(&dir, &dir).unwrap();
        assert!(check_no_data_at(&dir).unwrap_err().contains("cannot be read"));
    }
}
