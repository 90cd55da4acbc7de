//! `--user NAME` asks for the password at a terminal, and leaves that terminal as it was.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, Output, Stdio};

use kit::support::program::program;
use kit::support::server::Server;
use nix::pty::openpty;
use nix::sys::termios::{LocalFlags, tcgetattr};

use super::guarded;

const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";

/// Types `keys` at the prompt of a put. With `has_dev_tty`, the terminal controls the command's session, as in a
/// shell. Without, it is only stdin, as under `su -c`.
fn put_after_typing(server: &Server, has_dev_tty: bool, keys: &str) -> Output {
    let terminal = openpty(None, None).unwrap();
    let echoes = || tcgetattr(&terminal.slave).unwrap().local_flags.contains(LocalFlags::ECHO);

    let mut command = Command::new("setsid");
    command.arg("--wait").args(has_dev_tty.then_some("--ctty")).arg(program());
    command.args(["put", "ann/a", "1", "--user", "ann"]).env("ETCDCTL_ENDPOINTS", server.url());
    command.stdin(terminal.slave.try_clone().unwrap()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    while echoes() {
        if let Some(status) = child.try_wait().unwrap() {
            let mut message = String::new();
            child.stderr.take().unwrap().read_to_string(&mut message).unwrap();
            panic!("no prompt, but {status}: {message}");
        }
        std::thread::sleep(std::time::Duration::from_millis(10));
    }

    let mut keyboard = File::from(terminal.master);
    keyboard.write_all(keys.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(echoes(), "{output:?}");
    output
}

#[tokio::test]
async fn the_prompt_works_with_and_without_a_controlling_terminal() {
    let server = guarded().await;
    for has_dev_tty in [true, false] {
        let typed = put_after_typing(&server, has_dev_tty, "secret\n");
        assert!(typed.status.success(), "{typed:?}");

        let closed = put_after_typing(&server, has_dev_tty, CTRL_D);
        assert!(String::from_utf8_lossy(&closed.stderr).contains("no password was typed"), "{closed:?}");
    }

    assert!(!put_after_typing(&server, true, CTRL_C).status.success());
}
