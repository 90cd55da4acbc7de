//! Builds the rustls configuration from the settings and their files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use certificates::{
    PemBlocks, RevocationError, RevocationList, ServerVerifier, TrustedCertificates, for_webpki, tls_provider,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{Error, InconsistentKeys, PeerIncompatible, ServerConfig, SupportedProtocolVersion};
use tracing::warn;

use super::expiry::{CertificateExpiry, CertificateRole};
use super::files::{CORRUPT, Named};
use super::settings::{ClientCertificates, TlsFlags, TlsSettings};
use super::verifier::Verifier;

/// The protocols offered through ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// The contents of the TLS files, and the configuration built from them.
#[derive(Debug)]
pub(super) struct LoadedFiles {
    pub(super) own: Arc<CertifiedKey>,
    /// For calls to other members.
    pub(super) caller: Arc<CertifiedKey>,
    pub(super) verifier: Option<Arc<Verifier>>,
    pub(super) config: Arc<ServerConfig>,
    /// Of the certificates above that somebody checks.
    pub(super) expiries: Vec<CertificateExpiry>,
}

impl PartialEq for LoadedFiles {
    fn eq(&self, other: &LoadedFiles) -> bool {
        self.own.cert == other.own.cert && self.caller.cert == other.caller.cert && self.verifier == other.verifier
    }
}

impl TlsSettings {
    /// Every file that is read.
    pub(super) fn files(&self) -> Vec<&Path> {
        let clients = self.clients.as_ref();
        let clients =
            clients.into_iter().flat_map(|clients| [Some(&clients.trusted_ca_file), clients.crl_file.as_ref()]);
        let caller = self.caller.iter().flatten().map(|(_, path)| path);
        [&self.cert_file, &self.key_file].into_iter().chain(clients.flatten()).chain(caller).map(|it| &**it).collect()
    }

    /// Checks the files that must exist before the start; the error is one line.
    pub fn check(&self) -> Result<(), String> {
        if self.self_signed.is_none() {
            return self.build(None, &mut Vec::new()).map(drop);
        }
        self.clients.as_ref().map_or(Ok(()), |clients| verifier(clients, self.flags, None, &mut Vec::new()).map(drop))
    }

    /// Reads every file; the error is one line. Key pair, CAs and revocations each fall back to their `old` value, so
    /// that one corrupt file does not delay a revocation in another. `failures` gets the cause of each fallback.
    pub(super) fn build(&self, old: Option<&LoadedFiles>, failures: &mut Vec<String>) -> Result<LoadedFiles, String> {
        let provider = Arc::new(self.provider());
        let versions: Vec<&SupportedProtocolVersion> = [(self.versions.tls12, &TLS12), (self.versions.tls13, &TLS13)]
            .into_iter()
            .filter(|v| v.0)
            .map(|v| v.1)
            .collect();
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(|error| format!("--cipher-suites and the versions of TLS do not fit together: {error}"))?;
        let old_verifier = old.and_then(|old| old.verifier.as_deref());
        let verifier =
            self.clients.as_ref().map(|clients| verifier(clients, self.flags, old_verifier, failures)).transpose()?;
        let builder = match verifier.clone() {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let own_files = [(self.flags.cert_file, self.cert_file.clone()), (self.flags.key_file, self.key_file.clone())];
        let mut load = |files, old| or_old(whole_key_pair(files, old, &provider), old, failures);
        let own = load(&own_files, old.map(|old| &old.own))?;
        let caller = match &self.caller {
            Some(files) => load(files, old.map(|old| &old.caller))?,
            None => Arc::clone(&own),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own))));
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
        // A resumed session would accept a certificate revoked meanwhile. Connections are few and long, so resumption gains little.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});

        let expiries = self.expiries(&own, &caller, verifier.as_deref());
        Ok(LoadedFiles { own, caller, verifier, config: Arc::new(config), expiries })
    }

    fn expiries(
        &self,
        own: &CertifiedKey,
        caller: &CertifiedKey,
        verifier: Option<&Verifier>,
    ) -> Vec<CertificateExpiry> {
        let [own_role, ca_role] = self.flags.roles;
        // Members without a CA accept any certificate, also an expired one.
        if own_role == CertificateRole::Peer && verifier.is_none() {
            return Vec::new();
        }

        let mut expiries = CertificateExpiry::of_all(own_role, &self.cert_file, &own.cert);
        if let Some([(_, file), _]) = &self.caller {
            expiries.extend(CertificateExpiry::of_all(CertificateRole::PeerClient, file, &caller.cert));
        }
        if let Some((clients, verifier)) = self.clients.as_ref().zip(verifier) {
            let trusted = verifier.cas.certificates();
            expiries.extend(CertificateExpiry::of_all(ca_role, &clients.trusted_ca_file, trusted));
        }
        expiries
    }

    fn provider(&self) -> CryptoProvider {
        CryptoProvider { cipher_suites: self.suites.clone(), ..tls_provider() }
    }
}

