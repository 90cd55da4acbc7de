//! Runs the program of `watch KEY -- COMMAND` for one event.

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use rpc_wire::pb::mvccpb::KeyValue;
use rpc_wire::pb::mvccpb::event::EventType;

use crate::error::CommandError;
use crate::go_text::quoted;

/// Waits for the program, and fails unless it succeeds. Stored bytes reach it only in etcdctl's variables.
pub(super) async fn run(
    words: &[String],
    kind: EventType,
    stored: &KeyValue,
    revision: i64,
) -> Result<(), CommandError> {
    let Some((program, arguments)) = words.split_first() else { return Ok(()) };
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).envs([
        ("ETCD_WATCH_REVISION", revision.to_string()),
        ("ETCD_WATCH_MOD_REVISION", stored.mod_revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", quoted(kind.as_str_name().as_bytes())),
        ("ETCD_WATCH_KEY", quoted(&stored.key)),
        ("ETCD_WATCH_VALUE", quoted(&stored.value)),
    ]);

    // On another thread, so that the connection answers pings meanwhile.
    let ended = tokio::task::spawn_blocking(move || command.status()).await.map_err(|error| error.to_string())?;
    let why = match ended {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => {
            format!(
                "a value of {} bytes does not fit into a variable; read `watch -o json` instead",
                stored.value.len()
            )
        }
        Err(error) => error.to_string(),
    };
    Err(CommandError::ProgramFailed { program: program.clone(), revision: stored.mod_revision, why })
}
