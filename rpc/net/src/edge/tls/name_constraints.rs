//! Checks a CA's constraints on directory names, URIs and email addresses (RFC 5280, 4.2.1.10), which webpki lacks.
//!
//! A name must certainly lie in a permitted subtree, and certainly outside each excluded one. So a name that cannot be compared is refused.

use std::fmt;

use der::Tag;

use super::certificate::{ParsedCertificate, SUBJECT_ALT_NAME};
use super::x509::{DerElement, elements, encode, exactly, explicit, sequence_of};

/// A certificate is refused if all pairs of a name and a subtree have more bytes.
const COMPARED_BYTES_MAX: usize = 250_000;
/// A relative name with more attributes is not compared.
const ATTRIBUTES_MAX: usize = 8;

/// Why a certificate fails the constraints of a CA above it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NameError {
    /// The name is not permitted, or is excluded.
    Violated(NameForm),
    /// The name or the constraint has a form or a spelling that cannot be compared.
    Incomparable(NameForm),
    Malformed,
    TooMany,
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NameError::Violated(form) => write!(f, "a {form} in its chain violates the nameConstraints of a CA"),
            NameError::Incomparable(form) => {
                write!(f, "Sternpost cannot compare a {form} in its chain with the nameConstraints of a CA")
            }
            NameError::Malformed => f.write_str("a CA has nameConstraints, and the names below it cannot be read"),
            NameError::TooMany => f.write_str("its chain has too many names and nameConstraints to compare"),
        }
    }
}

/// The kinds of a GeneralName.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NameForm {
    Other,
    Email,
    Dns,
    X400,
    Directory,
    EdiParty,
    Uri,
    Ip,
    RegisteredId,
}

impl fmt::Display for NameForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NameForm::Other => "name of type otherName",
            NameForm::Email => "name of type email",
            NameForm::Dns => "DNS name",
            NameForm::X400 => "name of type x400Address",
            NameForm::Directory => "subject or dirName",
            NameForm::EdiParty => "name of type ediPartyName",
            NameForm::Uri => "URI",
            NameForm::Ip => "name of type IP",
            NameForm::RegisteredId => "name of type registeredID",
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct GeneralName<'a> {
    form: NameForm,
    /// Of a directory name, its relative names.
    value: &'a [u8],
}

impl<'a> GeneralName<'a> {
    fn parse(name: &DerElement<'a>) -> Option<GeneralName<'a>> {
        let form = match name.tag_byte() {
            0xa0 => NameForm::Other,
            0x81 => NameForm::Email,
            0x82 => NameForm::Dns,
            0xa3 => NameForm::X400,
            0xa4 => NameForm::Directory,
            0xa5 => NameForm::EdiParty,
            0x86 => NameForm::Uri,
            0x87 => NameForm::Ip,
            0x88 => NameForm::RegisteredId,
            _ => return None,
        };
        if form != NameForm::Directory {
            return Some(GeneralName { form, value: name.content });
        }

        let [inner] = exactly(name.content)?;
        (inner.tag == Tag::Sequence).then_some(GeneralName { form, value: inner.content })
    }

    fn is_for_webpki(&self) -> bool {
        matches!(self.form, NameForm::Dns | NameForm::Ip)
    }
}

#[derive(Debug)]
struct Subtree<'a> {
    whole: &'a [u8],
    base: GeneralName<'a>,
}

/// The extension nameConstraints.
#[derive(Debug)]
pub(super) struct NameConstraints<'a> {
    permitted: Vec<Subtree<'a>>,
    excluded: Vec<Subtree<'a>>,
}

