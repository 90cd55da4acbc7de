//! A certificate's fields and extensions, and the copy of it that webpki gets.
//!
//! webpki refuses version 1, critical policy extensions, and constraints on names other than DNS names and IP addresses. The copy lacks
//! those parts, and spells its signature algorithm as webpki does. `chain.rs` checks them, and every signature, on the original.

use std::collections::BTreeSet;

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetString};
use der::oid::AssociatedOid;
use der::{DateTime, Decode, Encode, Sequence};
use rustls::pki_types::CertificateDer;
use x509_cert::Version;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    self, AuthorityInfoAccessSyntax, AuthorityKeyIdentifier, CrlDistributionPoints, ExtendedKeyUsage, KeyUsage,
    SubjectAltName, SubjectKeyIdentifier,
};
use x509_cert::name::Name;

use crate::algorithm::usual_spelling;
use crate::encoding::{CertificateBody, Malformed, SignedObject, time};
use crate::keys::PublicKey;
use crate::locations;
use crate::name_constraints::NameConstraints;
use crate::names;
use crate::policies::{CertificatePolicies, POLICY_EXTENSIONS};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// A certificate whose known parts are all well-formed. Its signature is not checked yet.
#[derive(Debug)]
pub struct ParsedCertificate<'a> {
    pub(crate) signed: SignedObject<'a>,
    pub(crate) body: CertificateBody<'a>,
    pub(crate) subject: Name,
    pub(crate) key: PublicKey<'a>,
    pub(crate) not_before: DateTime,
    pub(crate) not_after: DateTime,
    pub(crate) basic_constraints: Option<BasicConstraints>,
    pub(crate) key_usage: Option<KeyUsage>,
    /// The extended key usage; empty if none is stated.
    pub(crate) purposes: Vec<ObjectIdentifier>,
    pub(crate) alt_names: Vec<GeneralName>,
    pub(crate) name_constraints: Option<NameConstraints>,
    pub(crate) policies: CertificatePolicies,
}

/// x509-cert's type ends at a path length of 255, and Java programs write 2^31 - 1.
#[derive(Clone, Copy, Debug, Sequence)]
pub(crate) struct BasicConstraints {
    #[asn1(default = "Default::default")]
    pub(crate) is_ca: bool,
    pub(crate) path_length_max: Option<u32>,
}

impl CertificateBody<'_> {
    fn extensions(&self) -> &[Extension] {
        self.extensions.as_deref().unwrap_or_default()
    }

    /// Decodes the extension `id`, which messages call `name`.
    pub(crate) fn extension<'own, T: Decode<'own>>(
        &'own self,
        id: ObjectIdentifier,
        name: &'static str,
    ) -> Result<Option<T>, Malformed> {
        let found = self.extensions().iter().find(|extension| extension.extn_id == id);
        found.map(|extension| T::from_der(extension.extn_value.as_bytes()).map_err(|_| Malformed(name))).transpose()
    }

    /// Checks the parts that no rule here reads. Go refuses a certificate for each of them.
    fn check_form(&self) -> Result<(), Malformed> {
        if self.serial.as_bytes().first().is_none_or(|byte| *byte >= 0x80) {
            return Err(Malformed("serial number"));
        }
        names::directory_name(self.issuer).ok_or(Malformed("issuer"))?;

        let ids: BTreeSet<_> = self.extensions().iter().map(|extension| extension.extn_id).collect();
        let is_allowed = self.version == Version::V3 || ids.is_empty();
        if !is_allowed || ids.len() < self.extensions().len() || !ids.iter().all(is_plain_id) {
            return Err(Malformed("list of extensions"));
        }

        let never_critical = [AuthorityKeyIdentifier::OID, SubjectKeyIdentifier::OID, AuthorityInfoAccessSyntax::OID];
        if self.extensions().iter().any(|extension| extension.critical && never_critical.contains(&extension.extn_id)) {
            return Err(Malformed("critical key identifier or authorityInfoAccess"));
        }
        // x509-cert's type refuses an issuer's serial number above 20 bytes.
        self.extension::<Vec<AnyRef<'_>>>(AuthorityKeyIdentifier::OID, "authorityKeyIdentifier")?;
        self.extension::<SubjectKeyIdentifier>(SubjectKeyIdentifier::OID, "subjectKeyIdentifier")?;
        locations::check(self)?;

        let usage = self.extension::<BitStringRef<'_>>(KeyUsage::OID, "keyUsage")?;
        let has_padding = |bits: BitStringRef<'_>| {
            bits.raw_bytes().last().is_some_and(|last| last.trailing_zeros() < bits.unused_bits().into())
        };
        if usage.is_some_and(has_padding) {
            return Err(Malformed("keyUsage"));
        }
        Ok(())
    }
}

/// True if each number in an encoded object identifier is complete, and has no leading zero.
pub(crate) fn is_minimal_id(encoded: &[u8]) -> bool {
    let mut numbers = encoded.split_inclusive(|byte| *byte < 0x80);
    encoded.last().is_some_and(|last| *last < 0x80) && numbers.all(|number| number.first() != Some(&0x80))
}

/// Go reads numbers of up to 31 bits, except in policies.
pub(crate) fn is_plain_id(id: &ObjectIdentifier) -> bool {
    is_minimal_id(id.as_bytes()) && id.arcs().all(|number| i32::try_from(number).is_ok())
}

