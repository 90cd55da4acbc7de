//! The table `access`: users and roles as rows. A file has the table once there was a user or a role.
//!
//! ```text
//! "a"          → revision u64 · enabled u8 · revision when enabled u64
//! "r" · name   → per permission: kind u32 · key · end
//! "u" · name   → revision of the password u64 · has a password u8 · hash · per role: name
//! ```
//!
//! Bytes and names in a payload stand behind their length, a u64.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use redb::ReadableTable;

use super::layout;
use super::tables::{Sums, TableId};
use super::transaction::{DbTxn, Rows};
use crate::db::file::errors::InTable;
use crate::model::access::{Access, PasswordHash, Permission, Role, User};
use crate::model::error::Error;
use crate::model::fields::Fields;

const STATE: u8 = b'a';
const ROLE: u8 = b'r';
const USER: u8 = b'u';

/// Makes the table equal to `access`. Only rows that differ are written.
pub(crate) fn write(txn: &DbTxn<'_>, sums: &mut Sums, access: &Access) -> Result<(), Error> {
    let mut table = Rows::open(txn, TableId::Access, sums)?;
    let mut new = rows(access);
    let mut gone = Vec::new();
    for old in table.table.iter().in_table("access")? {
        let (key, old) = old.in_table("access")?;
        match new.get(key.value()) {
            None => gone.push(key.value().to_vec()),
            Some(row) if row == old.value() => drop(new.remove(key.value())),
            Some(_) => {}
        }
    }
    gone.iter().try_for_each(|key| table.remove(key).map(drop))?;
    new.iter().try_for_each(|(key, row)| table.put(key, row))?;
    table.close(sums);
    Ok(())
}

/// The bytes of all rows.
pub(crate) fn bytes(access: &Access) -> u64 {
    rows(access).iter().map(|(key, row)| (key.len() + row.len()) as u64).sum()
}

/// All rows, by key.
pub(crate) fn rows(access: &Access) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let state = row(STATE, "", |out| {
        out.extend(access.revision.to_be_bytes());
        out.push(u8::from(access.is_enabled()));
        out.extend(access.enabled_at.unwrap_or(0).to_be_bytes());
    });
    let roles = access.roles().map(|(name, role)| {
        row(ROLE, name, |out| {
            for permission in role.permissions() {
                out.extend(permission.kind.to_be_bytes());
                push_bytes(out, &permission.key);
                push_bytes(out, &permission.range_end);
            }
        })
    });
    let users = access.users().map(|(name, user)| {
        row(USER, name, |out| {
            out.extend(user.password_at.to_be_bytes());
            out.push(u8::from(user.password.is_some()));
            push_bytes(out, user.password.as_ref().map_or(&[], |hash| &hash.0));
            user.roles.iter().for_each(|role| push_bytes(out, role.as_bytes()));
        })
    });
    [state].into_iter().chain(roles).chain(users).collect()
}

/// Checks a row and adds it to `access`. Errors: `Corrupt`.
pub(crate) fn read_into(access: &mut Access, key: &[u8], row: &[u8]) -> Result<(), Error> {
    let mut fields = layout::unseal("access", key, row)?;
    match key {
        [STATE] => {
            access.revision = fields.u64()?;
            access.enabled_at = (fields.u8()? != 0).then_some(fields.u64()?);
        }
        [ROLE, name @ ..] => {
            let mut permissions = Vec::new();
            while !fields.is_empty() {
                let kind = fields.u32()?.cast_signed();
                permissions.push(Permission {
                    kind,
                    key: take_bytes(&mut fields)?,
                    range_end: take_bytes(&mut fields)?,
                });
            }
            access.roles.insert(text(name)?.into(), Arc::new(Role::new(permissions)));
        }
        [USER, name @ ..] => {
            let password_at = fields.u64()?;
            let password = (fields.u8()? != 0).then_some(PasswordHash(take_bytes(&mut fields)?));
            let mut roles = BTreeSet::new();
            while !fields.is_empty() {
                roles.insert(text(&take_bytes(&mut fields)?)?.to_owned());
            }
            access.users.insert(text(name)?.into(), Arc::new(User { password, roles, password_at }));
        }
        _ => return Err(Error::corrupt("access", format!("{} is of no known kind", layout::row_name("access", key)))),
    }
    fields.end()
}

fn row(kind: u8, name: &str, fill: impl FnOnce(&mut Vec<u8>)) -> (Vec<u8>, Vec<u8>) {
    let key = [&[kind], name.as_bytes()].concat();
    let row = layout::seal(&key, fill);
    (key, row)
}

fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u64).to_be_bytes());
    out.extend(bytes);
}

fn take_bytes(fields: &mut Fields<'_>) -> Result<Bytes, Error> {
    let len = fields.u64()?;
    fields.take(len).map(Bytes::copy_from_slice)
}

fn text(name: &[u8]) -> Result<&str, Error> {
    str::from_utf8(name).map_err(|_| Error::corrupt("access", "a name is no UTF-8"))
}
