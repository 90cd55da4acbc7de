//! The help of `sternpost check-migration`. The command takes the server's flags, so the server's crate runs it.

use clap::{Arg, Command};

pub const NAME: &str = "check-migration";

pub fn arguments() -> Command {
    let flags = Arg::new("FLAGS")
        .num_args(0..)
        .allow_hyphen_values(true)
        .help("etcd's flags; ETCD_ variables and --config-file count as for the server");
    Command::new(NAME).about("Check a running etcd for obstacles to an in-place migration").arg(flags).after_help(
        "Run it on every member. It checks version, flags, alarms, v2 keys, free space and peer URLs, and estimates \
         the pause of writes.\nIt changes nothing, and exits with 0 only if there is no obstacle.",
    )
}
