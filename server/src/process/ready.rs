//! Tells systemd that the server serves, for units with `Type=notify`.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rpc_net::system;

/// Sends a state such as `READY=1` to the supervisor that asks for it in `NOTIFY_SOCKET`. The error is for the log.
pub(super) fn notify(state: &str) -> io::Result<()> {
    match std::env::var_os("NOTIFY_SOCKET") {
        Some(socket) if !socket.is_empty() => send(&socket, state),
        _ => Ok(()),
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => system::abstract_address(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_with_a_path_and_one_without_hear_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let name = format!("sternpost-test-{}", std::process::id());
        let abstract_address = system::abstract_address(name.as_bytes()).expect("a name");
        for (inbox, socket) in [
            (UnixDatagram::bind(&path), path.as_os_str().to_owned()),
            (UnixDatagram::bind_addr(&abstract_address), format!("@{name}").into()),
        ] {
            send(&socket, "READY=1").expect("a socket");
            let mut heard = [0; 16];
            let length = inbox.expect("a free name").recv(&mut heard).expect("a message");
            assert_eq!(heard.get(..length), Some(b"READY=1".as_slice()));
        }
    }
}
