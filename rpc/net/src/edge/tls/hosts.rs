//! Whether a certificate is for a host, by etcd's rules.

use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::x509::{SignedObject, elements, exactly};

/// The object identifier 2.5.29.17 in DER.
const SUBJECT_ALT_NAME: &[u8] = &[6, 3, 0x55, 0x1d, 0x11];
/// The tags of a certificate's extensions, and of a DNS name among its alternative names.
const EXTENSIONS_TAG: u8 = 0xa3;
const DNS_NAME_TAG: u8 = 0x82;

/// As in webpki, and a wildcard may also stand before a single label, as in `*.etcd`.
pub(super) fn is_for_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    if EndEntityCert::try_from(certificate).is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(host).is_ok()) {
        return true;
    }
    let ServerName::DnsName(host) = host else { return false };
    let host = host.as_ref().trim_end_matches('.');
    let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    // webpki gives up at the first name that it takes for malformed, so the plain name is looked for too.
    let matches = |name: &[u8]| {
        [host].into_iter().chain(wildcard.as_deref()).any(|wanted| name.eq_ignore_ascii_case(wanted.as_bytes()))
    };
    dns_names(certificate).unwrap_or_default().into_iter().any(matches)
}

fn dns_names(certificate: &[u8]) -> Option<Vec<&[u8]>> {
    let fields = elements(SignedObject::parse(certificate)?.body.content)?;
    let [extensions] = exactly(fields.iter().find(|field| field.whole.first() == Some(&EXTENSIONS_TAG))?.content)?;
    let mut extensions = elements(extensions.content)?.into_iter().filter_map(|extension| elements(extension.content));
    let parts = extensions.find(|parts| parts.first().is_some_and(|kind| kind.whole == SUBJECT_ALT_NAME))?;
    let [names] = exactly(parts.last()?.content)?;
    let names = elements(names.content)?.into_iter().filter(|name| name.whole.first() == Some(&DNS_NAME_TAG));
    Some(names.map(|name| name.content).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label_also_before_a_short_name() {
        let names = ["*.store", "plain.example", "127.0.0.1"].map(str::to_owned);
        let made = rcgen::generate_simple_self_signed(names).expect("a certificate");
        let check = |certificate: &CertificateDer<'_>, host: &str| {
            is_for_host(certificate, &ServerName::try_from(host).expect("a host"))
        };
        for host in ["m1.store", "M1.Store", "plain.example", "127.0.0.1"] {
            assert!(check(made.cert.der(), host), "{host}");
        }
        for host in ["store", "a.m1.store", "m1.other", "other.example", "127.0.0.2"] {
            assert!(!check(made.cert.der(), host), "{host}");
        }
        for len in 0..made.cert.der().len() {
            assert!(!check(&made.cert.der().iter().copied().take(len).collect::<Vec<_>>().into(), "m1.store"));
        }
    }
}
