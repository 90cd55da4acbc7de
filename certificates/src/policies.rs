//! Checks the certificate policies of a path (RFC 5280, 6.1), which webpki lacks.
//!
//! Any policy is acceptable, as in etcd. So a path fails only if a CA requires an explicit policy and none is valid throughout. That depends
//! only on the lowest level of the RFC's tree, which is kept as a set.

use std::collections::BTreeSet;

use der::asn1::{AnyRef, ObjectIdentifier};
use der::oid::AssociatedOid;
use der::{Tag, Tagged};
use x509_cert::ext::pkix::{self, InhibitAnyPolicy, PolicyConstraints, PolicyMappings};

use crate::certificate::{ParsedCertificate, is_minimal_id};
use crate::encoding::{CertificateBody, Malformed};

/// The extensions that `check` processes.
pub(crate) const POLICY_EXTENSIONS: [ObjectIdentifier; 4] =
    [pkix::CertificatePolicies::OID, PolicyMappings::OID, PolicyConstraints::OID, InhibitAnyPolicy::OID];
/// The object identifier 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

type PolicySet<'a> = BTreeSet<&'a [u8]>;

/// Why the policies of a path are refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PolicyError {
    #[error("policyConstraints in its chain require a certificate policy, and none is valid for the whole chain")]
    NoValidPolicy,
    #[error("the policyMappings of a CA in its chain map anyPolicy")]
    MapsAnyPolicy,
}

/// Checks a path from the top down, without its trust anchor.
pub(crate) fn check(path: &[&ParsedCertificate<'_>]) -> Result<(), PolicyError> {
    let (own, issuers) = path.split_last().expect("a path has its end entity");
    let own = &own.policies;

    let mut state = PathState { expected: PolicySet::from([ANY_POLICY]), skips: SkipCounts::UNLIMITED };
    for issuer in issuers {
        if issuer.policies.mappings().any(|(from, to)| from == ANY_POLICY || to == ANY_POLICY) {
            return Err(PolicyError::MapsAnyPolicy);
        }
        state.pass_issuer(&issuer.policies, issuer.is_self_issued());
    }

    // The end entity is one more step. An empty set stays empty, so an earlier check would refuse no other path.
    let is_required = state.skips.explicit_policy <= 1 || own.skips.explicit_policy == 0;
    if is_required && state.valid_for(own, state.skips.any_policy > 0).is_empty() {
        return Err(PolicyError::NoValidPolicy);
    }
    Ok(())
}

/// How many more certificates may follow before each rule applies.
#[derive(Clone, Copy, Debug)]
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
///
/// Identifiers stay encoded: x509-cert's type is too short for the UUIDs below 2.25, which private CAs use.
#[derive(Debug)]
pub(crate) struct CertificatePolicies {
    policies: BTreeSet<Vec<u8>>,
    /// Pairs of the issuer's policy and the subject's.
    mappings: Vec<(Vec<u8>, Vec<u8>)>,
    skips: SkipCounts,
}

impl CertificatePolicies {
    pub(crate) fn of(body: &CertificateBody<'_>) -> Result<CertificatePolicies, Malformed> {
        let rows = |id, name| body.extension::<Vec<Vec<AnyRef<'_>>>>(id, name).map(Option::unwrap_or_default);
        let id = |id: &AnyRef<'_>| {
            (id.tag() == Tag::ObjectIdentifier && is_minimal_id(id.value())).then(|| id.value().to_vec())
        };

        let mut policies = BTreeSet::new();
        for row in rows(pkix::CertificatePolicies::OID, "certificatePolicies")? {
            // Qualifiers follow, which are notices for people.
            if !row.first().and_then(id).is_some_and(|policy| policies.insert(policy)) {
                return Err(Malformed("certificatePolicies"));
            }
        }

        let mut mappings = Vec::new();
        for row in rows(PolicyMappings::OID, "policyMappings")? {
            let pair = if let [from, to] = row.as_slice() { id(from).zip(id(to)) } else { None };
            mappings.push(pair.ok_or(Malformed("policyMappings"))?);
        }

        let constraints = body.extension::<PolicyConstraints>(PolicyConstraints::OID, "policyConstraints")?;
        let any_policy = body.extension::<u32>(InhibitAnyPolicy::OID, "inhibitAnyPolicy")?;
        let count = |stated: Option<u32>| stated.map_or(u64::MAX, u64::from);
        let skips = SkipCounts {
            explicit_policy: count(constraints.as_ref().and_then(|stated| stated.require_explicit_policy)),
            mapping: count(constraints.as_ref().and_then(|stated| stated.inhibit_policy_mapping)),
            any_policy: count(any_policy),
        };
        Ok(CertificatePolicies { policies, mappings, skips })
    }

    fn mappings(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.mappings.iter().map(|(from, to)| (from.as_slice(), to.as_slice()))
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
    fn valid_for(&self, next: &'a CertificatePolicies, honours_any_policy: bool) -> PolicySet<'a> {
        let is_expected = |policy: &&[u8]| self.expected.contains(policy) || self.expected.contains(ANY_POLICY);
        let named = next.policies.iter().map(Vec::as_slice).filter(|policy| *policy != ANY_POLICY);
        let mut valid: PolicySet<'a> = named.filter(is_expected).collect();

        if honours_any_policy && next.policies.contains(ANY_POLICY) {
            valid.extend(&self.expected);
        }
        valid
    }

    fn pass_issuer(&mut self, issuer: &'a CertificatePolicies, is_self_issued: bool) {
        let valid = self.valid_for(issuer, self.skips.any_policy > 0 || is_self_issued);

        let mapped: PolicySet<'a> = issuer.mappings().map(|(from, _)| from).collect();
        self.expected = &valid - &mapped;
        if self.skips.mapping > 0 {
            let applies = |from: &[u8]| valid.contains(from) || valid.contains(ANY_POLICY);
            self.expected.extend(issuer.mappings().filter(|(from, _)| applies(from)).map(|(_, to)| to));
        }

        let next = |left: u64, own: u64| left.saturating_sub(u64::from(!is_self_issued)).min(own);
        self.skips = SkipCounts {
            explicit_policy: next(self.skips.explicit_policy, issuer.skips.explicit_policy),
            mapping: next(self.skips.mapping, issuer.skips.mapping),
            any_policy: next(self.skips.any_policy, issuer.skips.any_policy),
        };
    }
}
