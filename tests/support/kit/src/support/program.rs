//! Runs a command of the program to its end, and checks how it ended.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

/// The program `sternpost` that cargo built with this test, whose own program lies in a folder below it.
pub fn program() -> PathBuf {
    let test = std::env::current_exe().expect("this program has a name");
    let program = test.ancestors().map(|folder| folder.join("sternpost")).find(|path| path.is_file());
    program.unwrap_or_else(|| panic!("no program sternpost is built in a folder above {}", test.display()))
}

/// The program with the words of `line` as its arguments. Add paths with `arg`, because they may contain spaces.
pub fn sternpost(line: &str) -> Command {
    let mut command = Command::new(program());
    command.args(line.split_whitespace());
    command
}

/// Runs a command.
pub trait Run {
    /// Waits for the end of the command, and collects its output.
    fn run(&mut self) -> Ended;
}

impl Run for Command {
    fn run(&mut self) -> Ended {
        let output = self.output().expect("the program starts");
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
        Ended { command: format!("{self:?}"), status: output.status, stdout, stderr }
    }
}

/// A command that has ended. A check that fails prints all of it.
#[derive(Debug)]
#[must_use = "check how the command ended"]
pub struct Ended {
    pub command: String,
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Ended {
    /// Expects the exit code 0, and returns stdout.
    #[track_caller]
    pub fn printed(self) -> String {
        assert!(self.status.success(), "{self:?}");
        self.stdout
    }

    /// Expects an exit code, and `part` in stdout if the code is 0, or else in stderr.
    #[track_caller]
    pub fn check(&self, code: i32, part: &str) {
        let text = if code == 0 { &self.stdout } else { &self.stderr };
        assert!(self.status.code() == Some(code) && text.contains(part), "expected {code} and {part:?}: {self:?}");
    }

    /// Expects the exit code 1, and one line in stderr that contains `part`.
    #[track_caller]
    pub fn check_refusal(&self, part: &str) {
        self.check(1, part);
        assert_eq!(self.stderr.lines().count(), 1, "{self:?}");
    }

    /// Stdout, followed by stderr.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

/// Expects that `sternpost verify` finds no corruption in the directory of a stopped server. Returns its summary.
#[track_caller]
pub fn verify(data_dir: &Path) -> String {
    sternpost("verify").arg(data_dir).run().printed()
}

/// A number that a command printed as `name=12`.
#[track_caller]
pub fn number(output: &str, name: &str) -> i64 {
    let field = output.split_whitespace().find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    field.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("no {name} in {output}"))
}
