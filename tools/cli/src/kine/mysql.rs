//! A MySQL or MariaDB database as a source: the address for Go's driver becomes the arguments of `mysql`.

use std::ffi::OsString;

use super::query::Dialect;
use super::source::Source;
use super::url::{TlsFiles, cut, percent_decode};

const DIALECT: Dialect = Dialect {
    programs: &["mysql", "mariadb"],
    package: "default-mysql-client",
    // The server must wait for its reader while the import writes to a slow disk.
    begin: "SET SESSION net_write_timeout = 3600;
            SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ;
            START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY;",
    hex_name: "HEX(name)",
    hex_value: "HEX(value)",
    streamed: str::to_owned,
};

/// `--no-defaults` must be the first. `--quick` prints rows while they arrive. A new connection would lose the snapshot.
const ARGUMENTS: [&str; 7] = [
    "--no-defaults",
    "--batch",
    "--quick",
    "--skip-column-names",
    "--skip-reconnect",
    "--connect-timeout=20",
    "--max-allowed-packet=1G",
];

const MALFORMED: &str =
    "the URL is neither mysql://USER:PASSWORD@tcp(HOST:PORT)/DATABASE nor mysql://USER:PASSWORD@unix(SOCKET)/DATABASE";

/// `address` follows `mysql://`: `[USER[:PASSWORD]@][PROTOCOL[(PLACE)]]/[DATABASE][?PARAMETERS]`. The password is not
/// encoded, and may have any character.
pub(super) fn source(address: &str, tls: &TlsFiles) -> Result<Source, String> {
    let address = match address {
        "" if tls.any() => "root@tcp(127.0.0.1)/",
        "" => "root@unix(/var/run/mysqld/mysqld.sock)/",
        given => given,
    };
    let (authority, path) = address.rsplit_once('/').filter(|(_, path)| !path.contains('@')).ok_or(MALFORMED)?;
    let (credentials, server) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = cut(credentials, ':');
    let (database, query) = cut(path, '?');
    let database = if database.is_empty() { "kubernetes".to_owned() } else { percent_decode(database) };

    let mut source = Source::server(format!("mysql://{user}@{server}/{database}"), &DIALECT);
    source.arguments.extend(ARGUMENTS.map(Into::into));
    source.arguments.extend(server_arguments(server).ok_or(MALFORMED)?.into_iter().map(Into::into));
    source.arguments.extend((!user.is_empty()).then(|| format!("--user={user}").into()));
    source.arguments.push(format!("--database={database}").into());
    source.arguments.extend(tls_arguments(query, tls)?);
    source.variables.extend((!password.is_empty()).then(|| ("MYSQL_PWD", password.into())));
    Ok(source)
}

fn server_arguments(server: &str) -> Option<Vec<String>> {
    let (protocol, location) = match server.split_once('(') {
        Some((protocol, rest)) => (protocol, rest.strip_suffix(')')?),
        None => (server, ""),
    };
    match protocol {
        "unix" => {
            let socket = if location.is_empty() { "/tmp/mysql.sock" } else { location };
            Some(vec!["--protocol=socket".into(), format!("--socket={socket}")])
        }
        "" | "tcp" | "tcp4" | "tcp6" => {
            let (host, port) =
                location.rsplit_once(':').filter(|_| !location.ends_with(']')).unwrap_or((location, "3306"));
            let host = if host.is_empty() { "127.0.0.1" } else { host.trim_matches(['[', ']']) };
            let port: u16 = port.parse().ok()?;
            Some(vec!["--protocol=tcp".into(), format!("--host={host}"), format!("--port={port}")])
        }
        _ => None,
    }
}

/// MySQL and MariaDB name their options differently. With `--loose-`, each client skips those of the other.
fn tls_arguments(query: &str, tls: &TlsFiles) -> Result<Vec<OsString>, String> {
    let mode = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "tls").map(|(_, mode)| mode);
    let switches: &[&str] = match if tls.any() { Some("true") } else { mode.as_deref() } {
        None | Some("false" | "0" | "preferred") => &[],
        Some("true" | "1") => &["--loose-ssl-mode=VERIFY_IDENTITY", "--loose-ssl-verify-server-cert"],
        Some("skip-verify") => &["--loose-ssl-mode=REQUIRED", "--loose-ssl", "--loose-skip-ssl-verify-server-cert"],
        Some(_) => return Err("the parameter tls must be true, false, preferred or skip-verify".into()),
    };
    let mut arguments: Vec<OsString> = switches.iter().map(Into::into).collect();
    for (option, file) in [("--ssl-ca=", &tls.ca), ("--ssl-cert=", &tls.cert), ("--ssl-key=", &tls.key)] {
        arguments.extend(file.iter().map(|file| OsString::from_iter([option.as_ref(), file.as_os_str()])));
    }
    Ok(arguments)
}
