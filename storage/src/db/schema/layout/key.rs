//! Encodes the row keys of `index` and `changes`, so that redb's byte order is the order that MVCC reads need.
//!
//! `index` sorts by user key, and within a key by revision, newest first. `changes` sorts by revision, oldest first.
//!
//! A row key of `index` is a *prefix* and an inverted revision pair. The prefix is the user key, with each 0x00 escaped
//! as 0x00 0xFF, and the terminator 0x00 0x01. The terminator sorts below any byte that a longer user key could have
//! there, so all rows of `a` precede those of `a\0` and `ab`.

use std::borrow::Cow;

use bytes::Bytes;

use super::names::Hex;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Revision, RevisionPair};

/// Terminates an escaped key.
const END: [u8; 2] = [0x00, 0x01];
/// The last byte of `END`, plus one.
const AFTER_END: u8 = 0x02;
/// The length of an encoded revision pair.
pub(crate) const PAIR_BYTES: usize = 16;
const CHUNK_KEY_BYTES: usize = PAIR_BYTES + 4;

/// The escaped key and its terminator. All rows of this key in `index`, and no others, start with this prefix.
pub(crate) fn key_prefix(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + END.len() + PAIR_BYTES);
    if has_zero(key) {
        for &byte in key {
            out.push(byte);
            if byte == 0 {
                out.push(0xFF);
            }
        }
    } else {
        out.extend_from_slice(key);
    }
    out.extend_from_slice(&END);
    out
}

/// A bound that sorts above every row with this prefix, and below every row of the next user key.
pub(crate) fn after_key(prefix: &[u8]) -> Vec<u8> {
    let mut out = prefix.to_vec();
    out.pop();
    out.push(AFTER_END);
    out
}

/// The row key in `index` for the user key with this prefix and the revision pair `at`.
pub(crate) fn index_key(prefix: &[u8], at: RevisionPair) -> Vec<u8> {
    let mut out = Vec::with_capacity(prefix.len() + PAIR_BYTES);
    out.extend_from_slice(prefix);
    with_pair(out, at)
}

/// Like `index_key`, for a user key.
pub(crate) fn index_key_of(key: &[u8], at: RevisionPair) -> Vec<u8> {
    with_pair(key_prefix(key), at)
}

fn with_pair(mut out: Vec<u8>, at: RevisionPair) -> Vec<u8> {
    out.extend_from_slice(&(!at.main.0).to_be_bytes());
    out.extend_from_slice(&(!at.sub).to_be_bytes());
    out
}

/// Splits a row key of `index` into its prefix and the revision pair of the row's oldest version.
#[inline]
pub(crate) fn split_index_key(key: &[u8]) -> Result<(&[u8], RevisionPair), Error> {
    let corrupt = || Error::corrupt("index", format!("the row with the bytes {} has no revision", Hex(key)));
    let (prefix, pair) = key.split_last_chunk::<PAIR_BYTES>().ok_or_else(corrupt)?;
    let mut reader = Fields::new("index", pair);
    let at = RevisionPair { main: Revision(!reader.i64()?), sub: !reader.i64()? };
    if prefix.ends_with(&END) && at.main.0 >= 0 && at.sub >= 0 { Ok((prefix, at)) } else { Err(corrupt()) }
}

/// Decodes the user key from a prefix.
pub(crate) fn unescape(prefix: &[u8]) -> Result<Bytes, Error> {
    Ok(unescaped(prefix)?.into_owned().into())
}

/// Like `unescape`, and without a copy for most keys.
#[inline]
pub(crate) fn unescaped(prefix: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let corrupt = || Error::corrupt("index", format!("the key with the bytes {} is not escaped", Hex(prefix)));
    let mut rest = prefix.strip_suffix(&END).ok_or_else(corrupt)?;
    if !has_zero(rest) {
        return Ok(Cow::Borrowed(rest));
    }
    let mut key = Vec::with_capacity(rest.len());
    while let Some((&byte, tail)) = rest.split_first() {
        key.push(byte);
        rest = if byte == 0 { tail.strip_prefix(&[0xFF]).ok_or_else(corrupt)? } else { tail };
    }
    Ok(Cow::Owned(key))
}

/// Tests every byte, so that the compiler uses vector instructions.
#[inline]
fn has_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(false, |found, byte| found | (*byte == 0))
}

/// The row key in `changes` of the version at `at`.
pub(crate) fn change_key(at: RevisionPair) -> [u8; PAIR_BYTES] {
    let mut out = [0; PAIR_BYTES];
    let (main, sub) = out.split_at_mut(PAIR_BYTES / 2);
    main.copy_from_slice(&at.main.0.to_be_bytes());
    sub.copy_from_slice(&at.sub.to_be_bytes());
    out
}

/// Decodes a row key that `change_key` has made.
pub(crate) fn read_change_key(key: &[u8]) -> Result<RevisionPair, Error> {
    let mut reader = Fields::new("history", key);
    let at = RevisionPair { main: Revision(reader.i64()?), sub: reader.i64()? };
    reader.end()?;
    Ok(at)
}

/// The row key in `changes` of a further chunk of the value at `at`. Such chunks are numbered from 1.
pub(crate) fn chunk_key(at: RevisionPair, number: u32) -> [u8; CHUNK_KEY_BYTES] {
    let mut out = [0; CHUNK_KEY_BYTES];
    let (pair, last) = out.split_at_mut(PAIR_BYTES);
    pair.copy_from_slice(&change_key(at));
    last.copy_from_slice(&number.to_be_bytes());
    out
}

/// True for the row key of a further chunk, and false for that of a version's first row.
pub(crate) fn is_chunk(key: &[u8]) -> bool {
    key.len() == CHUNK_KEY_BYTES
}

/// Decodes any row key of `changes` into the revision pair and the number of the chunk, which is 0 for the first row.
pub(crate) fn read_revision_key(key: &[u8]) -> Result<(RevisionPair, u32), Error> {
    match key.split_first_chunk::<PAIR_BYTES>() {
        Some((pair, number)) if is_chunk(key) => {
            let mut reader = Fields::new("history", number);
            Ok((read_change_key(pair)?, reader.u32()?))
        }
        _ => Ok((read_change_key(key)?, 0)),
    }
}
