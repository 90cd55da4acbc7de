//! Says why a client's TLS handshake failed, and what to change.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use super::starting_member::MAY_BE_STARTING;
use super::{DialFlags, Trust};

/// True if the TLS handshake failed because ALPN found no common protocol: the server does not offer HTTP/2.
pub(super) fn lacks_http2(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    matches!(cause, Some(Error::AlertReceived(AlertDescription::NoApplicationProtocol)))
}

pub(super) fn explain(error: &io::Error, trust: &Trust) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(why)) => of_their_certificate(why, trust),
        Some(Error::AlertReceived(alert)) => of_alert(*alert, trust),
        Some(Error::InvalidMessage(_)) => "the server does not use TLS: write http://".to_owned(),
        Some(other) => format!("the TLS handshake failed ({other}): compare with the server's TLS flags"),
        None => "the server closed the connection in the TLS handshake: if it has no TLS, write http://; \
                 if it has, its log says why it refuses our certificate"
            .to_owned(),
    }
}

fn of_their_certificate(error: &CertificateError, trust: &Trust) -> String {
    let cacert = format!("--{}={}", trust.flags.cacert, trust.cacert.clone().unwrap_or_default().display());
    let why = match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("no CA in {cacert} issued it; give the file of the one that did")
        }
        CertificateError::ExpiredContext { .. } => "it has expired; renew the server's --cert-file".to_owned(),
        CertificateError::Expired => {
            format!("a CA in its chain or in {cacert} has expired; renew that CA")
        }
        CertificateError::NotValidYetContext { .. } => "it is not valid yet; check the clocks".to_owned(),
        CertificateError::NotValidYet => {
            format!("a CA in its chain or in {cacert} is not valid yet; check the clocks")
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // rustls formats the names as `DnsName("a")` and `IpAddress(10.0.0.1)`. Keep only the name or address.
            let bare = |name: &String| {
                let inner = name.split_once('(').map_or(name.as_str(), |(_, inner)| inner);
                objects::escaped_line(inner.trim_matches(['"', ')']))
            };
            let names = presented.iter().map(bare).collect::<Vec<_>>().join(", ");
            format!(
                "it is for [{names}], not for {}; use one of its names in --{}, or add this one to it",
                expected.to_str(),
                trust.flags.urls
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its extended key usage lacks serverAuth; replace the server's --cert-file".to_owned()
        }
        CertificateError::Other(why) => {
            format!("{why}; replace that certificate, in the server's --cert-file or in {cacert}")
        }
        other => format!("{other}; replace the server's --cert-file"),
    };
    format!("the server's TLS certificate is refused: {why}")
}

fn of_alert(alert: AlertDescription, trust: &Trust) -> String {
    use AlertDescription as Alert;
    let DialFlags { urls, cert, key, .. } = trust.flags;
    if alert == Alert::NoApplicationProtocol {
        return MAY_BE_STARTING.to_owned();
    }
    if matches!(alert, Alert::ProtocolVersion | Alert::InsufficientSecurity) {
        return format!(
            "the server shares no TLS version or protocol with us: check that --{urls} names its client port"
        );
    }
    if alert == Alert::HandshakeFailure {
        return format!(
            "the server ended the TLS handshake: it wants another --{cert}, or shares no cipher or kind of key with us; \
             its log has the reason"
        );
    }
    let Some((file, _)) = &trust.own else {
        return match alert {
            Alert::CertificateRequired | Alert::BadCertificate => {
                format!("the server's TLS asks for a client certificate: give --{cert} and --{key}")
            }
            _ => format!(
                "the server ended the TLS handshake: give --{cert} and --{key} if it asks for a client certificate; \
                 its log has the reason"
            ),
        };
    };
    let why = match alert {
        Alert::UnknownCA | Alert::CertificateRequired => "give one from a CA in its --trusted-ca-file",
        Alert::CertificateExpired => "it has expired, is not valid yet, or has such a CA; renew the one at fault",
        Alert::CertificateRevoked => "it is revoked; get a new one",
        Alert::UnsupportedCertificate => "give one whose extended key usage has clientAuth",
        _ => "check its CA, dates and allowed names; the server's log has the reason",
    };
    format!("the server's TLS refuses the certificate --{cert}={}: {why}", file.display())
}
