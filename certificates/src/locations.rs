//! The form of the extensions that say where an issuer and its revocation list are found.
//!
//! These URLs are never fetched, so they may contain any bytes, as in Go. x509-cert's types demand ASCII.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use der::oid::AssociatedOid;
use der::{Choice, Sequence};
use x509_cert::ext::pkix::{AuthorityInfoAccessSyntax, CrlDistributionPoints};

use crate::certificate::is_plain_id;
use crate::encoding::{CertificateBody, Malformed};

#[derive(Sequence)]
struct DistributionPoint<'a> {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    name: Option<PointName<'a>>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    reasons: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    issuer: Option<Vec<AnyRef<'a>>>,
}

/// Go refuses the other choice, a name relative to the issuer.
#[derive(Choice)]
enum PointName<'a> {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", constructed = "true")]
    Full(Vec<AnyRef<'a>>),
}

#[derive(Sequence)]
struct AccessDescription<'a> {
    method: ObjectIdentifier,
    location: AnyRef<'a>,
}

pub(crate) fn check(body: &CertificateBody<'_>) -> Result<(), Malformed> {
    body.extension::<Vec<DistributionPoint<'_>>>(CrlDistributionPoints::OID, "cRLDistributionPoints")?;

    let access = body.extension::<Vec<AccessDescription<'_>>>(AuthorityInfoAccessSyntax::OID, "authorityInfoAccess")?;
    if !access.iter().flatten().all(|one| is_plain_id(&one.method)) {
        return Err(Malformed("authorityInfoAccess"));
    }
    Ok(())
}
