//! etcdutl's flags that make a restored directory a member's, for every command that restores.
//!
//! A command adds `arguments`, calls `member` before it writes anything, and calls `finish` after its import.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::{Arg, ArgMatches};
use rpc_members::Seat;
use rpc_services::is_peer_url;
use storage::fs::RealFs;
use storage::{Environment, Options};

pub(super) fn arguments() -> [Arg; 4] {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help).help_heading("A member of a cluster")
    };
    [
        flag("name", "NAME", "This member's name").default_value("default"),
        flag("initial-cluster", "MEMBERS", "All members as NAME=PEER_URL, comma-separated; one alone is a single node"),
        flag("initial-cluster-token", "TOKEN", "Token from which the members derive their ids")
            .default_value("etcd-cluster"),
        flag("initial-advertise-peer-urls", "URLS", "This member's peer URLs [default: as in --initial-cluster]"),
    ]
}

/// The member that the flags describe; `None` for a single node. The error is one line.
pub(super) fn member(matches: &ArgMatches) -> Result<Option<Seat>, String> {
    let text = |name: &str| matches.get_one::<String>(name).map_or("", String::as_str);
    let founders = founders(text("initial-cluster"))?;
    if founders.is_empty() {
        return Ok(None);
    }
    let mut advertised: Vec<String> = items(text("initial-advertise-peer-urls")).map(str::to_owned).collect();
    advertised.sort();
    let advertised = (!advertised.is_empty()).then_some(advertised.as_slice());
    let member = Seat::among(&founders, text("name"), advertised, text("initial-cluster-token"))?;
    Ok((founders.len() > 1).then_some(member))
}

/// Makes a directory that was just filled the member's. Answers its ids for the summary line, with a space in front.
pub(super) fn finish(member: &Seat, dir: &Path) -> Result<String, String> {
    match member.take(dir, Options::for_directory(&RealFs, dir), &Environment::system()) {
        Ok((cluster, id)) => Ok(format!(" cluster={cluster:x} member={:x}", id.0)),
        Err(error) => Err(format!("{error}; remove {}, and run the command again", dir.display())),
    }
}

/// The sorted peer URLs of each name.
fn founders(list: &str) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut founders: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for pair in items(list) {
        let (name, url) = pair.split_once('=').ok_or_else(|| format!("--initial-cluster: {pair:?} is not NAME=URL"))?;
        let url = url.trim();
        if !is_peer_url(url) || !seen.insert(url) {
            return Err(format!("--initial-cluster: {url:?} comes twice, or is no URL such as https://10.0.0.1:2380"));
        }
        founders.entry(name.trim().to_owned()).or_default().push(url.to_owned());
    }
    founders.values_mut().for_each(|urls| urls.sort());
    Ok(founders)
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
