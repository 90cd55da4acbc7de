//! Checks the certificate policies of a path (RFC 5280, 6.1), which webpki lacks.
//!
//! Any policy is acceptable, as in etcd. So a path fails only if a CA requires an explicit policy and none is valid throughout. That depends
//! only on the lowest level of the RFC's tree, which is kept as a set.

use std::collections::BTreeSet;
use std::fmt;

use der::asn1::AnyRef;
use der::{Tag, TagNumber};

use super::certificate::ParsedCertificate;
use super::x509::{DerElement, sequence_of};

/// The object identifiers 2.5.29.32, 33, 36 and 54.
pub(super) const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 32];
pub(super) const POLICY_MAPPINGS: &[u8] = &[0x55, 0x1d, 33];
pub(super) const POLICY_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 36];
pub(super) const INHIBIT_ANY_POLICY: &[u8] = &[0x55, 0x1d, 54];
/// The extensions that `check` processes.
pub(super) const POLICY_EXTENSIONS: [&[u8]; 4] =
    [CERTIFICATE_POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY_POLICY];
pub(super) const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

type PolicySet<'a> = BTreeSet<&'a [u8]>;

/// Why the policies of a path are refused.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PolicyError {
    NoValidPolicy,
    Malformed,
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PolicyError::NoValidPolicy => {
                "policyConstraints in its chain require a certificate policy, and none is valid for the whole chain"
            }
            PolicyError::Malformed => "the certificate policies of its chain cannot be read",
        })
    }
}

/// Checks a path from the top down, without its trust anchor. `None` is an unreadable certificate.
pub(super) fn check(path: &[Option<ParsedCertificate<'_>>]) -> Result<(), PolicyError> {
    if !path.iter().flatten().any(has_binding_policies) {
        return Ok(());
    }

    let path: Option<Vec<_>> = path.iter().map(|certificate| CertificatePolicies::of(certificate.as_ref()?)).collect();
    let path = path.ok_or(PolicyError::Malformed)?;
    let (own, issuers) = path.split_last().ok_or(PolicyError::Malformed)?;

    let mut state = PathState { expected: PolicySet::from([ANY_POLICY]), skips: SkipCounts::UNLIMITED };
    issuers.iter().for_each(|issuer| state.pass_issuer(issuer));

    // The end entity is one more step. An empty set stays empty, so an earlier check would refuse no other path.
    let is_required = state.skips.explicit_policy <= 1 || own.skips.explicit_policy == 0;
    if is_required && state.valid_for(own, state.skips.any_policy > 0).is_empty() {
        return Err(PolicyError::NoValidPolicy);
    }
    Ok(())
}

fn has_binding_policies(certificate: &ParsedCertificate<'_>) -> bool {
    let is_critical = |id: &&[u8]| certificate.extension(id).is_some_and(|extension| extension.is_critical);
    certificate.extension(POLICY_CONSTRAINTS).is_some() || POLICY_EXTENSIONS.iter().any(is_critical)
}

/// How many more certificates may follow before each rule applies.
#[derive(Clone, Copy)]
struct SkipCounts {
    /// Then a valid policy is required.
    explicit_policy: u64,
    /// Then a mapped policy is no longer valid.
    mapping: u64,
    /// Then anyPolicy no longer stands for other policies.
    any_policy: u64,
}

impl SkipCounts {
    const UNLIMITED: SkipCounts = SkipCounts { explicit_policy: u64::MAX, mapping: u64::MAX, any_policy: u64::MAX };
}

/// The policy extensions of one certificate.
struct CertificatePolicies<'a> {
    policies: PolicySet<'a>,
    /// Pairs of the issuer's policy and the subject's.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    skips: SkipCounts,
    is_self_issued: bool,
}

impl<'a> CertificatePolicies<'a> {
    fn of(certificate: &ParsedCertificate<'a>) -> Option<CertificatePolicies<'a>> {
        let list = |id| certificate.extension(id).map_or(Some(Vec::new()), |extension| sequence_of(extension.value));
        let id = |id: &DerElement<'a>| (id.tag == Tag::ObjectIdentifier).then_some(id.content);

        // Qualifiers are notices for people.
        let policy = |policy: &DerElement<'a>| id(sequence_of(policy.whole)?.first()?);
        let policies = list(CERTIFICATE_POLICIES)?.iter().map(policy).collect::<Option<_>>()?;

        let mapping = |mapping: &DerElement<'a>| {
            let [from, to] = *sequence_of(mapping.whole)?.as_slice() else { return None };
            id(&from).zip(id(&to)).filter(|(from, to)| *from != ANY_POLICY && *to != ANY_POLICY)
        };
        let mappings = list(POLICY_MAPPINGS)?.iter().map(mapping).collect::<Option<_>>()?;

        let mut constraints = list(POLICY_CONSTRAINTS)?.into_iter().peekable();
        let mut constraint = |number| {
            let tag = Tag::ContextSpecific { constructed: false, number: TagNumber(number) };
            match constraints.next_if(|count| count.tag == tag) {
                Some(count) => AnyRef::new(Tag::Integer, count.content).and_then(AnyRef::decode_as).ok(),
                None => Some(u64::MAX),
            }
        };
        let explicit_policy = constraint(0)?;
        let mapping = constraint(1)?;
        if constraints.next().is_some() {
            return None;
        }

        let any_policy = match certificate.extension(INHIBIT_ANY_POLICY) {
            Some(extension) => der::Decode::from_der(extension.value).ok()?,
            None => u64::MAX,
        };

        let skips = SkipCounts { explicit_policy, mapping, any_policy };
        Some(CertificatePolicies { policies, mappings, skips, is_self_issued: certificate.is_self_issued() })
    }
}

/// What the certificates so far demand of the next.
struct PathState<'a> {
    /// The policies that the next certificate may assert.
    expected: PolicySet<'a>,
    skips: SkipCounts,
}

impl<'a> PathState<'a> {
    /// The policies that are valid down to `next`.
    fn valid_for(&self, next: &CertificatePolicies<'a>, honours_any_policy: bool) -> PolicySet<'a> {
        let is_expected = |policy: &&[u8]| self.expected.contains(policy) || self.expected.contains(ANY_POLICY);
        let named = next.policies.iter().copied().filter(|policy| *policy != ANY_POLICY);
        let mut valid: PolicySet<'a> = named.filter(is_expected).collect();

        if honours_any_policy && next.policies.contains(ANY_POLICY) {
            valid.extend(&self.expected);
        }
        valid
    }

    fn pass_issuer(&mut self, issuer: &CertificatePolicies<'a>) {
        let valid = self.valid_for(issuer, self.skips.any_policy > 0 || issuer.is_self_issued);

        let mapped: PolicySet<'a> = issuer.mappings.iter().map(|(from, _)| *from).collect();
        self.expected = &valid - &mapped;
        if self.skips.mapping > 0 {
            let applies = |from: &[u8]| valid.contains(from) || valid.contains(ANY_POLICY);
            self.expected.extend(issuer.mappings.iter().filter(|(from, _)| applies(from)).map(|(_, to)| *to));
        }

        let next = |left: u64, own: u64| left.saturating_sub(u64::from(!issuer.is_self_issued)).min(own);
        self.skips = SkipCounts {
            explicit_policy: next(self.skips.explicit_policy, issuer.skips.explicit_policy),
            mapping: next(self.skips.mapping, issuer.skips.mapping),
            any_policy: next(self.skips.any_policy, issuer.skips.any_policy),
        };
    }
}
