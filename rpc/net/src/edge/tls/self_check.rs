//! Verifies a server's own certificates as the other side will. Open connections hide a bad rotation until they close.

use std::path::Path;

use certificates::{Purpose, TrustedCertificates};
use rustls::Error;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::config::LoadedFiles;
use super::expiry::CertificateRole;
use super::refusals::{certificate_flaw, names_expiry};
use super::settings::TlsSettings;

/// What the other side is known to check.
#[derive(Clone, Copy, Debug)]
pub(super) enum SelfCheck {
    /// Dates, key size and key usage.
    CertificateOnly,
    /// Also this member's CAs, revocation lists and allowed names.
    PeerRules,
}

impl SelfCheck {
    /// A member's rules may list only the others. So they apply to its own certificates only after one of those has
    /// passed them.
    pub(super) fn learn_from(&mut self, settings: &TlsSettings, replaced: &LoadedFiles) {
        if is_mutual_peer_tls(settings) && SelfCheck::PeerRules.findings(settings, replaced).is_empty() {
            *self = SelfCheck::PeerRules;
        }
    }

    /// One line for each flaw. `expiry.rs` reports an expiry.
    pub(super) fn findings(self, settings: &TlsSettings, loaded: &LoadedFiles) -> Vec<String> {
        let finding = |purpose: Purpose, file: &Path, chain: &[CertificateDer<'static>]| {
            let error = self.verify(loaded, purpose, chain).err().filter(|error| !names_expiry(error))?;
            let Error::InvalidCertificate(error) = error else { return None };
            let flaw = certificate_flaw(&error, settings.flags);
            Some(format!("new connections may refuse the certificate in {}: {flaw}", file.display()))
        };

        let mut findings = Vec::from_iter(finding(Purpose::Server, &settings.cert_file, &loaded.own.cert));
        if is_mutual_peer_tls(settings) {
            let file = settings.caller.as_ref().map_or(&settings.cert_file, |[(_, file), _]| file);
            findings.extend(finding(Purpose::Client, file, &loaded.caller.cert));
        }
        findings.dedup();
        findings
    }

    fn verify(self, loaded: &LoadedFiles, purpose: Purpose, chain: &[CertificateDer<'static>]) -> Result<(), Error> {
        let (own, intermediates) = chain.split_first().expect("a key pair has a certificate");
        let now = UnixTime::now();
        match (self, &loaded.verifier) {
            (SelfCheck::PeerRules, Some(verifier)) => verifier.check(purpose, own, intermediates, now),
            _ => TrustedCertificates::new(vec![own.clone()])?.verify(purpose, own, intermediates, now).map(drop),
        }
    }
}

fn is_mutual_peer_tls(settings: &TlsSettings) -> bool {
    settings.flags.roles.contains(&CertificateRole::Peer) && settings.clients.is_some()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use kit::pki::{Pair, TestCa, expired};
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use tempfile::TempDir;

    use super::super::tests::{settings, write};
    use super::super::{Allowed, ClientCertificates, Tls};
    use super::*;

    fn member(trusted: &TestCa, own: &Pair) -> (TempDir, Tls) {
        let dir = TempDir::new().expect("a directory");
        let trusted_ca_file = dir.path().join("ca");
        fs::write(&trusted_ca_file, &trusted.pem).expect("a file");
        write(dir.path(), own);

        let peers = ClientCertificates {
            trusted_ca_file,
            crl_file: None,
            allowed: Allowed::Anyone,
            names_the_user: false,
            checks_host: false,
        };
        let settings = TlsSettings { flags: TlsSettings::PEER_FLAGS, clients: Some(peers), ..settings(dir.path()) };
        (dir, Tls::load(settings).expect("sound files"))
    }

    /// New inodes show the change, however coarse the file times are.
    fn replace(dir: &TempDir, pair: &Pair) {
        let next = TempDir::new_in(dir).expect("a directory");
        write(next.path(), pair);
        for name in ["cert", "key"] {
            fs::rename(next.path().join(name), dir.path().join(name)).expect("a file");
        }
    }

    #[test]
    fn a_peer_certificate_that_the_others_would_refuse_is_found() {
        let ca = TestCa::new("ca");
        let (dir, tls) = member(&ca, &ca.issue("m", &[], |own| own.not_before = own.not_after));
        for (pair, expected) in [
            (ca.issue("m", &[], |_| ()), None),
            (ca.issue("m", &[], |own| own.extended_key_usages = vec![ServerAuth]), Some("lacks clientAuth")),
            (ca.issue("m", &[], |own| own.extended_key_usages = vec![ClientAuth]), Some("lacks serverAuth")),
            (ca.issue("m", &[], |own| own.not_before = own.not_after), Some("not valid yet")),
            (TestCa::new("other").issue("m", &[], |_| ()), Some("no CA in --peer-trusted-ca-file")),
            (ca.issue("m", &[], expired), None),
            (ca.issue("m", &[], |_| ()), None),
        ] {
            replace(&dir, &pair);
            tls.current();
            let found = tls.problems();
            assert_eq!(found.len(), usize::from(expected.is_some()), "{expected:?}: {found:?}");
            assert!(found.concat().contains(expected.unwrap_or_default()), "{expected:?}: {found:?}");
        }
    }

    #[test]
    fn a_member_may_trust_only_the_others() {
        let own = TestCa::new("own");
        let (dir, tls) = member(&TestCa::new("others"), &own.server());
        replace(&dir, &own.server());
        tls.current();
        assert_eq!(tls.problems(), [""; 0]);
    }
}
