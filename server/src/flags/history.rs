//! The flags for kept history and the web UI.

use clap::ArgMatches;
use clap::parser::ValueSource;
use objects::KubernetesRule;
use objects::keys::{Ephemeral, KubeRegistry};
use rpc_net::edge::{Address, Endpoint, Serves};
use storage::{HistoryPolicy, Key};
use tools_web_ui::UiSettings;

use super::obstacles::Obstacles;
use super::settings::duration;
use super::tls::{is_given, list};
use super::url;

pub(super) fn policy(matches: &ArgMatches) -> Option<HistoryPolicy> {
    let mut policy = HistoryPolicy::new(duration(matches, "history-retention"));
    policy.bytes_max = matches.get_one("history-max-bytes").copied().filter(|bytes| *bytes > 0);
    policy.skip =
        list(matches, "history-skip").into_iter().filter_map(|prefix| Key::new(prefix.to_owned()).ok()).collect();
    (!policy.retention.is_zero()).then_some(policy)
}

pub(super) fn is_retention_given(matches: &ArgMatches) -> bool {
    matches.value_source("history-retention") != Some(ValueSource::DefaultValue)
}

pub(super) fn version_rule(matches: &ArgMatches) -> KubernetesRule {
    // Each of the three default prefixes stands for its kind of object, under any prefix.
    let skipped = list(matches, "history-skip");
    let standard = KubeRegistry::new(KubeRegistry::STANDARD);
    let is_kept = |kind: &Ephemeral| skipped.iter().all(|prefix| standard.key(kind.folder(), "") != *prefix);
    KubernetesRule {
        keeps_other_values: is_retention_given(matches) && !duration(matches, "history-retention").is_zero(),
        keeps_plaintext_secrets: is_given(matches, "history-plaintext-secrets"),
        kept_ephemeral: Ephemeral::ALL.into_iter().filter(is_kept).collect(),
    }
}

/// The web UI shows every value, so other machines reach it only with a certificate.
pub(super) fn ui(
    matches: &ArgMatches,
    listen: &[Endpoint],
    advertised: &[String],
    obstacles: &mut Obstacles,
) -> UiSettings {
    let named = list(matches, "host-whitelist").into_iter().filter(|host| *host != "*");
    let mut hosts: Vec<String> = named.chain(["localhost", "127.0.0.1", "::1"]).map(str::to_owned).collect();
    for endpoint in listen.iter().filter(|endpoint| endpoint.serves == Serves::Ui) {
        let Address::Tcp(address) = endpoint.address else { continue };
        if !(address.ip().is_loopback() || endpoint.tls && is_given(matches, "trusted-ca-file")) {
            obstacles.refuse(format!(
                "--listen-ui-urls={endpoint}: beyond loopback the web UI needs https:// and --trusted-ca-file"
            ));
        }
        hosts.push(address.ip().to_string());
        hosts.extend(advertised.iter().filter(|_| endpoint.tls).filter_map(|advertised| url::host(advertised)));
    }
    UiSettings { hosts, may_write: is_given(matches, "ui-write") }
}
