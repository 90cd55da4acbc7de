//! Nobody reads the log: the server serves, ends and is refused all the same, and says what was lost when somebody reads again.

use std::io::{BufRead, BufReader, ErrorKind, PipeReader, PipeWriter, Write, pipe};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use kit::support::page::{Metrics, ask};
use kit::support::program::sternpost;
use kit::support::server::free_port;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};

use super::TIMEOUT;

/// A server with a log that is full.
struct Unread {
    child: Child,
    log: PipeReader,
    url: String,
    _data: tempfile::TempDir,
}

fn command(log: PipeWriter, to: &str) -> Command {
    let mut command = sternpost("");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if to == "stdout" {
        command.stdout(log)
    } else {
        command.stderr(log)
    };
    command
}

/// Waits for a process, which is killed if it does not end.
async fn end(child: &mut Child) -> ExitStatus {
    let begun = Instant::now();
    loop {
        if let Some(status) = child.try_wait().expect("it is ours") {
            return status;
        }
        if begun.elapsed() > TIMEOUT {
            child.kill().expect("it is ours");
            panic!("it does not end");
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

impl Unread {
    /// Starts a server and asks it for pages with long names, each a long line, until some were lost.
    async fn start(to: &str) -> Unread {
        let (data, url) = (tempfile::tempdir().expect("a directory"), format!("http://127.0.0.1:{}", free_port()));
        let (log, writer) = pipe().expect("a pipe");
        let mut command = command(writer, to);
        command.args(["--log-level=debug", "--log-outputs", to, "--listen-client-urls", &url]);
        let child = command.arg("--data-dir").arg(data.path().join("data")).spawn().expect("it starts");
        let server = Unread { child, log, url, _data: data };
        let address = server.url.trim_start_matches("http://");
        while tokio::net::TcpStream::connect(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let page = format!("/{}", "a".repeat(8000));
        while server.lost().await == 0.0 {
            for _ in 0..20 {
                assert_eq!(ask(&server.url, "GET", &page).await.0, 404);
            }
        }
        server
    }

    async fn lost(&self) -> f64 {
        Metrics::of(&self.url).await.value("sternpost_log_lines_lost_total")
    }

    fn terminate(&self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("it is ours");
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[tokio::test]
async fn a_server_whose_log_nobody_reads_serves_and_ends() {
    for to in ["stderr", "stdout"] {
        let mut server = tokio::time::timeout(TIMEOUT, Unread::start(to)).await.expect("it answers");
        server.terminate();
        assert_eq!(end(&mut server.child).await.code(), Some(0), "{to}");
    }
}

#[tokio::test]
async fn lost_lines_are_told_of_and_the_last_line_says_why_the_server_ended() {
    let mut server = tokio::time::timeout(TIMEOUT, Unread::start("stderr")).await.expect("it answers");
    let mut lines = BufReader::new(server.log.try_clone().expect("a second handle")).lines().map_while(Result::ok);
    let notice = lines.find(|line| line.contains("lines of the log were lost")).expect("a notice");
    let told = notice.split("lines=").nth(1).and_then(|rest| rest.split(' ').next()).expect("a number");
    assert_eq!(told.parse::<f64>().expect("a number"), server.lost().await, "{notice}");
    server.terminate();
    let last = lines.last().expect("further lines");
    assert!(last.ends_with("stopped"), "{last}");
    assert_eq!(end(&mut server.child).await.code(), Some(0));
}

#[tokio::test]
async fn a_refusal_that_nobody_reads_ends_the_process() {
    let (_log, mut writer) = pipe().expect("a pipe");
    fcntl_setfl(&writer, OFlags::NONBLOCK).expect("a pipe");
    let full = loop {
        if let Err(full) = writer.write(&[b'\n'; 512]) {
            break full;
        }
    };
    assert_eq!(full.kind(), ErrorKind::WouldBlock);
    fcntl_setfl(&writer, OFlags::empty()).expect("a pipe");
    let mut child = command(writer, "stderr").arg("--no-such-flag").spawn().expect("it starts");
    assert_eq!(end(&mut child).await.code(), Some(2));
}