impl<'a> NameConstraints<'a> {
    /// Reads the value of the extension.
    pub(super) fn of_extension(value: &'a [u8]) -> Option<NameConstraints<'a>> {
        let [outer] = exactly(value)?;
        NameConstraints::parse(outer.content).filter(|_| outer.tag == Tag::Sequence)
    }

    /// Reads the content of the extension's sequence. A subtree with a minimum or maximum is malformed, as in webpki.
    pub(super) fn parse(content: &'a [u8]) -> Option<NameConstraints<'a>> {
        let subtree = |subtree: &DerElement<'a>| {
            let [base] = *sequence_of(subtree.whole)?.as_slice() else { return None };
            Some(Subtree { whole: subtree.whole, base: GeneralName::parse(&base)? })
        };

        let mut lists = elements(content)?.into_iter().peekable();
        let mut list = |number| match lists.next_if(|list| list.tag == explicit(number)) {
            Some(list) => elements(list.content)?.iter().map(subtree).collect(),
            None => Some(Vec::new()),
        };
        let constraints = NameConstraints { permitted: list(0)?, excluded: list(1)? };
        lists.next().is_none().then_some(constraints)
    }

    /// True if webpki checks all of the constraints.
    pub(super) fn is_for_webpki(&self) -> bool {
        self.permitted.iter().chain(&self.excluded).all(|subtree| subtree.base.is_for_webpki())
    }

    /// The content of an extension with only the constraints that webpki checks.
    pub(super) fn for_webpki(&self) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        for (number, list) in [(0, &self.permitted), (1, &self.excluded)] {
            let kept: Vec<_> = list.iter().filter(|one| one.base.is_for_webpki()).map(|one| one.whole).collect();
            if !kept.is_empty() {
                content.extend(encode(explicit(number), &kept.concat())?);
            }
        }
        Some(content)
    }

    /// Checks the other constraints on the certificates below the CA, the end entity last. `None` is an unreadable one.
    pub(super) fn check(&self, below: &[Option<ParsedCertificate<'_>>]) -> Result<(), NameError> {
        if self.is_for_webpki() {
            return Ok(());
        }

        for (place, certificate) in below.iter().enumerate() {
            let is_last = place + 1 == below.len();
            let names = certificate.as_ref().and_then(|one| names_of(one, is_last)).ok_or(NameError::Malformed)?;
            let names: Vec<_> = names.into_iter().filter(|name| !name.is_for_webpki()).collect();
            if self.compared_bytes(&names) > COMPARED_BYTES_MAX {
                return Err(NameError::TooMany);
            }
            names.iter().try_for_each(|name| self.check_name(name))?;
        }
        Ok(())
    }

    fn compared_bytes(&self, names: &[GeneralName<'_>]) -> usize {
        let mut bytes = 0;
        for name in names {
            let subtrees = self.permitted.iter().chain(&self.excluded);
            let compared = |subtree: &Subtree<'_>| {
                if subtree.base.form == name.form { name.value.len() + subtree.whole.len() } else { 1 }
            };
            bytes += subtrees.map(compared).sum::<usize>();
            if bytes > COMPARED_BYTES_MAX {
                break;
            }
        }
        bytes
    }

    fn check_name(&self, name: &GeneralName<'_>) -> Result<(), NameError> {
        let best_match = |list: &[Subtree<'_>], reach| {
            let bases = list.iter().map(|subtree| subtree.base).filter(|base| base.form == name.form);
            bases.map(|base| NameMatch::from(lies_within(name, base.value, reach))).max()
        };

        match (best_match(&self.permitted, HostReach::Exact), best_match(&self.excluded, HostReach::Subdomains)) {
            (Some(NameMatch::No), _) | (_, Some(NameMatch::Yes)) => Err(NameError::Violated(name.form)),
            (Some(NameMatch::Unknown), _) | (_, Some(NameMatch::Unknown)) => Err(NameError::Incomparable(name.form)),
            (None | Some(NameMatch::Yes), None | Some(NameMatch::No)) => Ok(()),
        }
    }
}

/// The subject and the alternative names. An empty subject is exempt, and so is that of a CA which only changes its key.
fn names_of<'a>(certificate: &ParsedCertificate<'a>, is_end_entity: bool) -> Option<Vec<GeneralName<'a>>> {
    let mut names = match certificate.extension(SUBJECT_ALT_NAME) {
        Some(extension) => sequence_of(extension.value)?.iter().map(GeneralName::parse).collect::<Option<_>>()?,
        None => Vec::new(),
    };

    if !certificate.subject.is_empty() && (is_end_entity || !certificate.is_self_issued()) {
        names.push(GeneralName { form: NameForm::Directory, value: certificate.subject });
    }
    Some(names)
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
fn lies_within(name: &GeneralName<'_>, base: &[u8], reach: HostReach) -> Option<bool> {
    let text = |bytes| str::from_utf8(bytes).ok();
    match name.form {
        NameForm::Directory => directory_lies_within(name.value, base),
        NameForm::Uri => host_lies_within(host_of_uri(text(name.value)?)?, text(base)?, reach),
        NameForm::Email => {
            let (user, host) = mailbox(text(name.value)?)?;
            if !base.contains(&b'@') {
                return host_lies_within(host, text(base)?, reach);
            }
            let (base_user, base_host) = mailbox(text(base)?)?;
            Some(user == base_user && host.eq_ignore_ascii_case(base_host))
        }
        _ => None,
    }
}

