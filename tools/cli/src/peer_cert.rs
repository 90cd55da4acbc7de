//! `sternpost peer-cert`: creates the one certificate by which the members of a cluster know each other.

use std::path::PathBuf;

use clap::Args;
use rpc_net::edge::SelfSigned;
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use serde_json::json;

use crate::console::conclude;
use crate::error::CommandError;

/// Nothing renews the certificate, and its expiry would stop the cluster.
const VALIDITY_DAYS: u32 = 100 * 365;

const AFTER_HELP: &str =
    "Give every member the same two files: cert.pem as --peer-cert-file and as --peer-trusted-ca-file, and key.pem as
--peer-key-file. The certificate is self-signed, and valid for 100 years. An existing one is kept.";

#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct PeerCertArgs {
    /// Directory for cert.pem and key.pem
    dir: PathBuf,
    /// Host names or IP addresses of all peer URLs
    #[arg(required = true, value_name = "HOST", value_parser = host)]
    hosts: Vec<ServerName<'static>>,
}

#[derive(Debug, thiserror::Error)]
#[error("give a host name or an IP address, without scheme and port")]
struct NoHost;

fn host(text: &str) -> Result<ServerName<'static>, NoHost> {
    ServerName::try_from(text.to_owned()).map_err(|_| NoHost)
}

pub(super) fn run(args: &PeerCertArgs) -> Result<(), CommandError> {
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| args.dir.join(name));
    let failed = |why: &dyn std::fmt::Display| CommandError::Failed(format!("{}: {why}", cert.display()));
    let json = |result: &str| json!({"result": result, "cert": cert.to_string_lossy(), "key": key.to_string_lossy()});
    if !cert.exists() {
        let hosts = args.hosts.iter().map(|host| host.to_str().into_owned()).collect();
        let wanted = SelfSigned { hosts, validity_days: VALIDITY_DAYS };
        wanted.create(&cert, &key).map_err(|error| failed(&error))?;
        conclude(format!("created {} and {}", cert.display(), key.display()), &json("created"));
        return Ok(());
    }

    if !key.exists() {
        return Err(failed(&"its key.pem is missing; copy that from another member, or delete the certificate"));
    }
    let der = CertificateDer::from_pem_file(&cert).map_err(|error| failed(&error))?;
    let kept = ParsedCertificate::try_from(&der).map_err(|error| failed(&error))?;
    if let Some(host) = args.hosts.iter().find(|host| verify_server_name(&kept, host).is_err()) {
        let host = host.to_str();
        return Err(failed(&format!(
            "it is not for {host}; delete it, repeat the command, and give all members the new files"
        )));
    }
    conclude(format!("kept {}", cert.display()), &json("kept"));
    Ok(())
}
