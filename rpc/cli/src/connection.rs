//! The one way in which commands reach a server: etcdctl's flags and variables, the choice of an endpoint, and the login.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};
use rpc_history_client::{PastClient, PastError};
use rpc_wire::pb::etcdserverpb::AuthenticateRequest;
use rpc_wire::status;
use storage::access::AccessError;

use crate::dial::{Target, Trust, innermost};
use crate::password_prompt;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
/// The time that each endpoint gets for its first answer.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of that time for which a lone endpoint may refuse connections: a script may have just started its server.
const START_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn arguments() -> [Arg; 8] {
    let flag = |name: &'static str, variable: &'static str, value: &'static str| {
        Arg::new(name).long(name).env(variable).hide_env_values(true).value_name(value).help_heading("Connection")
    };
    [
        flag("endpoints", "ETCDCTL_ENDPOINTS", "URL,...")
            .action(ArgAction::Append)
            .default_value(DEFAULT_ENDPOINT)
            .help("Where the server listens; HOST:PORT means https if a certificate is given"),
        flag("cacert", "ETCDCTL_CACERT", "FILE")
            .help("CA certificates that verify the server, in PEM; needed with https"),
        flag("cert", "ETCDCTL_CERT", "FILE").help("Certificate to show to the server, in PEM"),
        flag("key", "ETCDCTL_KEY", "FILE").help("The private key of that certificate, in PEM"),
        flag("user", "ETCDCTL_USER", "NAME[:PASSWORD]")
            .help("The user, if authentication is enabled; asks for a missing password"),
        flag("password", "ETCDCTL_PASSWORD", "PASSWORD").help("The password; all of --user is then the name"),
        flag("auth-jwt-token", "ETCDCTL_AUTH_JWT_TOKEN", "TOKEN").help("A token, in place of --user"),
        // Known only to be refused: a command that ignored it would talk to another server than etcdctl does.
        flag("discovery-srv", "ETCDCTL_DISCOVERY_SRV", "DOMAIN").hide(true),
    ]
}

/// As in etcdctl, an empty value is none.
fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    matches.get_one::<String>(name).map(String::as_str).filter(|text| !text.is_empty())
}

/// Refuses flags that lack their partner, if the command connects.
pub(super) fn check(matches: &ArgMatches) -> Result<(), &'static str> {
    let matches = match matches.subcommand() {
        Some(("save" | "now", inner)) => inner,
        Some(_) => return Ok(()),
        None => matches,
    };
    let is_given = |name| matches.try_get_one::<String>(name).ok().flatten().is_some_and(|path| !path.is_empty());
    match ["cert", "key"].map(is_given) {
        [true, false] => Err("--cert needs --key or ETCDCTL_KEY"),
        [false, true] => Err("--key needs --cert or ETCDCTL_CERT"),
        _ => Ok(()),
    }
}

/// The endpoints in their order; one at least.
pub(super) fn targets(matches: &ArgMatches) -> Result<Vec<Target>, String> {
    if text(matches, "discovery-srv").is_some() {
        return Err("--discovery-srv and ETCDCTL_DISCOVERY_SRV are not supported: use --endpoints instead".to_owned());
    }
    let path = |name| text(matches, name).map(PathBuf::from);
    let trust = Trust { cacert: path("cacert"), own: path("cert").zip(path("key")) };
    let lists = matches.get_many::<String>("endpoints").into_iter().flatten();
    let mut endpoints: Vec<&str> =
        lists.flat_map(|list| list.split(',')).map(str::trim).filter(|endpoint| !endpoint.is_empty()).collect();
    if endpoints.is_empty() {
        if matches.value_source("endpoints") == Some(ValueSource::CommandLine) {
            return Err("--endpoints is empty: name a server, as in --endpoints https://HOST:2379".to_owned());
        }
        endpoints.push(DEFAULT_ENDPOINT);
    }
    endpoints.into_iter().map(|endpoint| Target::new(endpoint, &trust)).collect()
}

