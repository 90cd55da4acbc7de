//! A running client program, whose output is read line by line.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::process::{Child, ChildStderr, ChildStdout, Command, Stdio};
use std::thread::JoinHandle;

use storage::LARGE_COMMAND_BYTES_MAX;

use super::source::Source;

/// The largest change in hexadecimal, and the numbers of its row. A longer line ends the import.
const LINE_BYTES_MAX: u64 = 2 * LARGE_COMMAND_BYTES_MAX as u64 + 256;

/// The start of the program's stderr that is kept for a message. The rest is discarded.
const STDERR_BYTES_MAX: u64 = 2000;

/// Dropping it ends the program.
pub(super) struct RunningClient {
    program: &'static str,
    child: Child,
    output: BufReader<ChildStdout>,
    error_text: Option<JoinHandle<String>>,
    line: Vec<u8>,
}

impl RunningClient {
    /// Starts the client of `source`, and sends it `script`.
    pub(super) fn start(source: &Source, script: &str) -> Result<RunningClient, String> {
        let (program, mut child) = spawn(source)?;
        // The script fits into the pipe. If the program has already ended, `next_line` reports why.
        drop(child.stdin.take().expect("it is piped").write_all(script.as_bytes()));
        let output = BufReader::with_capacity(1 << 16, child.stdout.take().expect("it is piped"));
        let stderr = child.stderr.take().expect("it is piped");
        let error_text = Some(std::thread::spawn(|| read_error_text(stderr)));
        Ok(RunningClient { program, child, output, error_text, line: Vec::new() })
    }

    /// The next line, without its end. `None` only after the program has succeeded.
    pub(super) fn next_line(&mut self) -> Result<Option<&[u8]>, String> {
        let program = self.program;
        self.line.clear();
        let read = (&mut self.output).take(LINE_BYTES_MAX).read_until(b'\n', &mut self.line);
        let bytes = read.map_err(|error| format!("the output of {program}: {error}"))?;
        if self.line.pop() == Some(b'\n') {
            return Ok(Some(&self.line));
        }
        if bytes as u64 == LINE_BYTES_MAX {
            return Err(format!("a row is larger than {LARGE_COMMAND_BYTES_MAX} bytes"));
        }
        let status = self.child.wait().map_err(|error| format!("the end of {program}: {error}"))?;
        if !status.success() {
            let error_text = self.error_text.take().and_then(|thread| thread.join().ok()).unwrap_or_default();
            let colon = if error_text.is_empty() { "" } else { ": " };
            return Err(format!("{program} failed ({status}){colon}{error_text}"));
        }
        if bytes == 0 { Ok(None) } else { Err(format!("{program} ended within a row")) }
    }
}

impl Drop for RunningClient {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn spawn(source: &Source) -> Result<(&'static str, Child), String> {
    let dialect = source.dialect;
    for &program in dialect.programs {
        let mut command = Command::new(program);
        command.args(&source.arguments).envs(source.variables.iter().cloned());
        match command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn() {
            Ok(child) => return Ok((program, child)),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot start {program}: {error}; check that it runs in a shell")),
        }
    }
    let programs = dialect.programs.join(" or ");
    Err(format!("the program {programs} is not on the PATH: install it (Debian's package is {})", dialect.package))
}

/// The first error on stderr, or else the last line. Warnings come before an error, and quoted SQL after it.
fn read_error_text(mut stderr: ChildStderr) -> String {
    let mut start = Vec::new();
    drop((&mut stderr).take(STDERR_BYTES_MAX).read_to_end(&mut start));
    drop(io::copy(&mut stderr, &mut io::sink()));
    let text = String::from_utf8_lossy(&start);
    let error = text.lines().find(|line| ["error", "fatal"].iter().any(|word| line.to_lowercase().contains(word)));
    error.or(text.trim().lines().last()).unwrap_or_default().trim().to_owned()
}
