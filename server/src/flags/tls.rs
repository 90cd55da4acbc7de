//! Reads and checks the TLS flags, without opening their files.

use std::path::{Path, PathBuf};

use clap::ArgMatches;
use rpc_net::edge::{
    Address, Allowed, ClientCertificates, Endpoint, SelfSigned, Serves, TlsSettings, Versions, suites,
};

use super::obstacles::Obstacles;
use super::url;

/// The folder of the self-signed certificate, within the data directory.
const SELF_SIGNED_DIR: &str = "fixtures/client";
const VALIDITY_YEARS_MAX: u32 = 100;
/// Flags that promise protection, and so are refused if no endpoint uses TLS.
const PROMISES: &[&str] = &[
    "cert-file",
    "key-file",
    "auto-tls",
    "client-cert-auth",
    "trusted-ca-file",
    "client-crl-file",
    "client-cert-allowed-cn",
    "client-cert-allowed-hostname",
];

/// Reads the flags; `None` if every connection is in the clear, or if the flags name no certificate.
pub(super) fn build(
    matches: &ArgMatches,
    data_dir: &Path,
    endpoints: &[Endpoint],
    advertised: &[String],
    warnings: &mut Vec<String>,
    obstacles: &mut Obstacles,
) -> Option<TlsSettings> {
    let (versions, suites) = obstacles.record(versions_and_suites(matches, warnings)).unwrap_or_else(all_versions);
    let Some(secure) = endpoints.iter().find(|endpoint| endpoint.tls) else {
        // Without endpoints, a URL is wrong, and it may be the one with TLS.
        if let Some(flag) = PROMISES.iter().find(|flag| is_given(matches, flag))
            && !endpoints.is_empty()
        {
            obstacles.refuse(format!("--{flag} is given, but no URL to listen on begins with https:// or unixs://"));
        }
        return None;
    };

    let auto = is_given(matches, "auto-tls");
    let directory = data_dir.join(SELF_SIGNED_DIR);
    let certificate = match (path(matches, "cert-file"), path(matches, "key-file")) {
        (Some(cert), Some(key)) => {
            if auto {
                warnings.push("--auto-tls is ignored: --cert-file and --key-file are given".to_owned());
            }
            Ok((cert, key, None))
        }
        (None, None) if auto => self_signed(matches, endpoints, advertised)
            .map(|own| (directory.join("cert.pem"), directory.join("key.pem"), Some(own))),
        (None, None) => Err(format!("{secure} needs --cert-file and --key-file, or --auto-tls")),
        (Some(_), None) => Err("--cert-file is given without --key-file".to_owned()),
        (None, Some(_)) => Err("--key-file is given without --cert-file".to_owned()),
    };
    let certificate = obstacles.record(certificate);
    let clients = obstacles.record(clients(matches)).flatten();
    if clients.is_some() {
        check_side_doors(matches, endpoints, obstacles);
    }
    for endpoint in endpoints.iter().filter(|endpoint| !endpoint.tls && endpoint.serves != Serves::Probes) {
        warnings.push(format!("connections to {endpoint} are in the clear, and no certificate is asked for there"));
    }

    let (cert_file, key_file, self_signed) = certificate?;
    Some(TlsSettings {
        caller: None,
        flags: TlsSettings::CLIENT_FLAGS,
        cert_file,
        key_file,
        self_signed,
        clients,
        versions,
        suites,
    })
}

/// The web UI and the gateway reach every key. So if clients need certificates, they need TLS too, unless a client URL
/// without TLS admits the same callers anyway. RBAC is no substitute: it can be turned off, and revokes no certificate.
fn check_side_doors(matches: &ArgMatches, endpoints: &[Endpoint], obstacles: &mut Obstacles) {
    let is_local = |endpoint: &Endpoint| match endpoint.address {
        Address::Tcp(address) => address.ip().is_loopback(),
        Address::Unix(_) => true,
    };
    let plaintext = || endpoints.iter().filter(|endpoint| !endpoint.tls);
    let client_urls = || plaintext().filter(|endpoint| matches!(endpoint.serves, Serves::Everything | Serves::Grpc));
    let admits_local_users = client_urls().any(|endpoint| matches!(endpoint.address, Address::Tcp(_)));
    let admits_everybody = client_urls().any(Endpoint::is_open_to_others);

    for door in plaintext() {
        let (flag, remedy) = match door.serves {
            Serves::Ui => ("listen-ui-urls", "and give the browser a client certificate"),
            Serves::Http if is_given(matches, "enable-grpc-gateway") => {
                ("listen-client-http-urls", "or --enable-grpc-gateway=false")
            }
            _ => continue,
        };
        if admits_everybody || admits_local_users && is_local(door) {
            continue;
        }
        let secured = Endpoint { tls: true, ..door.clone() };
        obstacles.refuse(format!(
            "--{flag}={door} would serve all keys without the certificate that clients need: use {secured}, {remedy}"
        ));
    }
}

/// The substitute for versions or suites that are an obstacle.
pub(super) fn all_versions() -> (Versions, Vec<rustls::SupportedCipherSuite>) {
    (Versions { tls12: true, tls13: true }, suites::all().suites)
}

fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    matches.get_one::<String>(name).map(String::as_str).filter(|value| !value.is_empty())
}

pub(super) fn path(matches: &ArgMatches, name: &str) -> Option<PathBuf> {
    text(matches, name).map(Into::into)
}

