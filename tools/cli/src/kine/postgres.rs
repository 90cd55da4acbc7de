//! A PostgreSQL database as a source: kine's URL becomes a URL and variables for `psql`.

use super::query::Dialect;
use super::source::Source;
use super::url::{TlsFiles, cut, percent_decode, percent_encode};

const DIALECT: Dialect = Dialect {
    programs: &["psql"],
    package: "postgresql-client",
    begin: "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL statement_timeout = 0;",
    hex_name: "ENCODE(CONVERT_TO(name, 'UTF8'), 'hex')",
    hex_value: "ENCODE(value, 'hex')",
    // psql collects the whole result of a plain SELECT in memory.
    streamed: |query| format!("COPY ({query}) TO STDOUT"),
};

/// kine's meaning of a bare `postgres://`.
const DEFAULT_ADDRESS: &str = "postgres:postgres@localhost/";

/// The parameters that `psql` gets, beside those that begin with `ssl`. The others tune kine's driver or its sessions.
const CONNECTION_PARAMETERS: [&str; 11] = [
    "channel_binding",
    "connect_timeout",
    "dbname",
    "host",
    "krbsrvname",
    "options",
    "passfile",
    "port",
    "service",
    "target_session_attrs",
    "user",
];

/// `address` follows `postgres://`: `[USER[:PASSWORD]@]HOST[:PORT][/DATABASE][?PARAMETERS]`.
pub(super) fn source(address: &str, tls: &TlsFiles) -> Result<Source, String> {
    let address = if address.is_empty() { DEFAULT_ADDRESS } else { address };
    let (location, query) = cut(address, '?');
    let (authority, database) = cut(location, '/');
    let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    if address.contains('#') || database.contains('@') || query.contains('@') || !hosts.split(',').all(is_host) {
        return Err("the URL is not postgres://USER:PASSWORD@HOST:PORT/DATABASE; \
                    in a password or parameter, write / ? # @ as %2F %3F %23 %40"
            .into());
    }
    let (user, password) = cut(credentials, ':');
    let user = if user.is_empty() { String::new() } else { format!("{}@", user.replace('@', "%40")) };
    let database = if database.is_empty() { "kubernetes".to_owned() } else { percent_decode(database).to_lowercase() };
    let name = format!("postgres://{user}{hosts}/{}", percent_encode(database.as_bytes()));

    let mut source = Source::server(name, &DIALECT);
    source.variables.push(("PGCONNECT_TIMEOUT", "20".into()));
    source.variables.extend((!password.is_empty()).then(|| ("PGPASSWORD", percent_decode(password).into())));
    // The URL overrides these variables, as it overrides the flags in kine.
    for (variable, file) in [("PGSSLROOTCERT", &tls.ca), ("PGSSLCERT", &tls.cert), ("PGSSLKEY", &tls.key)] {
        source.variables.extend(file.clone().map(|file| (variable, file.into())));
    }
    source.variables.extend(tls.any().then(|| ("PGSSLMODE", "verify-full".into())));
    let parameters = take_parameters(query, &mut source)?;
    let database = format!("--dbname={}{parameters}", source.name);
    let arguments = ["--no-psqlrc", "--no-password", "--quiet", "--set=ON_ERROR_STOP=1", &database];
    source.arguments = arguments.map(Into::into).into();
    Ok(source)
}

/// True for `HOST`, `HOST:PORT`, `[ADDRESS]` and `[ADDRESS]:PORT`.
fn is_host(text: &str) -> bool {
    let after_address = text.rsplit_once(']').map_or(text, |(_, rest)| rest);
    cut(after_address, ':').1.bytes().all(|byte| byte.is_ascii_digit())
}

/// Moves the parameters that cannot stay in the URL into variables. Returns the query for `psql`.
fn take_parameters(query: &str, source: &mut Source) -> Result<String, String> {
    let mut kept = String::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match name.as_ref() {
            "password" => source.variables.push(("PGPASSWORD", value.as_ref().into())),
            "search_path" => {
                let option = format!("-c search_path={}", value.replace('\\', "\\\\").replace(' ', "\\ "));
                source.variables.push(("PGOPTIONS", option.into()));
            }
            "sslpassword" => {
                return Err("psql takes sslpassword only where other users see it: give a decrypted key instead".into());
            }
            name if name.starts_with("ssl") || CONNECTION_PARAMETERS.contains(&name) => {
                let separator = if kept.is_empty() { '?' } else { '&' };
                kept += &format!("{separator}{name}={}", percent_encode(value.as_bytes()));
            }
            _ => {}
        }
    }
    Ok(kept)
}
