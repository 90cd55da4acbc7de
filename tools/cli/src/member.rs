//! `sternpost member`: lists and changes the members of a cluster, with etcdctl's output.

use std::net::Ipv6Addr;

use clap::{Args, Subcommand};
use objects::escaped_line;
use rpc_net::edge::member_url::MemberUrl;
use rpc_wire::pb::etcdserverpb as pb;
use serde_json::{Value, json};

use crate::client::{self, Client, Connection};
use crate::console::print_reply;
use crate::error::{CommandError, note};
use crate::etcdctl_json;
use crate::go_text;

const LIST_HELP: &str = "Each line has ID, status, name, peer URLs, client URLs, and whether the member is a learner.";
const ADD_HELP: &str = "It prints the variables with which to start the new member.
A voter counts towards the quorum at once, so add a learner, and promote it when it has caught up.";

#[derive(Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(super) struct MemberArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    command: MemberCommand,
}

#[derive(Subcommand)]
enum MemberCommand {
    /// Print all members
    #[command(after_help = LIST_HELP)]
    List {
        /// Linearizable, or serializable without a quorum
        #[arg(long, value_name = "LEVEL", value_parser = ["l", "s"], default_value = "l")]
        consistency: String,
    },
    /// Add a member
    Add(AddArgs),
    /// Remove a member
    Remove {
        /// Its name, or its ID in hexadecimal
        member: String,
    },
    /// Change the peer URLs of a member
    Update {
        /// Its name, or its ID in hexadecimal
        member: String,
        /// Its new peer URLs, comma-separated
        #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = parse_peer_url, required = true)]
        peer_urls: Vec<String>,
    },
    /// Make a learner a voter
    Promote {
        /// Its name, or its ID in hexadecimal
        member: String,
    },
}

#[derive(Args)]
#[command(after_help = ADD_HELP)]
struct AddArgs {
    /// The new member's --name
    name: String,
    /// Its peer URLs, comma-separated
    #[arg(long, value_name = "URLS", value_delimiter = ',', value_parser = parse_peer_url, required = true)]
    peer_urls: Vec<String>,
    /// Add it without a vote
    #[arg(long)]
    learner: bool,
}

/// The ID of the member that has this name or ID. A name may look like an ID, so a word that means two is refused.
fn id_among(members: &[pb::Member], word: &str) -> Result<u64, CommandError> {
    let id = u64::from_str_radix(word, 16).ok();
    // A member has no name until it has started, and an unset shell variable must not mean it.
    let is_meant = |member: &&pb::Member| Some(member.id) == id || !word.is_empty() && member.name == word;
    match members.iter().filter(is_meant).collect::<Vec<_>>().as_slice() {
        [only] => Ok(only.id),
        // The list may lag, so the leader decides on an ID.
        [] => id.ok_or_else(|| {
            let advice = "`sternpost member list` prints the names and IDs";
            format!("no member is named '{word}', and one that has not started has only an ID: {advice}").into()
        }),
        several => {
            let ids: Vec<String> = several.iter().map(|member| format!("0{:x} ({})", member.id, member.name)).collect();
            Err(format!("'{word}' means several members, so give one of these IDs: {}", ids.join(", ")).into())
        }
    }
}

async fn find(client: &Client, word: &str) -> Result<u64, CommandError> {
    id_among(&client.members().await?.members, word)
}

/// Why a value of `--peer-urls` is refused.
#[derive(Debug, thiserror::Error)]
#[error(
    "write a URL with scheme, host and port, and without a path, such as https://10.0.0.1:2380; an IPv6 address needs brackets"
)]
struct BadPeerUrl;

/// etcd leaves this check to its clients: after an update to a malformed URL, its other members crash at every start.
fn parse_peer_url(text: &str) -> Result<String, BadPeerUrl> {
    let url = text.trim();
    let is_sound = match MemberUrl::parse(url) {
        Some(MemberUrl { scheme: "unix" | "unixs", address: path }) if path.starts_with('/') => is_plain(path, "/:@+"),
        Some(MemberUrl { scheme: "unix" | "unixs", address: path }) if !path.contains(':') => is_plain(path, "/"),
        Some(MemberUrl { address, .. }) => is_host_and_port(address),
        None => false,
    };
    if is_sound && MemberUrl::is_for_peers(url) { Ok(url.to_owned()) } else { Err(BadPeerUrl) }
}

fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inner) => match inner.split_once("%25") {
            Some((ip, zone)) => ip.parse::<Ipv6Addr>().is_ok() && is_plain(zone, ""),
            None => inner.parse::<Ipv6Addr>().is_ok(),
        },
        None => is_plain(host, ""),
    };
    is_host && !port.is_empty() && port.bytes().all(|digit| digit.is_ascii_digit())
}

/// True if the text is not empty, and has only the characters of a host name and those of `more`.
fn is_plain(text: &str, more: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter) || more.contains(letter);
    !text.is_empty() && text.chars().all(is_allowed)
}

pub(super) fn run(args: &MemberArgs) -> Result<(), CommandError> {
    client::run(&args.connection, async |client| match &args.command {
        MemberCommand::List { consistency } => {
            list(client, pb::MemberListRequest { linearizable: consistency == "l" }).await
        }
        MemberCommand::Add(args) => add(client, args).await,
        MemberCommand::Remove { member } => {
            let id = find(client, member).await?;
            let request = pb::MemberRemoveRequest { id };
            let reply: pb::MemberRemoveResponse = client.change("/etcdserverpb.Cluster/MemberRemove", request).await?;
            print_change(id, "removed from", reply.header, &reply.members)
        }
        MemberCommand::Update { member, peer_urls } => {
            let id = find(client, member).await?;
            let request = pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls.clone() };
            let reply: pb::MemberUpdateResponse = client.change("/etcdserverpb.Cluster/MemberUpdate", request).await?;
            print_change(id, "updated in", reply.header, &reply.members)
        }
        MemberCommand::Promote { member } => {
            let id = find(client, member).await?;
            let request = pb::MemberPromoteRequest { id };
            let reply: pb::MemberPromoteResponse =
                client.change("/etcdserverpb.Cluster/MemberPromote", request).await?;
            print_change(id, "promoted in", reply.header, &reply.members)
        }
    })
}

