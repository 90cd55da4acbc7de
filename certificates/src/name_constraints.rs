//! Checks a CA's constraints on directory names, URIs and email addresses (RFC 5280, 4.2.1.10), which webpki lacks.
//!
//! A name must certainly lie in a permitted subtree, and certainly outside each excluded one. So a name that cannot be compared is refused.

use std::mem::discriminant;

use der::Encode;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::ext::pkix;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::{Name, RelativeDistinguishedName};

use crate::certificate::ParsedCertificate;
use crate::encoding::Malformed;
use crate::names::{self, host_of_uri, is_domain, mailbox};

/// A certificate is refused if all pairs of a name and a subtree have more bytes.
const COMPARED_BYTES_MAX: usize = 250_000;
/// A relative name with more attributes is not compared.
const ATTRIBUTES_MAX: usize = 8;

/// Why a certificate fails the constraints of a CA above it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NameError {
    /// The name is not permitted, or is excluded.
    #[error("a {0} in its chain violates the nameConstraints of a CA")]
    Violated(&'static str),
    /// The name or the constraint has a form or a spelling that cannot be compared.
    #[error("Sternpost cannot compare a {0} in its chain with the nameConstraints of a CA")]
    Incomparable(&'static str),
    #[error("its chain has too many names and nameConstraints to compare")]
    TooMany,
}

/// The kind of a name, for messages.
fn form(name: &GeneralName) -> &'static str {
    match name {
        GeneralName::OtherName(_) => "name of type otherName",
        GeneralName::Rfc822Name(_) => "name of type email",
        GeneralName::DnsName(_) => "DNS name",
        GeneralName::DirectoryName(_) => "subject or dirName",
        GeneralName::EdiPartyName(_) => "name of type ediPartyName",
        GeneralName::UniformResourceIdentifier(_) => "URI",
        GeneralName::IpAddress(_) => "name of type IP",
        GeneralName::RegisteredId(_) => "name of type registeredID",
    }
}

fn is_for_webpki(name: &GeneralName) -> bool {
    matches!(name, GeneralName::DnsName(_) | GeneralName::IpAddress(_))
}

/// The bases of the extension nameConstraints.
#[derive(Debug)]
pub(crate) struct NameConstraints {
    permitted: Vec<GeneralName>,
    excluded: Vec<GeneralName>,
}

impl NameConstraints {
    /// A subtree with a minimum or maximum is malformed, as in webpki.
    pub(crate) fn new(extension: pkix::NameConstraints) -> Result<NameConstraints, Malformed> {
        let permitted = extension.permitted_subtrees.unwrap_or_default();
        let excluded = extension.excluded_subtrees.unwrap_or_default();

        let is_well_formed = |subtree: &GeneralSubtree| {
            subtree.minimum == 0 && subtree.maximum.is_none() && names::is_well_formed_base(&subtree.base)
        };
        if permitted.is_empty() && excluded.is_empty() || !permitted.iter().chain(&excluded).all(is_well_formed) {
            return Err(Malformed("nameConstraints"));
        }

        let bases = |list: Vec<GeneralSubtree>| list.into_iter().map(|subtree| subtree.base).collect();
        Ok(NameConstraints { permitted: bases(permitted), excluded: bases(excluded) })
    }

    fn bases(&self) -> impl Iterator<Item = &GeneralName> {
        self.permitted.iter().chain(&self.excluded)
    }

    pub(crate) fn is_known_to_go(&self) -> bool {
        self.bases().all(names::is_known_to_go)
    }

    /// The constraints that webpki checks, if there are any.
    pub(crate) fn for_webpki(&self) -> Option<pkix::NameConstraints> {
        let kept = |bases: &[GeneralName]| {
            let subtree = |base: &GeneralName| GeneralSubtree { base: base.clone(), minimum: 0, maximum: None };
            let subtrees: Vec<_> = bases.iter().filter(|base| is_for_webpki(base)).map(subtree).collect();
            (!subtrees.is_empty()).then_some(subtrees)
        };

        match (kept(&self.permitted), kept(&self.excluded)) {
            (None, None) => None,
            (permitted_subtrees, excluded_subtrees) => {
                Some(pkix::NameConstraints { permitted_subtrees, excluded_subtrees })
            }
        }
    }

