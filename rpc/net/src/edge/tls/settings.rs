//! TLS settings: files, accepted clients, versions and cipher suites.

use std::path::PathBuf;

use rustls::SupportedCipherSuite;
use rustls::pki_types::ServerName;

use super::expiry::CertificateRole;

/// The values of the TLS flags.
#[derive(Clone, Debug)]
pub struct TlsSettings {
    /// The flags that gave these values.
    pub flags: &'static TlsFlags,
    /// The server's certificate and its intermediate certificates.
    pub cert_file: PathBuf,
    /// Its private key.
    pub key_file: PathBuf,
    /// If set, both files are made when they are missing.
    pub self_signed: Option<SelfSigned>,
    /// Which clients are let in; none: no certificate is asked for.
    pub clients: Option<ClientCertificates>,
    /// The versions offered.
    pub versions: Versions,
    /// The cipher suites offered.
    pub suites: Vec<SupportedCipherSuite>,
    /// Another certificate and key, each with its flag, for calls to other members.
    pub caller: Option<[(&'static str, PathBuf); 2]>,
}

/// The names that messages give to the flags, without dashes.
#[derive(Debug)]
pub struct TlsFlags {
    pub(super) cert_file: &'static str,
    pub(super) key_file: &'static str,
    pub(super) trusted_ca_file: &'static str,
    pub(super) crl_file: &'static str,
    pub(super) auto_tls: &'static str,
    /// The other side of a connection.
    pub(super) partner: &'static str,
    /// Of the certificate file, and of the CA file.
    pub(super) roles: [CertificateRole; 2],
}

impl TlsSettings {
    /// The flags for the URLs of clients.
    pub const CLIENT_FLAGS: &TlsFlags = &TlsFlags {
        cert_file: "cert-file",
        key_file: "key-file",
        trusted_ca_file: "trusted-ca-file",
        crl_file: "client-crl-file",
        auto_tls: "auto-tls",
        partner: "client",
        roles: [CertificateRole::Server, CertificateRole::ClientCa],
    };

    /// The flags for the URLs of members.
    pub const PEER_FLAGS: &TlsFlags = &TlsFlags {
        cert_file: "peer-cert-file",
        key_file: "peer-key-file",
        trusted_ca_file: "peer-trusted-ca-file",
        crl_file: "peer-crl-file",
        auto_tls: "peer-auto-tls",
        partner: "member",
        roles: [CertificateRole::Peer, CertificateRole::PeerCa],
    };

    /// True if a caller's certificate must be for the address that it calls from.
    pub(super) fn checks_hosts(&self) -> bool {
        self.clients.as_ref().is_some_and(|clients| clients.checks_host)
    }
}

/// The settings of a self-signed certificate.
#[derive(Clone, Debug)]
pub struct SelfSigned {
    /// The names and addresses that it is for.
    pub hosts: Vec<String>,
    /// Its lifetime.
    pub validity_days: u32,
}

/// The conditions that a client's certificate must meet.
#[derive(Clone, Debug)]
pub struct ClientCertificates {
    /// Certificates of the CAs that may have issued it.
    pub trusted_ca_file: PathBuf,
    /// The list of revoked certificates.
    pub crl_file: Option<PathBuf>,
    /// The accepted subjects.
    pub allowed: Allowed,
    /// True if its common name says who the client is.
    pub names_the_user: bool,
    /// True if its hosts are compared with the caller's address.
    pub checks_host: bool,
}

/// The accepted subjects of client certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// Anyone.
    Anyone,
    /// One of these common names.
    Names(Vec<String>),
    /// One of these hosts, among its subject alternative names.
    Hosts(Vec<ServerName<'static>>),
}

/// The versions of TLS that are spoken; one at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// 1.2.
    pub tls12: bool,
    /// 1.3.
    pub tls13: bool,
}
