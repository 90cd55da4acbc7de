//! The common name of a certificate's subject.

use std::sync::Arc;

use der::Tag;
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use super::certificate::for_webpki;
use super::x509::{elements, exactly};

/// The common name of a client's verified certificate; an extension of every request of its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientName(pub Arc<str>);

/// The object identifier 2.5.4.3 in DER.
const COMMON_NAME: &[u8] = &[6, 3, 0x55, 4, 3];

/// The last common name of a certificate's subject, if it is there and is text.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = for_webpki(certificate);
    let certificate = EndEntityCert::try_from(&certificate).ok()?;
    let mut last = None;
    for set in elements(certificate.subject())? {
        for attribute in elements(set.content)? {
            let [kind, value] = exactly(attribute.content)?;
            if kind.whole == COMMON_NAME {
                last = Some(value);
            }
        }
    }
    let value = last?;
    let is_text = matches!(value.tag, Tag::Utf8String | Tag::PrintableString | Tag::Ia5String);
    let text = String::from_utf8(value.content.to_vec()).ok()?;
    (is_text && !text.is_empty()).then_some(text)
}