    /// Checks the other constraints on the certificates below the CA, the end entity last.
    pub(crate) fn check(&self, below: &[&ParsedCertificate<'_>]) -> Result<(), NameError> {
        for (index, certificate) in below.iter().enumerate() {
            if let Some(name) = certificate.alt_names.iter().find(|name| !names::is_comparable(name)) {
                return Err(NameError::Incomparable(form(name)));
            }
            let address = certificate.alt_names.iter().find(|name| matches!(name, GeneralName::IpAddress(_)));
            if let Some(address) = address
                && self.has_ambiguous_ranges()
            {
                return Err(NameError::Incomparable(form(address)));
            }
            if self.bases().all(is_for_webpki) {
                continue;
            }

            let subject = GeneralName::DirectoryName(certificate.subject.clone());
            let mut names: Vec<_> = certificate.alt_names.iter().filter(|name| !is_for_webpki(name)).collect();
            // An empty subject is exempt, and so is that of a CA which only changes its key.
            let is_end_entity = index + 1 == below.len();
            if !certificate.subject.is_empty() && (is_end_entity || !certificate.is_self_issued()) {
                names.push(&subject);
            }

            if self.compared_bytes(&names) > COMPARED_BYTES_MAX {
                return Err(NameError::TooMany);
            }
            names.iter().try_for_each(|name| self.check_name(name))?;
        }
        Ok(())
    }

    /// Go sorts the permitted ranges by their unmasked addresses. So beside one such as `10.0.0.5/8`, it may miss the range of an address.
    fn has_ambiguous_ranges(&self) -> bool {
        let mut count = 0;
        let mut has_host_bits = false;
        for base in &self.permitted {
            if let GeneralName::IpAddress(range) = base {
                let (address, mask) = range.as_bytes().split_at(range.as_bytes().len() / 2);
                has_host_bits |= address.iter().zip(mask).any(|(byte, mask)| byte & !mask != 0);
                count += 1;
            }
        }
        has_host_bits && count > 1
    }

    fn compared_bytes(&self, names: &[&GeneralName]) -> usize {
        let size = |name: &GeneralName| name.encoded_len().and_then(usize::try_from).unwrap_or(COMPARED_BYTES_MAX);

        let mut bytes = 0;
        for &name in names {
            let own = size(name);
            let compared = |base| if discriminant(base) == discriminant(name) { own + size(base) } else { 1 };
            bytes += self.bases().map(compared).sum::<usize>();
            if bytes > COMPARED_BYTES_MAX {
                break;
            }
        }
        bytes
    }

    fn check_name(&self, name: &GeneralName) -> Result<(), NameError> {
        let best_match = |list: &[GeneralName], reach| {
            let bases = list.iter().filter(|base| discriminant(*base) == discriminant(name));
            bases.map(|base| NameMatch::from(lies_within(name, base, reach))).max()
        };

        match (best_match(&self.permitted, HostReach::Exact), best_match(&self.excluded, HostReach::Subdomains)) {
            (Some(NameMatch::No), _) | (_, Some(NameMatch::Yes)) => Err(NameError::Violated(form(name))),
            (Some(NameMatch::Unknown), _) | (_, Some(NameMatch::Unknown)) => Err(NameError::Incomparable(form(name))),
            (None | Some(NameMatch::Yes), None | Some(NameMatch::No)) => Ok(()),
        }
    }
}

/// The result of a comparison. In this order, the maximum is "any" and the minimum is "all".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NameMatch {
    No,
    Unknown,
    Yes,
}

