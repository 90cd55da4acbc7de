//! `sternpost resize`: adds and removes members, so that a cluster with `--rejoin` has those of a list.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use rpc_members::{Login, PeerTrust, Resize};
use rpc_services::is_peer_url;
use rpc_state::units::duration;

use super::{connection, dial};

type MemberList = BTreeMap<String, Vec<String>>;

const AFTER_HELP: &str = "Run the command before you start new servers with --rejoin, and before you stop the servers to remove. A new member becomes
a voter when it has caught up. Voters that are not in the list are removed; learners from `etcdctl member add` stay.

The command calls the peer URLs, with a member's certificate if they need one. Without mutual TLS there, a cluster with
authentication needs --user with the role root.";

pub(super) fn arguments() -> Command {
    let file = |name: &'static str| Arg::new(name).long(name).value_name("FILE").value_parser(value_parser!(PathBuf));
    let switch = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    let is_login = |flag: &Arg| ["user", "password"].contains(&flag.get_id().as_str());
    Command::new("resize")
        .about("Add and remove members of a cluster that runs with --rejoin")
        .after_help(AFTER_HELP)
        .arg(
            Arg::new("MEMBERS")
                .required(true)
                .value_parser(member_list)
                .help("All voters after the change, as in --initial-cluster"),
        )
        .arg(file("peer-trusted-ca-file").help("CA certificates of the members"))
        .arg(file("peer-cert-file").requires("peer-key-file").help("A certificate that members accept"))
        .arg(file("peer-key-file").requires("peer-cert-file").help("Its private key"))
        .arg(switch("peer-auto-tls").conflicts_with("peer-trusted-ca-file").help("Accept any certificate of a member"))
        .arg(
            Arg::new("initial-cluster-token")
                .long("initial-cluster-token")
                .value_name("TOKEN")
                .help("Change only a cluster with this token"),
        )
        .args(connection::arguments().into_iter().filter(is_login).map(|flag| flag.help_heading(None)))
        .arg(
            Arg::new("timeout")
                .long("timeout")
                .value_name("DURATION")
                .default_value("1m")
                .value_parser(duration::parse)
                .help("How long to try"),
        )
        .arg(switch("if-present").help("Succeed if no host name of the list resolves, as before a first installation"))
        .arg(
            Arg::new("previous")
                .long("previous")
                .env("STERNPOST_RESIZE_PREVIOUS")
                .hide_env_values(true)
                .value_name("MEMBERS")
                .value_parser(member_list)
                .help("The list of the last resize; if the new list equals it, succeed without calling a member"),
        )
}

fn member_list(text: &str) -> Result<MemberList, String> {
    let mut members = MemberList::new();
    let mut seen = BTreeSet::new();
    for entry in text.split(',').map(str::trim) {
        let (name, url) = entry.split_once('=').ok_or_else(|| format!("{entry:?} is not NAME=URL"))?;
        let url = url.trim();
        if !url.starts_with("http") || !is_peer_url(url) || !seen.insert(url) {
            return Err(format!("{url:?} comes twice, or is no URL such as https://10.0.0.1:2380"));
        }
        members.entry(name.trim().to_owned()).or_default().push(url.to_owned());
    }
    members.values_mut().for_each(|urls| urls.sort());
    Ok(members)
}

/// `ETCDCTL_USER` may be set for other commands, so without a password it gives no login, and no error.
fn login(matches: &ArgMatches) -> Result<Option<Login>, String> {
    match connection::login(matches) {
        Ok(login) => Ok(login.map(|login| Login { user: login.name, password: login.password })),
        Err(_) if matches.value_source("user") == Some(ValueSource::EnvVariable) => Ok(None),
        Err(why) => Err(why),
    }
}

/// Prints each change as it is made, and returns the summary line.
pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let members = matches.get_one::<MemberList>("MEMBERS").expect("clap requires it");
    if matches.get_one("previous") == Some(members) {
        return Ok("the list is unchanged, so no member was called".to_owned());
    }

    let file = |flag: &'static str| matches.get_one::<PathBuf>(flag).map(|path| (flag, path.clone()));
    let resize = Resize {
        members: members.clone(),
        trust: PeerTrust {
            authorities: matches.get_one("peer-trusted-ca-file").cloned(),
            accepts_any: matches.get_flag("peer-auto-tls"),
            own: file("peer-cert-file").zip(file("peer-key-file")).map(Into::into),
            rules: None,
        },
        token: matches.get_one("initial-cluster-token").cloned(),
        login: login(matches)?,
        timeout: *matches.get_one::<Duration>("timeout").expect("it has a default"),
        allows_absence: matches.get_flag("if-present"),
    };
    dial::runtime()?.block_on(resize.run(|line| println!("{line}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_each_url_once() {
        let urls = ["http://a:1", "https://a:2"].map(str::to_owned).to_vec();
        assert_eq!(member_list("a=https://a:2, a=http://a:1"), Ok([("a".to_owned(), urls)].into()));
        for wrong in ["", "a", "a=", "a=a:1", "a=http://a", "a=unix://a", "a=http://a:1,", "a=http://a:1,b=http://a:1"]
        {
            assert!(member_list(wrong).is_err(), "{wrong}");
        }
    }
}