pub(super) fn list<'a>(matches: &'a ArgMatches, name: &str) -> Vec<&'a str> {
    text::flag::items(text(matches, name).unwrap_or_default()).collect()
}

/// True for a switch that is on, or a flag with a value.
pub(super) fn is_given(matches: &ArgMatches, name: &str) -> bool {
    match matches.try_get_one::<bool>(name) {
        Ok(switch) => switch.copied().unwrap_or_default(),
        Err(_) => text(matches, name).is_some(),
    }
}

pub(super) fn versions_and_suites(
    matches: &ArgMatches,
    warnings: &mut Vec<String>,
) -> Result<(Versions, Vec<rustls::SupportedCipherSuite>), String> {
    let oldest = version(matches, "tls-min-version", 2)?;
    let newest = version(matches, "tls-max-version", 3)?;
    if oldest > newest {
        return Err(format!("--tls-min-version=TLS1.{oldest} is above --tls-max-version=TLS1.{newest}"));
    }
    let names = list(matches, "cipher-suites");
    if names.is_empty() {
        return Ok((Versions { tls12: oldest == 2, tls13: newest == 3 }, suites::all().suites));
    }
    if oldest == 3 {
        return Err(
            "--cipher-suites cannot be given with --tls-min-version=TLS1.3: only those of TLS 1.2 can be chosen".into(),
        );
    }
    let chosen = suites::choose(&names).map_err(|why| format!("--cipher-suites: {why}"))?;
    if !chosen.left_out.is_empty() {
        warnings.push(format!("--cipher-suites: not offered here: {}", chosen.left_out.join(", ")));
    }
    if !chosen.has_tls12() {
        if newest == 2 {
            return Err(
                "--cipher-suites: none of them is offered here for TLS 1.2, and --tls-max-version is TLS1.2".into()
            );
        }
        warnings
            .push("--cipher-suites: none of them is offered here for TLS 1.2, so TLS 1.3 alone is spoken".to_owned());
    }
    Ok((Versions { tls12: chosen.has_tls12(), tls13: newest == 3 }, chosen.suites))
}

/// The minor number of a version of TLS 1.
fn version(matches: &ArgMatches, name: &str, standard: u8) -> Result<u8, String> {
    match text(matches, name) {
        None => Ok(standard),
        Some("TLS1.2") => Ok(2),
        Some("TLS1.3") => Ok(3),
        Some(other) => Err(format!("--{name}={other} is neither TLS1.2 nor TLS1.3")),
    }
}

fn clients(matches: &ArgMatches) -> Result<Option<ClientCertificates>, String> {
    let names_the_user = is_given(matches, "client-cert-auth");
    let crl_file = path(matches, "client-crl-file");
    let allowed = allowed(matches, ("client-cert-allowed-cn", "client-cert-allowed-hostname"))?;
    let needs_ca = ["client-cert-auth", "client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"];
    match (path(matches, "trusted-ca-file"), needs_ca.iter().find(|flag| is_given(matches, flag))) {
        (Some(trusted_ca_file), _) => {
            Ok(Some(ClientCertificates { trusted_ca_file, crl_file, allowed, names_the_user, checks_host: false }))
        }
        (None, Some(flag)) => {
            Err(format!("--{flag} needs --trusted-ca-file, which says whose certificates are accepted"))
        }
        (None, None) => Ok(None),
    }
}

pub(super) fn allowed(matches: &ArgMatches, (names, hosts): (&str, &str)) -> Result<Allowed, String> {
    match (is_given(matches, names), is_given(matches, hosts)) {
        (false, false) => Ok(Allowed::Anyone),
        (true, true) => Err(format!("--{names} and --{hosts} exclude each other")),
        (true, false) => match list(matches, names) {
            empty if empty.is_empty() => Err(format!("--{names} names nobody")),
            found => Ok(Allowed::Names(found.into_iter().map(str::to_owned).collect())),
        },
        (false, true) => {
            let parse = |host: &str| {
                let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
                bare.to_owned()
                    .try_into()
                    .map_err(|_| format!("--{hosts}: {host:?} is neither a host name nor an IP address"))
            };
            let found = list(matches, hosts).into_iter().map(parse).collect::<Result<Vec<_>, String>>()?;
            if found.is_empty() { Err(format!("--{hosts} names nobody")) } else { Ok(Allowed::Hosts(found)) }
        }
    }
}

pub(super) fn self_signed(
    matches: &ArgMatches,
    endpoints: &[Endpoint],
    advertised: &[String],
) -> Result<SelfSigned, String> {
    let years = *matches.get_one::<u64>("self-signed-cert-validity").expect("the table gives this flag a default");
    let validity_days = match u32::try_from(years) {
        Ok(years) if (1..=VALIDITY_YEARS_MAX).contains(&years) => years * 365,
        _ => {
            let most = VALIDITY_YEARS_MAX;
            return Err(format!("--self-signed-cert-validity={years} is not a number of years from 1 to {most}"));
        }
    };
    let mut hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
    let listened = endpoints.iter().filter_map(|endpoint| match endpoint.address {
        Address::Tcp(address) if !address.ip().is_unspecified() => Some(address.ip().to_string()),
        _ => None,
    });
    for host in listened.chain(advertised.iter().filter_map(|url| url::host(url))) {
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(SelfSigned { hosts, validity_days })
}
