//! The bytes of an incremental, before compression.
//!
//! ```text
//! object   "STERNCHG" format:4 secret:32 from to time previous-tag confirmed
//!          list(time revision) list(lease ttl) optional(tables) list(change) CRC-32:4
//! tables   is-whole:1 list(lease ttl) list(lease) access-revision optional(access)
//! access   is-enabled:1 revision list(name optional(password) list(role)) list(name list(kind:4 key range-end))
//! change   revision sub key optional(create-revision version lease value)
//! ```
//!
//! A number has 8 bytes unless stated, and is little-endian. A list or a string of bytes begins with its length. An
//! optional part begins with the byte 0 or 1. The highest bit of access-revision is set if authentication is on.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use storage::access::{Access, PasswordHash, Permission, Role, User};
use storage::{Change, ChangeKind, LeaseId, Revision, RevisionPair};

use super::FORMAT;
use super::incremental::{Incremental, LeaseTtls, TableChanges};
use super::timeline::{RevisionTag, TimelineSecret};
use crate::format::point::Point;

const MAGIC: &[u8; 8] = b"STERNCHG";
const AUTH_ENABLED_BIT: u64 = 1 << 63;

impl Incremental {
    pub(crate) fn encode(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut summed = SummedOutput { out, checksum: crc32fast::Hasher::new() };
        let out = &mut summed;
        out.write_all(MAGIC)?;
        out.write_all(&FORMAT.to_le_bytes())?;
        out.write_all(&self.secret.0)?;
        push_numbers(out, &[self.from.0, self.end.revision.0, self.end.time_ms.cast_signed()])?;
        push_numbers(out, &[self.previous_tag.0.cast_signed(), self.confirmed.0])?;
        push_list(out, &self.marks, |out, (time_ms, revision)| {
            push_numbers(out, &[time_ms.cast_signed(), revision.0])
        })?;
        push_leases(out, &self.named_leases)?;
        push_optional(out, self.tables.as_ref(), push_tables)?;
        push_list(out, &self.changes, |out, change| push_change(out, change))?;
        summed.out.write_all(&summed.checksum.finalize().to_le_bytes())
    }

    /// Keys and values share the memory of `bytes`. The error says what is wrong.
    pub(crate) fn decode(bytes: Bytes) -> Result<Incremental, String> {
        let incremental = Incremental::decode_selection(bytes)?;
        match incremental.first_missing_revision() {
            Some(revision) => Err(format!("it lacks revision {revision}")),
            None => Ok(incremental),
        }
    }

    /// As `decode`, for an incremental that has the changes of some keys only.
    pub(crate) fn decode_selection(mut bytes: Bytes) -> Result<Incremental, String> {
        let stored_checksum = bytes.split_off(bytes.len().saturating_sub(4));
        let checksum = crc32fast::hash(&bytes);
        let input = &mut IncrementalInput(bytes);
        if input.array() != Some(*MAGIC) {
            return Err("it is no piece".to_owned());
        }
        if let Some(format) = input.array().map(u32::from_le_bytes).filter(|format| *format != FORMAT) {
            return Err(format!("it has format {format}, and this release reads format {FORMAT}"));
        }
        if stored_checksum[..] != checksum.to_le_bytes() {
            return Err("it does not match its checksum".to_owned());
        }
        input.incremental().filter(|_| input.0.is_empty()).ok_or_else(|| "its contents are malformed".to_owned())
    }
}

struct SummedOutput<'a> {
    out: &'a mut dyn Write,
    checksum: crc32fast::Hasher,
}

impl Write for SummedOutput<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.checksum.update(bytes);
        self.out.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn push_numbers(out: &mut dyn Write, numbers: &[i64]) -> io::Result<()> {
    numbers.iter().try_for_each(|number| out.write_all(&number.to_le_bytes()))
}

fn push_bytes(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&(bytes.len() as u64).to_le_bytes())?;
    out.write_all(bytes)
}

fn push_list<T>(
    out: &mut dyn Write,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    push: impl Fn(&mut dyn Write, T) -> io::Result<()>,
) -> io::Result<()> {
    let mut items = items.into_iter();
    out.write_all(&(items.len() as u64).to_le_bytes())?;
    items.try_for_each(|item| push(out, item))
}

fn push_optional<T>(
    out: &mut dyn Write,
    item: Option<T>,
    push: impl Fn(&mut dyn Write, T) -> io::Result<()>,
) -> io::Result<()> {
    out.write_all(&[u8::from(item.is_some())])?;
    item.map_or(Ok(()), |item| push(out, item))
}

fn push_leases(out: &mut dyn Write, leases: &LeaseTtls) -> io::Result<()> {
    push_list(out, leases, |out, (id, ttl)| push_numbers(out, &[id.0, *ttl]))
}

fn push_tables(out: &mut dyn Write, tables: &TableChanges) -> io::Result<()> {
    out.write_all(&[u8::from(tables.is_whole)])?;
    push_leases(out, &tables.granted)?;
    push_list(out, &tables.ended, |out, id| push_numbers(out, &[id.0]))?;
    let switch = if tables.is_auth_enabled { AUTH_ENABLED_BIT } else { 0 };
    push_numbers(out, &[(tables.access_revision | switch).cast_signed()])?;
    push_optional(out, tables.access.as_deref(), push_access)
}

