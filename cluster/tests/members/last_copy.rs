//! Looks for lost writes on a member's disk, as an operator does with `sternpost export etcd`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::StoppedLog;
use storage::dir::DivergedFiles;
use storage::{Environment, StoppedMember};

use crate::launch::data_dir;
use crate::ledger::WriteId;
use crate::machine::{Machine, Phase};

impl Machine {
    pub(crate) fn diverged_folders(&self) -> Vec<PathBuf> {
        DivergedFiles::of(&self.copy_of_disk(), data_dir()).list().unwrap()
    }

    /// Expects one folder that never expires to have all these writes: one in `diverged/`, or the directory of a member
    /// that has ended.
    pub(crate) fn check_last_copy(&self, lost: &[WriteId]) {
        assert!(!lost.is_empty(), "no write was lost");
        let disk = self.copy_of_disk();
        let mut folders = DivergedFiles::of(&disk, data_dir()).list().unwrap();
        folders.extend(matches!(self.phase, Phase::Ended(_)).then(|| data_dir().to_owned()));

        let environment = Environment { fs: Arc::new(disk), ..self.environment() };
        let has_all =
            |folder: &Path| exported_writes(folder, &environment).is_superset(&lost.iter().copied().collect());
        assert!(
            folders.iter().any(|folder| has_all(folder)),
            "the last copy of {} acknowledged writes is gone; member {} keeps {folders:?}",
            lost.len(),
            self.id.0
        );
    }
}

fn exported_writes(folder: &Path, environment: &Environment) -> BTreeSet<WriteId> {
    let mut member = StoppedMember::lock(folder, environment).unwrap().expect("the folder is a member's");
    StoppedLog::apply_to(&mut member).unwrap();

    let mut snapshot = member.snapshot();
    let chunks: Vec<_> = std::iter::from_fn(|| snapshot.next_piece().unwrap()).collect();
    WriteId::all_in(&chunks.concat()).collect()
}
