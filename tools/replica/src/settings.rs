//! The flags of a replica, and the checks that need no source.

use std::net::UdpSocket;
use std::path::PathBuf;

use rpc_net::edge::{Address, Endpoint};
use rpc_wire::pb::etcdserverpb::AuthenticateRequest;
use text::TypedFile;
use tokio::net::lookup_host;
use tools_undo::dial::{DialFlags, Target, Trust};

const FLAGS: &DialFlags = &DialFlags {
    urls: "replica-of",
    cacert: "replica-cacert",
    cacert_variable: "ETCD_REPLICA_CACERT",
    cert: "replica-cert",
    key: "replica-key",
};

/// How a replica reaches its source. The files are read for each connection, so they may be renewed meanwhile.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The client URLs of the source's members; one at least.
    pub urls: Vec<String>,
    /// The CAs of their certificates.
    pub cacert: Option<PathBuf>,
    /// The replica's client certificate, and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Has `NAME:PASSWORD`.
    pub user_file: Option<PathBuf>,
    /// A URL at which the replica would serve keys to a client without a certificate.
    pub open_door: Option<String>,
}

impl ReplicaSettings {
    /// Checks the URLs and the files. The error is one line.
    pub fn check(&self) -> Result<(), String> {
        self.check_doors(self.certificate.is_some())?;
        self.urls.iter().try_for_each(|url| self.target(url).map(drop))?;
        self.login().map(drop)
    }

    /// Refuses to serve without certificates what the source serves only with them.
    pub(crate) fn check_doors(&self, needs_certificates: bool) -> Result<(), String> {
        match &self.open_door {
            Some(door) if needs_certificates => Err(format!(
                "etcd is reached with a client certificate, but {door} would serve all of its keys without one: \
                 listen only on https:// URLs, with --cert-file, --key-file, --trusted-ca-file and --client-cert-auth"
            )),
            _ => Ok(()),
        }
    }

    /// Refuses the port of a source on this machine. While that etcd is down, the replica would get the port, and keep
    /// etcd from starting.
    pub async fn check_ports(&self, listen: &[Endpoint]) -> Result<(), String> {
        for url in &self.urls {
            let target = self.target(url)?;
            let Some((host, port)) = target.address() else { continue };
            let has_port = |door: &&Endpoint| matches!(door.address, Address::Tcp(own) if own.port() == port);
            let Some(door) = listen.iter().find(has_port) else { continue };

            // Only an address of this machine can be bound.
            let mut addresses = lookup_host((host, 0)).await.into_iter().flatten();
            if addresses.any(|address| UdpSocket::bind(address).is_ok()) {
                return Err(format!(
                    "{door} has the port of etcd at {url}, on this machine: choose another, as in \
                     --listen-client-urls http://127.0.0.1:12379"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn target(&self, url: &str) -> Result<Target, String> {
        Target::new(url, &Trust { cacert: self.cacert.clone(), own: self.certificate.clone(), flags: FLAGS })
    }

    pub(crate) fn login(&self) -> Result<Option<AuthenticateRequest>, String> {
        let Some(path) = &self.user_file else { return Ok(None) };
        let fault = |why: &dyn std::fmt::Display| format!("--replica-user-file={}: {why}", path.display());

        let line = TypedFile::read(path).and_then(|file| file.password()).map_err(|error| fault(&error))?;
        let (name, password) = line.split_once(':').ok_or_else(|| fault(&"it must have one line, NAME:PASSWORD"))?;
        Ok(Some(AuthenticateRequest { name: name.into(), password: password.into() }))
    }
}
