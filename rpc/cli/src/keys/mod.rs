//! The commands that write, read, delete and watch keys, on Sternpost or etcd.

pub(super) mod del;
mod error;
pub(super) mod get;
mod json;
mod output;
mod pages;
pub(super) mod put;
mod range;
mod session;
mod table;
pub(super) mod watch;

use clap::{Arg, ArgAction, Command, value_parser};

use crate::connection;

pub(super) use error::KeyError;

fn command(name: &'static str, own: impl IntoIterator<Item = Arg>) -> Command {
    let write_out = refused("write-out", "etcdctl's formats are not supported; get and watch have -o").short('w');
    Command::new(name).args_override_self(true).args(own).arg(write_out).args(connection::arguments())
}

/// A flag of etcdctl that is known only to say why it is not supported.
fn refused(name: &'static str, why: &'static str) -> Arg {
    Arg::new(name).long(name).hide(true).value_parser(move |_: &str| Err::<String, &str>(why))
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// A flag with a number that is not negative.
fn number(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name("N").value_parser(value_parser!(i64).range(0..)).help(help)
}