impl Named<'_> {
    /// The certificates in this file, also of version 1, and their private key.
    pub fn with_key(&self, key: Named<'_>, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
        let chain = self.certificates()?;
        let checked = CertifiedKey::from_der(chain.iter().map(for_webpki).collect(), key.private_key()?, provider);
        let usable = checked.and_then(|checked| {
            // The library also loads keys whose signatures no member and no command would accept.
            let accepted = provider.signature_verification_algorithms.supported_schemes();
            checked.key.choose_scheme(&accepted).ok_or(PeerIncompatible::NoSignatureSchemesInCommon)?;
            Ok(CertifiedKey::new(chain, checked.key))
        });
        usable.map_err(|error| match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                key.refuse(format_args!("the private key is not that of the certificate in {}", self.path.display()))
            }
            Error::InvalidCertificate(_) => {
                self.refuse("the certificate cannot be read: it is damaged, or not valid X.509")
            }
            _ => key.refuse(
                "the private key is damaged or of a kind that is not supported: RSA of 2048 to 8192 bits, \
                 ECDSA on P-256, P-384 or P-521, Ed25519",
            ),
        })
    }

    /// The verifier for a dialled server whose certificate comes from the CAs in this file.
    pub fn server_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, String> {
        Ok(Arc::new(ServerVerifier::new(trusted_cas(*self, None)?)))
    }
}

pub(super) fn key_pair(files: &[(&str, PathBuf); 2], provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let [cert, key] = files.each_ref().map(|(flag, path)| Named { flag, path });
    cert.with_key(key, provider).map(Arc::new)
}

/// A corrupt file may be half written, so it does not replace a longer chain that is `in_use`.
pub(super) fn whole_key_pair(
    files: &[(&str, PathBuf); 2],
    in_use: Option<&Arc<CertifiedKey>>,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, String> {
    let [(flag, path), _] = files;
    let cert = Named { flag, path };
    // The writer may begin or finish while the pair is read.
    let is_corrupt = || cert.read().map(|text| PemBlocks::parse(&text).is_corrupt());
    let was_corrupt = in_use.is_some() && is_corrupt()?;
    let pair = key_pair(files, provider)?;

    if in_use.is_some_and(|old| pair.cert.len() < old.cert.len()) && (was_corrupt || is_corrupt()?) {
        return Err(cert.refuse(CORRUPT));
    }
    Ok(pair)
}

fn or_old<T: Clone>(new: Result<T, String>, old: Option<&T>, failures: &mut Vec<String>) -> Result<T, String> {
    if let (Err(why), Some(old)) = (&new, old) {
        failures.push(why.clone());
        return Ok(old.clone());
    }
    new
}

fn verifier(
    clients: &ClientCertificates,
    flags: &TlsFlags,
    old: Option<&Verifier>,
    failures: &mut Vec<String>,
) -> Result<Arc<Verifier>, String> {
    let trusted = Named { flag: flags.trusted_ca_file, path: &clients.trusted_ca_file };
    let old_cas = old.map(|old| &old.cas);
    let cas = or_old(trusted_cas(trusted, old_cas), old_cas, failures)?;
    let in_use = old.map(|old| &old.revoked);
    let read = |path| {
        let file = Named { flag: flags.crl_file, path };
        let in_use = in_use.map(Vec::as_slice).unwrap_or_default();
        let refusal = |error| match error {
            RevocationError::UnknownSigner => file.refuse(format_args!(
                "no CA in --{} signed this list; that file must hold the certificate of its issuer",
                flags.trusted_ca_file
            )),
            other => file.refuse(other),
        };
        let read = |list: &[u8]| RevocationList::read(list, &cas, in_use).map_err(refusal);
        file.revocation_lists()?.iter().map(|list| read(list)).collect()
    };
    let revoked = or_old(clients.crl_file.as_deref().map_or(Ok(Vec::new()), read), in_use, failures)?;
    Ok(Arc::new(Verifier::new(cas, revoked, clients.allowed.clone())))
}

/// A corrupt file may be half written, so it ends the trust in no CA that is `in_use`.
pub(super) fn trusted_cas(ca: Named<'_>, in_use: Option<&TrustedCertificates>) -> Result<TrustedCertificates, String> {
    let text = ca.read()?;
    let blocks = PemBlocks::parse(&text);
    let found = ca.certificates_among(&blocks)?;
    if in_use.is_some_and(|old| blocks.may_have_lost(old.certificates())) {
        return Err(ca.refuse(CORRUPT));
    }

    let trusted = TrustedCertificates::new(found);
    let trusted = trusted.map_err(|why| ca.refuse(format_args!("a certificate cannot be read: {why}")))?;
    for (number, why) in trusted.skipped() {
        warn!(
            "{}",
            ca.refuse(format_args!("certificate {number} is not trusted, because {why}; reissue or remove it"))
        );
    }
    Ok(trusted)
}
