//! Adds the user's connection flags to the commands that a message advises, so that a pasted one reaches the same store.

const OPENING: &str = "`sternpost ";
/// The advised commands that call a server. `undo` repeats more flags, and does so by itself.
const CALLERS: [&str; 13] = [
    "alarm",
    "backup now",
    "compact",
    "defrag",
    "forget",
    "health",
    "history",
    "lease",
    "member",
    "show",
    "snapshot save",
    "status",
    "top",
];

/// Appends `flags` to each command in backticks that calls a server and lacks them.
pub(super) fn with_flags(text: &str, flags: &str) -> String {
    let mut parts = text.split(OPENING);
    let mut whole = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        whole.push_str(OPENING);
        match part.split_once('`') {
            Some((command, rest)) if lacks(command, flags) => whole.extend([command, flags, "`", rest]),
            _ => whole.push_str(part),
        }
    }
    whole
}

/// The end of a pipeline belongs to another program.
fn lacks(command: &str, flags: &str) -> bool {
    let begins_with =
        |name: &str| command.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    CALLERS.into_iter().any(begins_with) && !command.contains(flags) && !command.contains('|')
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &str = " --endpoints a:1 --user ann";

    #[test]
    fn each_command_that_calls_a_server_gets_the_flags_once() {
        let text = "run `sternpost defrag --cluster` and `sternpost status`.";
        let expected = format!("run `sternpost defrag --cluster{FLAGS}` and `sternpost status{FLAGS}`.");
        assert_eq!(with_flags(text, FLAGS), expected);
        assert_eq!(with_flags(&expected, FLAGS), expected);
        assert_eq!(with_flags(text, ""), text);
    }

    #[test]
    fn of_backup_and_snapshot_only_the_subcommands_that_call_a_server_get_the_flags() {
        for command in ["backup now --full", "snapshot save"] {
            assert_eq!(with_flags(&format!("`sternpost {command}`"), FLAGS), format!("`sternpost {command}{FLAGS}`"));
        }
        for text in ["`sternpost backup prune URL`", "`sternpost snapshot restore FILE`"] {
            assert_eq!(with_flags(text, FLAGS), text);
        }
    }

    #[test]
    fn other_text_stays() {
        for text in ["", "`sternpost import etcd`", "`sternpost status", "`sternpost show a | wc`", "`etcdctl alarm`"] {
            assert_eq!(with_flags(text, FLAGS), text);
        }
    }
}