pub(super) fn login(matches: &ArgMatches) -> Result<Option<AuthenticateRequest>, String> {
    let Some(user) = text(matches, "user") else { return Ok(None) };
    let login = text(matches, "password").map(|password| (user, password)).or_else(|| user.split_once(':'));
    let (name, password) = match login {
        Some(login) => login,
        None => (user, password_prompt::ask(user).map_err(|error| error.to_string())?),
    };
    Ok(Some(AuthenticateRequest { name: name.into(), password: password.into() }))
}

/// The endpoint that a command talks to.
pub(super) struct ChosenEndpoint {
    name: String,
    has_leader: bool,
}

/// Connects to the first endpoint that has a leader, or else to the first that answers, and logs in. The error is one line.
pub(super) async fn connect(matches: &ArgMatches) -> Result<(PastClient, ChosenEndpoint), String> {
    let login = login(matches)?;
    let token = text(matches, "auth-jwt-token").map(str::parse).transpose();
    let token = token.map_err(|_| "--auth-jwt-token has characters that no token has")?;

    let mut targets = targets(matches)?;
    if let [only] = targets.as_mut_slice() {
        only.start_deadline += START_TIMEOUT;
    }

    let mut failures = Vec::new();
    let mut chosen = None;
    for target in targets {
        let answer = target.probe(CONNECT_TIMEOUT).await;
        let Ok(answer) = answer.map_err(|failure| failures.push(failure)) else { continue };
        let has_leader = answer.has_leader();
        if has_leader || chosen.is_none() {
            chosen = Some((answer.channel, ChosenEndpoint { name: target.name, has_leader }));
        }
        if has_leader {
            break;
        }
    }
    let (channel, endpoint) = chosen.ok_or_else(|| failures.join("; "))?;
    let mut client = PastClient::new(channel);
    client.token = token;
    if let Some(login) = login {
        client.log_in(login).await.map_err(|refusal| endpoint.explain(refusal))?;
    }
    Ok((client, endpoint))
}

impl ChosenEndpoint {
    /// The warning for data that a member has given without a majority.
    pub(super) fn staleness(&self) -> Option<String> {
        (!self.has_leader).then(|| format!("{} had no leader, so it may lack the newest writes", self.name))
    }

    /// One line with the cause of a failure, and the next step if there is one.
    pub(super) fn explain(&self, error: impl Into<PastError>) -> String {
        let error = error.into();
        let endpoint = &self.name;
        let PastError::Refused(refusal) = &error else { return error.to_string() };
        if refusal.source().is_some() {
            return format!("{endpoint}: the connection broke ({}): see whether the server runs", innermost(refusal));
        }
        let is = |known: AccessError| status::refused(known).message() == refusal.message();
        let advice = if refusal.message().starts_with("unknown service sternpost.v1.Activity") {
            return format!(
                "{endpoint} has no counters for top, so it is an older Sternpost, an etcd or a proxy: upgrade it, or name \
                 another member in --endpoints"
            );
        } else if refusal.message().starts_with("unknown service sternpost.") {
            return format!(
                "{endpoint} has no history service, so it is an etcd or a proxy: name a Sternpost server in --endpoints; \
                 `sternpost import etcd` moves an etcd's data"
            );
        } else if is(AccessError::UserEmpty) {
            "the server has users: give --user NAME:PASSWORD, or set ETCDCTL_USER"
        } else if is(AccessError::Denied) {
            "give a --user with the right to all of these keys; forget, snapshot save and backup now need the role root"
        } else if status::asks_for_login(refusal) {
            "log in with --user NAME:PASSWORD"
        } else if refusal.message() == status::login_failed().message() {
            "check --user and --password, or ETCDCTL_USER and ETCDCTL_PASSWORD"
        } else if status::is_request_too_large(refusal) {
            "the server's --max-request-bytes sets the limit"
        } else if status::is_corruption(refusal) {
            "`sternpost health` shows whether the alarm CORRUPT is raised; if it is not, the server's log has the cause"
        } else if !self.has_leader {
            "it had no leader: start the other members, or name them in --endpoints"
        } else {
            return format!("{endpoint}: {error}");
        };
        format!("{endpoint}: {error}; {advice}")
    }
}