impl From<Option<bool>> for NameMatch {
    fn from(known: Option<bool>) -> NameMatch {
        match known {
            Some(true) => NameMatch::Yes,
            Some(false) => NameMatch::No,
            None => NameMatch::Unknown,
        }
    }
}

impl NameMatch {
    fn known(self) -> Option<bool> {
        (self != NameMatch::Unknown).then_some(self == NameMatch::Yes)
    }
}

/// What a constraint without a leading dot covers. RFC 5280 says one host, and Go adds its subdomains; the stricter reading applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HostReach {
    Exact,
    Subdomains,
}

/// Whether `name` lies in the subtree at `base`; `None` if that cannot be told.
fn lies_within(name: &GeneralName, base: &GeneralName, reach: HostReach) -> Option<bool> {
    use GeneralName::{DirectoryName, Rfc822Name, UniformResourceIdentifier as Uri};
    match (name, base) {
        (DirectoryName(name), DirectoryName(base)) => directory_lies_within(name, base),
        (Uri(name), Uri(base)) => host_lies_within(host_of_uri(name.as_str())?, base.as_str(), reach),
        (Rfc822Name(name), Rfc822Name(base)) => {
            let (user, host) = mailbox(name.as_str())?;
            if !base.as_str().contains('@') {
                return host_lies_within(host, base.as_str(), reach);
            }
            let (base_user, base_host) = mailbox(base.as_str())?;
            Some(user == base_user && host.eq_ignore_ascii_case(base_host))
        }
        _ => None,
    }
}

fn host_lies_within(host: &str, base: &str, reach: HostReach) -> Option<bool> {
    if !is_domain(host) {
        return None;
    }
    if base.is_empty() {
        return Some(true);
    }

    let domain = Some(base.strip_prefix('.').unwrap_or(base)).filter(|domain| is_domain(domain))?;
    let is_below = host.match_indices('.').any(|(dot, _)| host.split_at(dot + 1).1.eq_ignore_ascii_case(domain));
    if base.starts_with('.') {
        return Some(is_below);
    }
    Some(host.eq_ignore_ascii_case(domain) || is_below && reach == HostReach::Subdomains)
}

/// True if the relative names of `base` are the first of `name`.
fn directory_lies_within(name: &Name, base: &Name) -> Option<bool> {
    if name.len() < base.len() {
        return Some(false);
    }

    let pairs = name.iter_rdn().zip(base.iter_rdn());
    pairs.map(|(name, base)| NameMatch::from(is_same_relative_name(name, base))).min().unwrap_or(NameMatch::Yes).known()
}

/// Compares two sets of attributes.
fn is_same_relative_name(one: &RelativeDistinguishedName, other: &RelativeDistinguishedName) -> Option<bool> {
    if one == other {
        return Some(true);
    }
    if one.len().max(other.len()) > ATTRIBUTES_MAX {
        return None;
    }

    let is_subset = |part: &RelativeDistinguishedName, all: &RelativeDistinguishedName| {
        let found = |wanted| all.iter().map(|any| NameMatch::from(is_same_attribute(wanted, any))).max();
        part.iter().map(|wanted| found(wanted).unwrap_or(NameMatch::No)).min().unwrap_or(NameMatch::Yes)
    };
    is_subset(one, other).min(is_subset(other, one)).known()
}

/// Compares ASCII without regard to string type, case and extra spaces. Other text would need Unicode's normalization.
fn is_same_attribute(one: &AttributeTypeAndValue, other: &AttributeTypeAndValue) -> Option<bool> {
    if one.oid != other.oid {
        return Some(false);
    }
    if one.value == other.value {
        return Some(true);
    }

    let one = names::text(&one.value)?;
    let other = names::text(&other.value)?;
    Some(one == other || ascii_words(&one)? == ascii_words(&other)?)
}

fn ascii_words(text: &str) -> Option<Vec<String>> {
    let is_ascii = text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    is_ascii.then(|| text.split_ascii_whitespace().map(str::to_ascii_lowercase).collect())
}
