//! `sternpost resize`: adds and removes members, so that a cluster with `--rejoin` has those of a list.

use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use objects::escaped_line;
use rpc_members::{Login, PeerTrust, Resize};
use rpc_net::edge::member_url::{InitialCluster, InitialClusterError, MemberUrl, parse_initial_cluster};
use serde_json::json;
use text::duration;

use crate::arguments::WithSources;
use crate::client::{self, LoginFlags};
use crate::console::{conclude, confirm, summarize};
use crate::error::CommandError;

const AFTER_HELP: &str = "Run the command before you start new servers with --rejoin, and before you stop the servers to remove. A new member becomes
a voter when it has caught up. Voters that are not in the list are removed, at a terminal after a question;
learners from `sternpost member add` stay.

The command calls the peer URLs, with a member's certificate if they need one. Run it on the host that the certificate
names. Without mutual TLS at the peer URLs, a cluster with authentication needs --user with the role root.";

#[derive(Args)]
#[command(after_help = AFTER_HELP, mut_args = |flag| flag.help_heading(None))]
pub(super) struct ResizeArgs {
    /// All voters after the change, as in --initial-cluster
    #[arg(value_parser = member_list)]
    members: InitialCluster,
    /// CA certificates of the members
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// A certificate that members accept
    #[arg(long, value_name = "FILE", requires = "peer_key_file")]
    peer_cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// Accept any certificate of a member
    #[arg(long, conflicts_with = "peer_trusted_ca_file")]
    peer_auto_tls: bool,
    /// Change only a cluster with this token
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    #[command(flatten)]
    login: WithSources<LoginFlags>,
    /// How long to try
    #[arg(long, visible_alias = "command-timeout", value_name = "DURATION")]
    #[arg(value_parser = duration::parse, default_value = "1m")]
    timeout: Duration,
    /// Do not ask before a voter is removed
    #[arg(short, long)]
    yes: bool,
    /// Succeed if no host name of the list resolves, as before a first installation
    #[arg(long)]
    if_present: bool,
    /// The list of the last resize; if the new list equals it, succeed without calling a member
    #[arg(long, env = "STERNPOST_RESIZE_PREVIOUS", hide_env_values = true, value_name = "MEMBERS")]
    #[arg(value_parser = member_list)]
    previous: Option<InitialCluster>,
}

/// A resize looks each host up, so it takes no sockets. An empty entry may be a script's unset variable, and
/// would remove a member.
fn member_list(text: &str) -> Result<InitialCluster, InitialClusterError> {
    let members = parse_initial_cluster(text)?;
    if text.split(',').any(|entry| entry.trim().is_empty()) {
        return Err(InitialClusterError::NoPair(String::new()));
    }
    if let Some(url) = members.values().flatten().find(|url| MemberUrl::parse(url).is_some_and(MemberUrl::is_unix)) {
        return Err(InitialClusterError::BadUrl(url.clone()));
    }
    Ok(members)
}

/// `ETCDCTL_USER` may be set for other commands, so without a password it gives no login, and no error.
fn login(flags: &WithSources<LoginFlags>) -> Result<Option<Login>, CommandError> {
    match flags.request() {
        Ok(login) => Ok(login.map(|login| Login { user: login.name, password: login.password })),
        Err(_) if !flags.was_typed("user") => Ok(None),
        Err(why) => Err(why),
    }
}

pub(super) fn run(args: &ResizeArgs) -> Result<(), CommandError> {
    let summary = resize(args)?;
    conclude(&summary, &json!({"result": summary}));
    Ok(())
}

/// Prints each change as it is made, and returns the summary line.
fn resize(args: &ResizeArgs) -> Result<String, CommandError> {
    if args.previous.as_ref() == Some(&args.members) {
        return Ok("the list is unchanged, so no member was called".to_owned());
    }

    let cert = args.peer_cert_file.clone().map(|path| ("peer-cert-file", path));
    let key = args.peer_key_file.clone().map(|path| ("peer-key-file", path));
    let resize = Resize {
        members: args.members.clone(),
        trust: PeerTrust {
            ca_file: args.peer_trusted_ca_file.clone(),
            accepts_any: args.peer_auto_tls,
            own: cert.zip(key).map(Into::into),
            source: None,
            rules: None,
        },
        token: args.initial_cluster_token.clone(),
        login: login(&args.login)?,
        timeout: args.timeout,
        allows_absence: args.if_present,
    };
    let ask = async |mut voters: Vec<String>| {
        if args.yes || !stdin().is_terminal() {
            return Ok(());
        }
        voters.sort();
        let question = format!("Remove {} from the cluster's voters?", escaped_line(voters.join(", ")));
        confirm(&question, "no voter was removed").await.map_err(|refusal| refusal.to_string())
    };
    Ok(client::runtime()?.block_on(resize.run(|line| summarize(line.to_string()), ask))?)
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
