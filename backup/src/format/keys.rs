//! The keys of age: public ones for writing, private ones for reading.

#![expect(deprecated, reason = "most keys in use are of the classic kind")]

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use age::{DecryptError, Decryptor, Encryptor, pq, x25519};
use text::TypedFile;

use crate::error::BackupError;

/// The limits of a file of keys, and of the header that its keys make. age reads a header without a limit.
const RECIPIENTS_MAX: usize = 32;
const HEADER_BYTES_MAX: usize = 64 << 10;

/// The X25519 points of low order that age would accept as a classic key and then panic at, without their highest bit.
const LOW_ORDER_POINTS: [&str; 7] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0100000000000000000000000000000000000000000000000000000000000000",
    "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800",
    "5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
];
const BECH32_DIGITS: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";

type AnyRecipient = Box<dyn age::Recipient + Send + Sync>;
type AnyIdentity = Box<dyn age::Identity + Send + Sync>;

/// The public keys that objects are encrypted for; one at least.
#[derive(Clone)]
pub struct Recipients {
    keys: Arc<[AnyRecipient]>,
    fingerprint: u32,
}

/// The private keys that a reader has; perhaps none.
#[derive(Clone, Default)]
pub struct Identities(Arc<Vec<AnyIdentity>>);

impl Recipients {
    /// Reads a file with one key per line. Errors: `Refused`.
    pub fn read(file: &Path) -> Result<Recipients, BackupError> {
        let lines = key_lines(file)?;
        if lines.len() > RECIPIENTS_MAX {
            return Err(refused(file, format_args!("it has more than {RECIPIENTS_MAX} keys")));
        }
        let parse = |(number, line): &(usize, String)| {
            recipient(line).map_err(|why| refused(file, format_args!("line {number} {why}")))
        };
        let keys = lines.iter().map(parse).collect::<Result<_, _>>()?;
        let mut texts: Vec<String> = lines.into_iter().map(|(_, line)| line.to_lowercase()).collect();
        texts.sort_unstable();
        texts.dedup();
        let recipients = Recipients { keys, fingerprint: crc32fast::hash(texts.concat().as_bytes()).max(1) };
        // A classic key would undo the protection of a post-quantum key.
        recipients.encryptor().map_err(|_| refused(file, "age does not mix post-quantum keys with classic ones"))?;
        Ok(recipients)
    }

    /// A short hash of the keys, whatever their order; never 0.
    pub fn fingerprint(&self) -> u32 {
        self.fingerprint
    }

    fn encryptor(&self) -> Result<Encryptor, age::EncryptError> {
        Encryptor::with_recipients(self.keys.iter().map(|key| key.as_ref() as &dyn age::Recipient))
    }

    /// Encrypts all that `fill` writes.
    pub(crate) fn encrypt(
        &self,
        out: &mut dyn Write,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let encryptor = self.encryptor().map_err(|_| io::Error::other("the recipients cannot be used"))?;
        let mut encrypted = encryptor.wrap_output(out)?;
        fill(&mut encrypted)?;
        encrypted.finish().map(drop)
    }
}

impl Identities {
    /// Reads files that `age-keygen` wrote. Errors: `Refused`.
    pub fn read(files: &[PathBuf]) -> Result<Identities, BackupError> {
        let mut keys = Vec::new();
        for file in files {
            for (number, line) in key_lines(file)? {
                keys.push(identity(&line).map_err(|why| refused(file, format_args!("line {number} {why}")))?);
            }
        }
        Ok(Identities(Arc::new(keys)))
    }

    /// Reads the header. Returns `None` if no key fits.
    pub(crate) fn decrypt(&self, input: Box<dyn Read>) -> io::Result<Option<Box<dyn Read>>> {
        let left = Rc::new(Cell::new(HEADER_BYTES_MAX));
        let input = BufReader::new(LimitedInput { input, left: Rc::clone(&left) });
        let keys = self.0.iter().map(|key| key.as_ref() as &dyn age::Identity);
        let decrypted = Decryptor::new_buffered(input).and_then(|decryptor| decryptor.decrypt(keys));
        left.set(usize::MAX);
        match decrypted {
            Ok(plain) => Ok(Some(Box::new(plain))),
            Err(DecryptError::NoMatchingKeys) => Ok(None),
            Err(DecryptError::Io(error)) => Err(error),
            Err(_) => Err(io::Error::other("its header is not a sound one of age")),
        }
    }
}

/// Ends after a number of bytes that can be raised later.
struct LimitedInput {
    input: Box<dyn Read>,
    left: Rc<Cell<usize>>,
}

impl Read for LimitedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.input.by_ref().take(self.left.get() as u64).read(buffer)?;
        self.left.set(self.left.get() - len);
        Ok(len)
    }
}

fn refused(file: &Path, why: impl fmt::Display) -> BackupError {
    BackupError::Refused(format!("{}: {why}", file.display()))
}

/// The lines that are neither empty nor comments, with their numbers. No error shows a line: it may be a private key.
fn key_lines(file: &Path) -> Result<Vec<(usize, String)>, BackupError> {
    let text = TypedFile::read(file).and_then(|typed| typed.text()).map_err(|error| refused(file, error))?;
    let numbered = (1..).zip(text.lines().map(|line| line.trim().to_owned()));
    let lines: Vec<_> = numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
    if lines.is_empty() { Err(refused(file, "it has no key")) } else { Ok(lines) }
}

fn recipient(line: &str) -> Result<AnyRecipient, &'static str> {
    if line.starts_with("AGE-SECRET-KEY-") {
        return Err("is a private key; keep it elsewhere, and give the output of `age-keygen -y`");
    }
    if let Ok(key) = line.parse::<pq::Recipient>() {
        return Ok(Box::new(key));
    }
    match line.parse::<x25519::Recipient>() {
        Ok(key) if !has_low_order(&key) => Ok(Box::new(key)),
        _ => Err("is no public key of age, as `age-keygen -y` prints it"),
    }
}

fn has_low_order(key: &x25519::Recipient) -> bool {
    let text = key.to_string();
    let digits = text.chars().skip("age1".len()).filter_map(|digit| BECH32_DIGITS.find(digit));
    let mut bits: Vec<usize> = digits.flat_map(|digit| [4, 3, 2, 1, 0].map(|bit| digit >> bit & 1)).take(256).collect();
    if let Some(highest) = bits.get_mut(248) {
        *highest = 0;
    }
    let bytes = bits.chunks(8).map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | bit));
    LOW_ORDER_POINTS.contains(&bytes.map(|byte| format!("{byte:02x}")).collect::<String>().as_str())
}

fn identity(line: &str) -> Result<AnyIdentity, &'static str> {
    if let Ok(key) = line.parse::<pq::Identity>() {
        return Ok(Box::new(key));
    }
    match line.parse::<x25519::Identity>() {
        Ok(key) => Ok(Box::new(key)),
        Err(_) if line.starts_with("age1") => Err("is a public key; give the file that `age-keygen` wrote"),
        Err(_) => Err("is no private key of age; passphrases, plugins and SSH keys are not supported"),
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipients({:08x})", self.fingerprint)
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identities({})", self.0.len())
    }
}
