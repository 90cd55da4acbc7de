//! The texts of `-h`, which fits one screen, and of `--help`, which has every flag.

pub(super) const ABOUT: &str = "A durable, versioned key-value store that serves the etcd v3 API.";

pub(super) const USAGE: &str = "sternpost [--flag=value]...   run the server
       sternpost COMMAND ...";

/// What follows the flags in `--help` and in the man page.
pub(super) const AFTER_FLAGS: &str = "A flag starts with one dash or two. Each has an environment variable: --data-dir is ETCD_DATA_DIR. Setting both is an error.
--config-file names a YAML file whose keys are the flags' names; the server then ignores other flags and variables.
The other flags of etcd 3.7 are accepted, and the log names those without effect. Flags that ask for a missing feature
(discovery, a proxy) are refused.";

/// The text of `-h`.
pub(super) fn short() -> String {
    format!(
        "{ABOUT}
Usage: {USAGE}
{}
The server takes etcd's flags, such as --data-dir and --listen-client-urls.
`sternpost --help` lists all flags; `sternpost help COMMAND` explains a command.",
        tools_cli::short_summary()
    )
}

/// clap's template for `--help`: the commands stand before the flags.
pub(super) fn long_template() -> String {
    format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}\n`sternpost help COMMAND` explains a command.\n{}\n\n{{all-args}}{{after-help}}",
        tools_cli::summary(),
        super::manual::SUMMARY
    )
}
