//! Finds certificates and keys in PEM by their content. As in Go, labels may vary, and a corrupt block hides no other.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::certificate::CertificateSummary;

const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The blocks of a file. It has no `Debug`, which would show keys.
pub struct PemBlocks<'a> {
    /// Each label with its decoded content.
    blocks: Vec<(&'a [u8], Vec<u8>)>,
    is_corrupt: bool,
}

impl<'a> PemBlocks<'a> {
    /// Leaves out text between blocks, and blocks that are corrupt or encrypted.
    pub fn parse(text: &'a [u8]) -> PemBlocks<'a> {
        let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end);
        let lines: Vec<&[u8]> = lines.flat_map(split_joint).flatten().collect();
        let mut found = PemBlocks { blocks: Vec::new(), is_corrupt: false };

        for section in lines.chunk_by(|_, next| !next.starts_with(BEGIN)) {
            let [first, rest @ ..] = section else { continue };
            // A further end belongs to a block whose first line is lost, indented, or joined to other text.
            let ends = section.iter().filter(|line| line.trim_ascii_start().starts_with(END)).count();
            found.is_corrupt |= ends > usize::from(first.starts_with(BEGIN));

            let Some(label) = first.strip_prefix(BEGIN) else { continue };
            let is_locked = |line: &&[u8]| line.starts_with(b"Proc-Type:") && line.ends_with(b"ENCRYPTED");
            if label.starts_with(b"ENCRYPTED ") || rest.first().is_some_and(is_locked) {
                continue;
            }

            match label.strip_suffix(b"-----").and_then(|label| Some((label, content(label, rest)?))) {
                Some(block) => found.blocks.push(block),
                None => found.is_corrupt = true,
            }
        }

        found.is_corrupt |= !found.blocks.is_empty() && lines.iter().any(|line| is_binary(line));
        found
    }

    /// True if a block is cut off, indented, or not in base64.
    pub fn is_corrupt(&self) -> bool {
        self.is_corrupt
    }

    /// True if one of the `former` certificates is missing, and a corrupt block may be the reason.
    pub fn may_have_lost(&self, former: &[CertificateDer<'_>]) -> bool {
        self.is_corrupt && !former.iter().all(|old| self.blocks.iter().any(|(_, bytes)| **bytes == **old))
    }

    /// The blocks that are certificates, or claim to be.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let blocks = self.blocks.iter();
        let found = blocks.filter(|(label, bytes)| *label == b"CERTIFICATE" || CertificateSummary::of(bytes).is_some());
        found.map(|(_, bytes)| bytes.clone().into()).collect()
    }

    /// The lists of revoked certificates.
    pub fn revocation_lists(&self) -> Vec<CertificateRevocationListDer<'static>> {
        let found = self.blocks.iter().filter(|(label, _)| *label == b"X509 CRL");
        found.map(|(_, bytes)| bytes.clone().into()).collect()
    }

    /// The first RSA public key in the form of PKCS#1.
    pub fn rsa_public_key(&self) -> Option<Vec<u8>> {
        self.blocks.iter().find(|(label, _)| *label == b"RSA PUBLIC KEY").map(|(_, bytes)| bytes.clone())
    }

    /// The first private key, in the format that its content has. Unknown content counts as PKCS#8, and fails at its use.
    pub fn private_key(&self) -> Option<PrivateKeyDer<'static>> {
        let (_, bytes) = self.blocks.iter().find(|(label, _)| label.ends_with(b"PRIVATE KEY"))?;
        Some(PrivateKeyDer::try_from(bytes.clone()).unwrap_or_else(|_| PrivateKeyDer::Pkcs8(bytes.clone().into())))
    }
}

/// True for a part of a file in DER or UTF-16. Zeros at the end of a line are only padding.
fn is_binary(line: &[u8]) -> bool {
    line.iter().rev().skip_while(|byte| **byte == 0 || byte.is_ascii_whitespace()).any(|byte| *byte == 0)
}

/// `cat` joins the end of one block and the beginning of the next if the first file lacks its last newline.
fn split_joint(line: &[u8]) -> [Option<&[u8]>; 2] {
    if line.starts_with(END)
        && let Some(joint) = line.windows(BEGIN.len()).position(|window| window == BEGIN)
    {
        let (end, beginning) = line.split_at(joint);
        let end = end.strip_suffix(BYTE_ORDER_MARK).unwrap_or(end).trim_ascii_end();
        if end.ends_with(b"-----") {
            return [Some(end), Some(beginning)];
        }
    }
    [Some(line), None]
}

/// Decodes the lines up to the end of a block, without its headers.
fn content(label: &[u8], lines: &[&[u8]]) -> Option<Vec<u8>> {
    let last_line = [END, label, b"-----"].concat();
    let length = lines.iter().position(|line| line.starts_with(&last_line))?;
    let encoded = lines.iter().take(length).skip_while(|line| line.contains(&b':'));

    // Any block may be a secret, and under this label rustls decodes in constant time.
    let mut block = b"-----BEGIN PRIVATE KEY-----\n".to_vec();
    block.extend(encoded.copied().flatten());
    block.extend(b"\n-----END PRIVATE KEY-----\n");
    Some(PrivatePkcs8KeyDer::from_pem_slice(&block).ok()?.secret_pkcs8_der().to_vec())
}
