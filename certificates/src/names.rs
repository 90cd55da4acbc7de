//! The syntax of the names in a certificate. A spelling that Go refuses is refused here too.

use std::net::{IpAddr, Ipv6Addr};

use der::asn1::AnyRef;
use der::{Any, Tag, Tagged};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;

use crate::certificate::is_plain_id;

/// Decodes a subject or an issuer.
pub(crate) fn directory_name(encoded: AnyRef<'_>) -> Option<Name> {
    let name: Name = encoded.decode_as().ok()?;
    let is_well_formed = name.iter().all(|attribute| is_plain_id(&attribute.oid) && is_allowed(&attribute.value));
    is_well_formed.then_some(name)
}

/// Go admits a value of any type, and checks the text of those that it reads.
fn is_allowed(value: &Any) -> bool {
    use Tag::{BmpString, Ia5String, NumericString, PrintableString, Utf8String};
    !matches!(value.tag(), Utf8String | BmpString | Ia5String | NumericString | PrintableString)
        || text(value).is_some()
}

/// The text of an attribute, in any string type that Go reads.
pub(crate) fn text(value: &Any) -> Option<String> {
    let bytes = value.value();
    let is_valid = match value.tag() {
        Tag::Utf8String => return String::from_utf8(bytes.to_vec()).ok(),
        Tag::BmpString => return bmp_text(bytes),
        // Programs take it for Latin-1.
        Tag::TeletexString => true,
        Tag::Ia5String => bytes.is_ascii(),
        Tag::NumericString => bytes.iter().all(|byte| byte.is_ascii_digit() || *byte == b' '),
        // CAs write `*` and `&`, although the type lacks them.
        Tag::PrintableString => bytes.iter().all(|byte| is_alphanumeric_or(b" '()+,-./:=?*&", *byte)),
        _ => false,
    };
    is_valid.then(|| bytes.iter().copied().map(char::from).collect())
}

/// Two bytes for each character. A final zero is no part of the text.
fn bmp_text(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks() else { return None };
    let character = |unit: &[u8; 2]| match u16::from_be_bytes(*unit) {
        0xfdd0..=0xfdef | 0xfffe.. => None,
        number => char::from_u32(number.into()),
    };
    units.iter().map(character).collect()
}

fn is_alphanumeric_or(others: &[u8], byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || others.contains(&byte)
}

/// Go ignores the other forms.
pub(crate) fn is_known_to_go(name: &GeneralName) -> bool {
    use GeneralName::{DnsName, IpAddress, Rfc822Name, UniformResourceIdentifier};
    matches!(name, DnsName(_) | IpAddress(_) | Rfc822Name(_) | UniformResourceIdentifier(_))
}

/// True if any certificate may have this alternative name.
pub(crate) fn is_well_formed(name: &GeneralName) -> bool {
    match name {
        GeneralName::IpAddress(address) => matches!(address.as_bytes().len(), 4 | 16),
        GeneralName::UniformResourceIdentifier(uri) => host_of_uri(uri.as_str()).is_some(),
        _ => true,
    }
}

/// True if a certificate below a CA with name constraints may have this name, whichever forms they constrain.
pub(crate) fn is_comparable(name: &GeneralName) -> bool {
    match name {
        GeneralName::DnsName(name) => has_only_labels(name.as_str()),
        GeneralName::Rfc822Name(address) => mailbox(address.as_str()).is_some(),
        GeneralName::UniformResourceIdentifier(uri) => host_of_uri(uri.as_str()).is_some_and(is_domain),
        // An IPv4 address in the form of IPv6 would escape the constraints on IPv4.
        GeneralName::IpAddress(address) => !<[u8; 16]>::try_from(address.as_bytes())
            .is_ok_and(|bytes| Ipv6Addr::from(bytes).to_ipv4_mapped().is_some()),
        _ => true,
    }
}

/// True if a name constraint may have this base.
pub(crate) fn is_well_formed_base(base: &GeneralName) -> bool {
    let is_suffix = |text: &str| text.is_empty() || has_only_labels(text.strip_prefix('.').unwrap_or(text));
    match base {
        GeneralName::DnsName(name) => is_suffix(name.as_str()),
        GeneralName::Rfc822Name(address) if address.as_str().contains('@') => mailbox(address.as_str()).is_some(),
        GeneralName::Rfc822Name(host) => is_suffix(host.as_str()),
        GeneralName::UniformResourceIdentifier(host) => {
            is_suffix(host.as_str()) && host.as_str().parse::<IpAddr>().is_err()
        }
        GeneralName::IpAddress(range) => {
            let (_, mask) = range.as_bytes().split_at(range.as_bytes().len() / 2);
            let bits = mask.iter().flat_map(|byte| (0..8).map(move |bit| byte & (1 << (7 - bit)) == 0));
            matches!(range.as_bytes().len(), 8 | 32) && bits.is_sorted()
        }
        _ => true,
    }
}

/// False if a label is empty, or has a space or a control character.
fn has_only_labels(name: &str) -> bool {
    name.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// False also for an IP address, and for a name with escapes or a final dot.
pub(crate) fn is_domain(host: &str) -> bool {
    let is_plain = host.bytes().all(|byte| is_alphanumeric_or(b"-_.", byte));
    is_plain && has_only_labels(host) && host.parse::<IpAddr>().is_err()
}

/// The host of a URI, without user and port; empty if it has none. `None` if the URI is malformed.
pub(crate) fn host_of_uri(uri: &str) -> Option<&str> {
    let is_escape =
        |text: &str| text.get(..2).is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    if uri.contains(|letter: char| letter.is_ascii_control()) || !uri.split('%').skip(1).all(is_escape) {
        return None;
    }

    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| is_alphanumeric_or(b"+-.", byte))
    };
    let rest = match uri.split_once(':') {
        Some((scheme, rest)) if is_scheme(scheme) => rest,
        None if !uri.starts_with("//") => uri,
        _ => return None,
    };
    let Some(rest) = rest.strip_prefix("//") else { return Some("") };

    let authority = rest.split(['/', '?', '#']).next()?;
    let (user, host_and_port) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (host, port) = match host_and_port.rsplit_once(':') {
        Some(parts) if !host_and_port.ends_with(']') => parts,
        _ => (host_and_port, ""),
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => host.is_empty() || has_only_labels(host) && host.bytes().all(|byte| is_alphanumeric_or(b"-_.~*", byte)),
    };

    let is_user = user.bytes().all(|byte| is_alphanumeric_or(b"-._:~!$&'()*+,;=%", byte));
    (is_user && is_host && port.bytes().all(|byte| byte.is_ascii_digit())).then_some(host)
}

/// The user and the host of an address without quoting.
pub(crate) fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (user, host) = address.split_once('@')?;
    let is_plain = has_only_labels(user) && user.bytes().all(|byte| is_alphanumeric_or(b"!#$%&'*+-/=?^_`{|}~.", byte));
    (is_plain && is_domain(host)).then_some((user, host))
}