fn print_change(
    id: u64,
    change: &str,
    header: Option<pb::ResponseHeader>,
    members: &[pb::Member],
) -> Result<(), CommandError> {
    print_reply(
        change_line(id, change, header),
        &json!({"id": format!("{id:x}"), "members": Value::from_iter(members.iter().map(member_json))}),
        &etcdctl_json::reply(header, json!({"members": Value::from_iter(members.iter().map(etcdctl_json::member))})),
    )
}

fn change_line(id: u64, change: &str, header: Option<pb::ResponseHeader>) -> String {
    format!("Member {id:16x} {change} cluster {:16x}", header.unwrap_or_default().cluster_id)
}

fn member_json(member: &pb::Member) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peer_urls": member.peer_ur_ls,
        "client_urls": member.client_ur_ls,
        "is_learner": member.is_learner,
    })
}

async fn list(client: &Client, request: pb::MemberListRequest) -> Result<(), CommandError> {
    let reply: pb::MemberListResponse = match client.ask("/etcdserverpb.Cluster/MemberList", request).await {
        Err(refusal) if !client.had_leader() => {
            return Err(format!("{}; --consistency=s lists the members without one", client.explain(refusal)).into());
        }
        reply => reply?,
    };

    let line = |pb::Member { id, name, peer_ur_ls, client_ur_ls, is_learner }: &pb::Member| {
        let state = if name.is_empty() { "unstarted" } else { "started" };
        let [peers, clients] = [peer_ur_ls, client_ur_ls].map(|urls| urls.join(","));
        escaped_line(format!("{id:x}, {state}, {name}, {peers}, {clients}, {is_learner}"))
    };
    let members = || reply.members.iter();
    print_reply(
        Vec::from_iter(members().map(line)).join("\n"),
        &json!({"members": Value::from_iter(members().map(member_json))}),
        &etcdctl_json::reply(reply.header, json!({"members": Value::from_iter(members().map(etcdctl_json::member))})),
    )
}

async fn add(client: &Client, args: &AddArgs) -> Result<(), CommandError> {
    let request = pb::MemberAddRequest { peer_ur_ls: args.peer_urls.clone(), is_learner: args.learner };
    let reply: pb::MemberAddResponse = client.change("/etcdserverpb.Cluster/MemberAdd", request).await?;
    let added = reply.member.unwrap_or_default();
    let id = added.id;

    let mut initial_cluster = Vec::new();
    for member in &reply.members {
        let name = if member.id == id { &args.name } else { &member.name };
        initial_cluster.extend(member.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    let variables = [
        ("ETCD_NAME", args.name.as_str()),
        ("ETCD_INITIAL_CLUSTER", &initial_cluster.join(",")),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &args.peer_urls.join(",")),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
    ];

    let heading = change_line(id, if args.learner { "added as learner to" } else { "added to" }, reply.header);
    let lines = variables.map(|(variable, value)| format!("{variable}={}", go_text::quoted(value.as_bytes())));
    let members = Value::from_iter(reply.members.iter().map(etcdctl_json::member));
    print_reply(
        format_args!("{heading}\n\n{}", lines.join("\n")),
        &json!({"id": format!("{id:x}"), "variables": Value::from_iter(variables)}),
        &etcdctl_json::reply(reply.header, json!({"member": etcdctl_json::member(&added), "members": members})),
    )?;

    if !args.learner && reply.members.iter().filter(|member| !member.is_learner).count() == 2 {
        note("the quorum now needs the new member: start it");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_means_one_member_or_is_refused() {
        let members = [(0xa1, "db"), (0xa2, "a1"), (0xa3, ""), (0xa4, "twin"), (0xa5, "twin"), (0xa6, "a6")];
        let members = members.map(|(id, name)| pb::Member { id, name: name.to_owned(), ..pb::Member::default() });
        for (word, id) in [("db", 0xa1), ("0a1", 0xa1), ("A3", 0xa3), ("a6", 0xa6), ("ff", 0xff)] {
            assert_eq!(id_among(&members, word).ok(), Some(id), "{word}");
        }
        for (word, part) in [("a1", "0a1 (db), 0a2 (a1)"), ("twin", "several"), ("", "no member"), ("m9", "no member")]
        {
            assert!(id_among(&members, word).is_err_and(|why| why.to_string().contains(part)), "{word}");
        }
    }

    #[test]
    fn only_a_peer_url_that_etcd_can_parse_is_sent() {
        for url in ["http://10.0.0.1:2380", " https://m-0.etcd:1", "http://[::1]:2380", "unix://a:1", "unixs:///run/a"]
        {
            assert_eq!(parse_peer_url(url).ok().as_deref(), Some(url.trim()));
        }
        for url in [
            "",
            "10.0.0.1:2380",
            "http://a",
            "http://:2380",
            "http://a:2380/",
            "http://a:+1",
            "http://a:65536",
            "http://::1:2380",
            "http://[a]:1",
            "ftp://a:1",
            "unix://",
            "unix://a:b",
            "unix:///%zz",
        ] {
            assert!(parse_peer_url(url).is_err(), "{url}");
        }
    }
}
