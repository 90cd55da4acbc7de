//! Lists of revoked certificates, with their signature and dates checked.

use std::collections::BTreeSet;

use der::{DateTime, Tag};
use rustls::pki_types::{TrustAnchor, UnixTime};

use super::settings::TlsFlags;
use super::signatures::is_signed_by;
use super::x509::{DerElement, SignedObject, elements};

/// A list of version 1 or 2 that a trusted authority signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RevocationList {
    /// The public key of that authority.
    signer: Vec<u8>,
    issued: DateTime,
    next_update: Option<DateTime>,
    serials: BTreeSet<Vec<u8>>,
}

impl RevocationList {
    /// Reads a list in DER. Refuses one that is older than its signer's list `in_use`: it would lift revocations.
    pub(super) fn read(
        bytes: &[u8],
        authorities: &[TrustAnchor<'_>],
        in_use: &[RevocationList],
        flags: &TlsFlags,
    ) -> Result<RevocationList, String> {
        let parsed = SignedObject::parse(bytes).and_then(|object| Some((parse(object.body.content)?, object)));
        let (list, object) = parsed.ok_or("not a list of revoked certificates in DER or PEM")?;
        let signer = authorities.iter().find(|authority| is_signed_by(&object, authority));
        let signer = signer.ok_or_else(|| {
            let flag = flags.trusted_ca_file;
            format!("no authority of --{flag} signed this list; that file must hold the certificate of its issuer")
        })?;
        let list = RevocationList { signer: signer.subject_public_key_info.to_vec(), ..list };
        match in_use.iter().filter(|old| old.signer == list.signer).map(|old| old.issued).min() {
            Some(old) if list.issued < old => {
                Err(format!("the list of {} is older than the list in use, of {old}", list.issued))
            }
            _ => Ok(list),
        }
    }

    pub(super) fn contains(&self, serial: &[u8]) -> bool {
        self.serials.contains(serial)
    }

    /// The date of the announced next list, if it has passed.
    pub(super) fn overdue(&self, now: UnixTime) -> Option<DateTime> {
        self.next_update.filter(|next| next.unix_duration().as_secs() < now.as_secs())
    }
}

/// Reads the fields of a TBSCertList (RFC 5280, section 5.1). Extensions are ignored, as in etcd: every listed number is revoked.
fn parse(body: &[u8]) -> Option<RevocationList> {
    let mut fields = elements(body)?.into_iter().peekable();
    let _version = fields.next_if(|field| field.tag == Tag::Integer);
    let _algorithm = fields.next()?;
    let _issuer = fields.next()?;
    let issued = fields.next()?.time()?;
    let next_update = fields.next_if(|field| matches!(field.tag, Tag::UtcTime | Tag::GeneralizedTime));
    let entries = fields.next_if(|field| field.tag == Tag::Sequence).map(|field| field.content);
    let serial = |entry: &DerElement<'_>| Some(elements(entry.content)?.first()?.content.to_vec());
    let serials = elements(entries.unwrap_or_default())?.iter().map(serial).collect::<Option<_>>()?;
    Some(RevocationList {
        signer: Vec::new(),
        issued,
        next_update: next_update.and_then(|field| field.time()),
        serials,
    })
}