fn push_access(out: &mut dyn Write, access: &Access) -> io::Result<()> {
    out.write_all(&[u8::from(access.is_enabled())])?;
    push_numbers(out, &[access.revision().cast_signed()])?;
    push_list(out, Vec::from_iter(access.users()), |out, (name, user)| {
        push_bytes(out, name.as_bytes())?;
        push_optional(out, user.password.as_ref(), |out, password| push_bytes(out, &password.0))?;
        push_list(out, &user.roles, |out, role| push_bytes(out, role.as_bytes()))
    })?;
    push_list(out, Vec::from_iter(access.roles()), |out, (name, role)| {
        push_bytes(out, name.as_bytes())?;
        push_list(out, role.permissions(), |out, permission| {
            out.write_all(&permission.kind.to_le_bytes())?;
            push_bytes(out, &permission.key)?;
            push_bytes(out, &permission.range_end)
        })
    })
}

/// Tags hash these bytes too.
pub(crate) fn push_change(out: &mut dyn Write, change: &Change) -> io::Result<()> {
    push_numbers(out, &[change.at.main.0, change.at.sub])?;
    push_bytes(out, &change.key)?;
    let ChangeKind::Put { create, version, lease, value } = &change.kind else { return out.write_all(&[0]) };
    out.write_all(&[1])?;
    push_numbers(out, &[create.0, *version, *lease])?;
    push_bytes(out, value)
}

/// The bytes that are left. Each method returns `None` if they are malformed.
struct IncrementalInput(Bytes);

impl IncrementalInput {
    fn take(&mut self, len: usize) -> Option<Bytes> {
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    fn array<const LEN: usize>(&mut self) -> Option<[u8; LEN]> {
        self.take(LEN)?.first_chunk().copied()
    }

    fn number(&mut self) -> Option<i64> {
        self.array().map(i64::from_le_bytes)
    }

    fn unsigned(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn revision(&mut self) -> Option<Revision> {
        self.number().filter(|number| (0..i64::MAX / 2).contains(number)).map(Revision)
    }

    fn flag(&mut self) -> Option<bool> {
        self.array().filter(|[byte]| *byte <= 1).map(|[byte]| byte == 1)
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.unsigned()?.try_into().ok()?;
        self.take(len)
    }

    fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.into()).ok()
    }

    /// A false length allocates nothing, because collecting ends at the first missing item.
    fn list<T, L: FromIterator<T>>(&mut self, item: impl Fn(&mut IncrementalInput) -> Option<T>) -> Option<L> {
        (0..self.unsigned()?).map(|_| item(self)).collect()
    }

    fn optional<T>(&mut self, item: impl Fn(&mut IncrementalInput) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { item(self).map(Some) } else { Some(None) }
    }

    fn leases(&mut self) -> Option<LeaseTtls> {
        self.list(|input| Some((LeaseId(input.number()?), input.number()?)))
    }

    fn incremental(&mut self) -> Option<Incremental> {
        Some(Incremental {
            secret: TimelineSecret(self.array()?),
            from: self.revision()?,
            end: Point { revision: self.revision()?, time_ms: self.unsigned()? },
            previous_tag: RevisionTag(self.unsigned()?),
            confirmed: self.revision()?,
            marks: self.list(|input| Some((input.unsigned()?, input.revision()?)))?,
            named_leases: self.leases()?,
            tables: self.optional(IncrementalInput::tables)?,
            changes: self.list(|input| input.change().map(Arc::new))?,
        })
    }

    fn tables(&mut self) -> Option<TableChanges> {
        let is_whole = self.flag()?;
        let granted = self.leases()?;
        let ended = self.list(|input| input.number().map(LeaseId))?;
        let revision_and_switch = self.unsigned()?;
        Some(TableChanges {
            is_whole,
            granted,
            ended,
            access_revision: revision_and_switch & !AUTH_ENABLED_BIT,
            is_auth_enabled: revision_and_switch & AUTH_ENABLED_BIT != 0,
            access: self.optional(IncrementalInput::access)?.map(Arc::new),
        })
    }

    fn access(&mut self) -> Option<Access> {
        let is_enabled = self.flag()?;
        let revision = self.unsigned()?;
        let users: Vec<_> = self.list(|input| Some((input.text()?, input.user()?)))?;
        let roles: Vec<_> =
            self.list(|input| Some((input.text()?, Role::new(input.list(IncrementalInput::permission)?))))?;
        Some(Access::new(is_enabled, revision, users, roles))
    }

    fn user(&mut self) -> Option<User> {
        let password = self.optional(IncrementalInput::bytes)?.map(|hash| PasswordHash(Bytes::copy_from_slice(&hash)));
        Some(User::new(password, self.list(IncrementalInput::text)?))
    }

    fn permission(&mut self) -> Option<Permission> {
        Some(Permission { kind: i32::from_le_bytes(self.array()?), key: self.bytes()?, range_end: self.bytes()? })
    }

    fn change(&mut self) -> Option<Change> {
        let at = RevisionPair { main: self.revision()?, sub: self.number()? };
        let key = self.bytes()?;
        let put = self.optional(|input| {
            let create = input.revision()?;
            Some(ChangeKind::Put { create, version: input.number()?, lease: input.number()?, value: input.bytes()? })
        })?;
        Some(Change { key, at, kind: put.unwrap_or(ChangeKind::Tombstone) })
    }
}
