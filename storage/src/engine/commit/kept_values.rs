//! Counts the values that a frame loads for puts that keep their value, and which are therefore small in the WAL.

use crate::model::error::Error;
use crate::model::request::{Op, Put, PutValue};
use crate::model::types::RevisionPair;
use crate::mvcc::apply::command::Command;
use crate::mvcc::read::Sources;

/// The most bytes that the puts of one transaction may keep, in all its branches.
const TXN_BYTES_MAX: usize = 64 << 20;

/// The bytes of the values that a command may keep. Errors: `RequestTooLarge`, `Io`, `Corrupt`.
pub(super) fn kept_bytes(sources: &Sources, command: &Command) -> Result<usize, Error> {
    match command {
        Command::Put(put) => kept_by(sources, put),
        Command::Txn(txn, _) => {
            let ops = txn.with_nested().flat_map(|txn| txn.success.iter().chain(&txn.failure));
            let kept = ops.map(|op| if let Op::Put(put) = op { kept_by(sources, put) } else { Ok(0) });
            let size = kept.sum::<Result<usize, Error>>()?;
            if size > TXN_BYTES_MAX { Err(Error::RequestTooLarge { size, limit: TXN_BYTES_MAX }) } else { Ok(size) }
        }
        _ => Ok(0),
    }
}

fn kept_by(sources: &Sources, put: &Put) -> Result<usize, Error> {
    if put.value != PutValue::Keep {
        return Ok(0);
    }
    Ok(sources.get_live(put.key.bytes(), RevisionPair::MAX)?.map_or(0, |found| found.numbers().value_len))
}