impl<'a> ParsedCertificate<'a> {
    /// Reads a certificate in DER.
    pub fn parse(certificate: &'a [u8]) -> Result<ParsedCertificate<'a>, Malformed> {
        let signed = SignedObject::parse(certificate)?;
        let body: CertificateBody<'a> = signed.body.decode_as().map_err(|_| Malformed("encoding"))?;
        body.check_form()?;
        if body.algorithm != signed.algorithm {
            return Err(Malformed("signature algorithm"));
        }

        let purposes = body.extension::<ExtendedKeyUsage>(ExtendedKeyUsage::OID, "extendedKeyUsage")?;
        let purposes = purposes.map(|usage| usage.0).unwrap_or_default();
        if !purposes.iter().all(is_plain_id) {
            return Err(Malformed("extendedKeyUsage"));
        }
        let alt_names = body.extension::<SubjectAltName>(SubjectAltName::OID, "subjectAltName")?.unwrap_or_default().0;
        if !alt_names.iter().all(names::is_well_formed) {
            return Err(Malformed("subjectAltName"));
        }
        let name_constraints = body.extension(pkix::NameConstraints::OID, "nameConstraints")?;

        Ok(ParsedCertificate {
            subject: names::directory_name(body.subject).ok_or(Malformed("subject"))?,
            key: body.key.decode_as().ok().filter(PublicKey::is_well_formed).ok_or(Malformed("public key"))?,
            not_before: time(body.validity.not_before)?,
            not_after: time(body.validity.not_after)?,
            basic_constraints: body.extension(pkix::BasicConstraints::OID, "basicConstraints")?,
            key_usage: body.extension(KeyUsage::OID, "keyUsage")?,
            name_constraints: name_constraints.map(NameConstraints::new).transpose()?,
            policies: CertificatePolicies::of(&body)?,
            purposes,
            alt_names,
            signed,
            body,
        })
    }

    /// The last common name of the subject, if it is text.
    pub fn common_name(&self) -> Option<String> {
        // x509-cert sorts the attributes of one relative name, so two common names in it have no last.
        let mut found = Vec::new();
        for relative_name in self.subject.iter_rdn() {
            let own: Vec<_> = relative_name.iter().filter(|attribute| attribute.oid == COMMON_NAME).collect();
            if !own.is_empty() {
                found = own;
            }
        }
        let [last] = found.as_slice() else { return None };

        names::text(&last.value).filter(|text| !text.is_empty())
    }

    /// The serial number, as revocation lists have it.
    pub fn serial(&self) -> &[u8] {
        self.body.serial.as_bytes()
    }

    /// True for a CA's certificate for its own new key.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.body.issuer == self.body.subject
    }

    /// True if a critical extension has a meaning that Go does not know.
    pub(crate) fn has_unknown_critical_extension(&self) -> bool {
        let is_known = |id: ObjectIdentifier| match id {
            SubjectAltName::OID => self.alt_names.iter().any(names::is_known_to_go),
            pkix::NameConstraints::OID => self.name_constraints.as_ref().is_some_and(NameConstraints::is_known_to_go),
            pkix::BasicConstraints::OID | KeyUsage::OID | ExtendedKeyUsage::OID | CrlDistributionPoints::OID => true,
            _ => POLICY_EXTENSIONS.contains(&id),
        };
        self.body.extensions().iter().any(|extension| extension.critical && !is_known(extension.extn_id))
    }

    /// A copy that webpki can parse, with the same key, names and dates.
    pub(crate) fn for_webpki(&self) -> Result<CertificateDer<'static>, Malformed> {
        self.encode_copy().map(CertificateDer::from).map_err(|_| Malformed("encoding"))
    }

    fn encode_copy(&self) -> der::Result<Vec<u8>> {
        let mut kept = self.body.extensions().to_vec();
        kept.retain(|one| one.extn_id != pkix::NameConstraints::OID && !POLICY_EXTENSIONS.contains(&one.extn_id));
        if let Some(constraints) = self.name_constraints.as_ref().and_then(NameConstraints::for_webpki) {
            let extn_value = OctetString::new(constraints.to_der()?)?;
            kept.push(Extension { extn_id: pkix::NameConstraints::OID, critical: true, extn_value });
        }

        let algorithm = usual_spelling(self.signed.algorithm);
        let body = CertificateBody {
            version: Version::V3,
            algorithm,
            issuer_id: None,
            subject_id: None,
            extensions: Some(kept),
            ..self.body.clone()
        };
        let body = body.to_der()?;
        SignedObject { body: AnyRef::from_der(&body)?, algorithm, ..self.signed.clone() }.to_der()
    }
}

/// A copy from which rustls can read the key and the names. Its signature is wrong. A malformed certificate stays as it is.
pub fn for_webpki<'a>(certificate: &CertificateDer<'a>) -> CertificateDer<'a> {
    match ParsedCertificate::parse(certificate).and_then(|parsed| parsed.for_webpki()) {
        Ok(copy) => copy,
        Err(_) => certificate.clone(),
    }
}

/// The fields that tell an operator which certificate expires when.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct CertificateSummary {
    /// The last second of its validity.
    pub not_after: DateTime,
    /// As in RFC 4514, without control characters.
    pub subject: String,
    /// In the same form.
    pub issuer: String,
    /// In hexadecimal, as openssl prints it.
    pub serial: String,
}

impl CertificateSummary {
    /// Reads a certificate in DER, whatever its extensions say. `None` if even those fields are malformed.
    pub fn of(certificate: &[u8]) -> Option<CertificateSummary> {
        let body: CertificateBody<'_> = SignedObject::parse(certificate).ok()?.body.decode_as().ok()?;
        let serial = match body.serial.as_bytes() {
            [0, rest @ ..] if !rest.is_empty() => rest,
            all => all,
        };

        Some(CertificateSummary {
            not_after: time(body.validity.not_after).ok()?,
            subject: body.subject.decode_as::<Name>().ok()?.to_string(),
            issuer: body.issuer.decode_as::<Name>().ok()?.to_string(),
            serial: serial.iter().map(|byte| format!("{byte:02X}")).collect(),
        })
    }
}
