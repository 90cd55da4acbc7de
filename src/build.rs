//! Finds the commit that the program is built from. Outside a checkout, `STERNPOST_COMMIT` may name it.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo:rerun-if-env-changed=STERNPOST_COMMIT");
    let commit = std::env::var("STERNPOST_COMMIT").ok().or_else(checked_out);
    println!("cargo:rustc-env=BUILT_FROM={}", commit.as_deref().unwrap_or("unknown"));
}

fn checked_out() -> Option<String> {
    // A copy within another repository must not take that repository's commit.
    Path::new(".git").exists().then_some(())?;
    for name in ["HEAD", "logs/HEAD"] {
        if let Some(file) = git(&["--git-path", name]).filter(|file| Path::new(file).exists()) {
            println!("cargo:rerun-if-changed={file}");
        }
    }
    git(&["--short=12", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