/// The host of a URI, without user and port.
fn host_of_uri(uri: &str) -> Option<&str> {
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    let (_, rest) = uri.split_once(':').filter(|(scheme, _)| is_scheme(scheme))?;
    let authority = rest.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    // Programs disagree on where an authority with a backslash ends.
    let host_and_port = authority.rsplit('@').next().filter(|_| !authority.contains('\\'))?;

    let (host, port) = host_and_port.split_once(':').unwrap_or((host_and_port, ""));
    port.bytes().all(|byte| byte.is_ascii_digit()).then_some(host)
}

/// The user and the host of an address without quoting.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (user, host) = address.split_once('@')?;
    let is_plain = !user.is_empty() && user.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte));
    (is_plain && is_domain(host)).then_some((user, host))
}

/// False also for an IP address, and for a name with escapes or a final dot.
fn is_domain(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    host.split('.').all(is_label) && host.parse::<std::net::Ipv4Addr>().is_err()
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
fn directory_lies_within(name: &[u8], base: &[u8]) -> Option<bool> {
    let name = elements(name)?;
    let base = elements(base)?;
    if name.len() < base.len() {
        return Some(false);
    }

    let matches = name.iter().zip(&base).map(|(name, base)| NameMatch::from(is_same_relative_name(name, base)));
    matches.min().unwrap_or(NameMatch::Yes).known()
}

/// Compares two sets of attributes.
fn is_same_relative_name(one: &DerElement<'_>, other: &DerElement<'_>) -> Option<bool> {
    if one.whole == other.whole {
        return Some(true);
    }

    let [one, other] = [one, other].map(|set| elements(set.content).filter(|all| all.len() <= ATTRIBUTES_MAX));
    let (one, other) = one.zip(other)?;
    let is_subset = |part: &[DerElement<'_>], all: &[DerElement<'_>]| {
        let found = |wanted| all.iter().map(|any| NameMatch::from(is_same_attribute(wanted, any))).max();
        part.iter().map(|wanted| found(wanted).unwrap_or(NameMatch::No)).min().unwrap_or(NameMatch::Yes)
    };
    is_subset(&one, &other).min(is_subset(&other, &one)).known()
}

/// Compares ASCII without regard to string type, case and extra spaces. Other text would need Unicode's normalization.
fn is_same_attribute(one: &DerElement<'_>, other: &DerElement<'_>) -> Option<bool> {
    let [kind, value] = exactly(one.content)?;
    let [other_kind, other_value] = exactly(other.content)?;
    if kind.whole != other_kind.whole {
        return Some(false);
    }
    if value.whole == other_value.whole {
        return Some(true);
    }

    Some(ascii_words(&value)? == ascii_words(&other_value)?)
}

fn ascii_words(value: &DerElement<'_>) -> Option<Vec<Vec<u8>>> {
    let is_text = matches!(value.tag, Tag::Utf8String | Tag::PrintableString | Tag::Ia5String);
    let is_ascii = is_text && value.content.iter().all(|byte| (b' '..=b'~').contains(byte));

    let words = value.content.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    is_ascii.then(|| words.map(<[u8]>::to_ascii_lowercase).collect())
}
