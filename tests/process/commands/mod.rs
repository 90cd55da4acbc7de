//! The commands for keys and for maintenance, and the server's hints at its ways in.

mod clones;
mod convention;
mod files;
mod password_prompt;
mod past_dumps;
mod reading;
mod running;
mod tenants;
mod watching;
mod ways_in;
mod writing;

use std::io::Write;
use std::process::Command;

use etcd_client::{Client, Permission, Txn, TxnOp};
use kit::support::program::{Ended, Run};
use kit::support::server::Server;

async fn connected(flags: &[&str]) -> (Server, Client) {
    let server = Server::start(flags).await;
    let client = Client::connect([server.url()], None).await.unwrap();
    (server, client)
}

/// A server with authentication, on which `ann:secret` may use the keys below `ann/`.
async fn guarded() -> Server {
    let (server, mut client) = connected(&["--bcrypt-cost=4"]).await;
    for name in ["root", "ann"] {
        client.user_add(name, "secret", None).await.unwrap();
        client.role_add(name).await.unwrap();
        client.user_grant_role(name, name).await.unwrap();
    }
    client.role_grant_permission("ann", Permission::read_write("ann/").with_prefix()).await.unwrap();
    client.auth_enable().await.unwrap();
    server
}

/// Writes the keys `PREFIX00000` and following, a hundred in each revision.
async fn fill(client: &mut Client, prefix: &str, count: usize, value: &str) {
    let puts: Vec<TxnOp> = (0..count).map(|index| TxnOp::put(format!("{prefix}{index:05}"), value, None)).collect();
    for some in puts.chunks(100) {
        client.txn(Txn::new().and_then(some)).await.unwrap();
    }
}

/// A command as a message advises it: with the flags that lead to the server.
fn advised(server: &Server, command: &str) -> String {
    format!("`sternpost {command} --endpoints {}`", server.url())
}

/// Expects success, and this output.
#[track_caller]
fn check(server: &Server, line: &str, expected: &str) {
    assert_eq!(server.run(line).as_deref(), Ok(expected), "{line}");
}

/// Runs a command whose standard input is a terminal, at which this answer is typed.
pub(crate) fn run_at_terminal(command: &mut Command, answer: &str) -> Ended {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut keyboard = std::fs::File::from(terminal.master);
    writeln!(keyboard, "{answer}").unwrap();
    command.stdin(terminal.slave).run()
}
