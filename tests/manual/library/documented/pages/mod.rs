//! The programs in the README, the manual and the front page of 0.9.0.

mod crash_test;
mod embedded_server;
mod etcd_client;
mod front_page;
mod history_checker;
mod kubernetes;
mod readme;
mod test_server;
mod transactions;
mod typed_objects;
mod watches;

use std::process::Command;

const IS_CHILD: &str = "STERNPOST_TEST_IN_EMPTY_DIRECTORY";

/// Runs a program that leaves files in its working directory or in the temporary one. All tests of a process share
/// those, so the test `the_program_runs` of `module` runs again in a process of its own.
fn in_empty_directory(module: &str, program: fn()) {
    if std::env::var_os(IS_CHILD).is_some() {
        return program();
    }

    let dir = tempfile::tempdir().unwrap();
    let (_crate, module) = module.split_once("::").unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", &format!("{module}::the_program_runs")]);
    let output = child.current_dir(&dir).env("TMPDIR", dir.path()).env(IS_CHILD, "1").output().unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains(" 1 passed"), "the child has run no test: {printed}");
}
