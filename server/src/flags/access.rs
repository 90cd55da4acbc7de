//! The flags for tokens, passwords and the JSON gateway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgMatches;
use rpc_auth::{JwtKeys, Passwords, TokenSettings};
use rpc_net::edge::WebSettings;
use text::duration;

use super::obstacles::Obstacles;
use super::settings::{count, text};

const TTL_STANDARD: Duration = Duration::from_secs(300);
const COST_STANDARD: u32 = 10;

pub(super) fn tokens(matches: &ArgMatches, warnings: &mut Vec<String>, obstacles: &mut Obstacles) -> TokenSettings {
    let ttl = Duration::from_secs(count(matches, "auth-token-ttl"));
    let simple = TokenSettings { jwt: None, ttl: if ttl.is_zero() { TTL_STANDARD } else { ttl } };

    let mut parts = text(matches, "auth-token").split(',');
    let chosen = match parts.next() {
        Some("" | "simple") => return simple,
        Some("jwt") => jwt(parts, warnings).map_err(|why| format!("--auth-token: {why}")),
        _ => Err("--auth-token must be simple, or jwt,sign-method=METHOD,priv-key=FILE".to_owned()),
    };
    obstacles.record(chosen).unwrap_or(simple)
}

fn jwt<'a>(parts: impl Iterator<Item = &'a str>, warnings: &mut Vec<String>) -> Result<TokenSettings, String> {
    let mut options = BTreeMap::new();
    for part in parts {
        let (name, value) = part.split_once('=').ok_or("each option is NAME=VALUE")?;
        if options.insert(name, value).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    let mut take = |name| options.remove(name).filter(|value| !value.is_empty());
    let method = take("sign-method").unwrap_or_default();
    let read = |path: &str| {
        // Every byte of an HMAC secret counts, as in etcd.
        let is_secret = method.starts_with("HS");
        let file = text::TypedFile::read(path.as_ref());
        let bytes = file.and_then(|file| if is_secret { Ok(file.into_bytes()) } else { file.pem() });
        bytes.map_err(|error| format!("cannot read {path}: {error}"))
    };
    let private = take("priv-key").map(read).transpose()?;
    let public = take("pub-key").map(read).transpose()?;
    let keys = JwtKeys::new(method, private.as_deref(), public.as_deref())?;
    let ttl = take("ttl").map_or(Ok(TTL_STANDARD), duration::parse)?;
    warnings.extend(options.keys().map(|name| format!("--auth-token: the option {name} is unknown")));
    Ok(TokenSettings { jwt: Some(Arc::new(keys)), ttl })
}

pub(super) fn passwords(matches: &ArgMatches, warnings: &mut Vec<String>) -> Passwords {
    let asked = count(matches, "bcrypt-cost");
    let cost = u32::try_from(asked).ok().filter(|cost| (4..=31).contains(cost)).unwrap_or_else(|| {
        warnings.push(format!("--bcrypt-cost={asked} is not between 4 and 31: the cost is {COST_STANDARD}"));
        COST_STANDARD
    });
    Passwords { cost }
}

pub(super) fn web(matches: &ArgMatches) -> WebSettings {
    let list = |name| {
        let items = matches.get_one::<String>(name).into_iter().flat_map(|list| list.split(','));
        items.map(|item| item.trim().trim_end_matches('/').to_owned()).filter(|item| !item.is_empty()).collect()
    };
    let gateway = matches.get_one("enable-grpc-gateway") == Some(&true);
    WebSettings { gateway, origins: list("cors"), hosts: list("host-whitelist") }
}
