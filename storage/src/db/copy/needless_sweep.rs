//! Spares an imported database file its first sweep, which would visit every version and mostly find nothing.

use crate::db::Db;
use crate::db::schema::meta::Meta;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

impl Db {
    /// Moves the sweep's cursor to the compacted revision if no version is left to delete below it. The file must keep
    /// no history. Errors: `NoSpace`, `Io`, `Corrupt`.
    pub(crate) fn skip_needless_sweep(&self) -> Result<(), Error> {
        let reader = self.reader()?;
        assert!(reader.kept().is_none(), "the sweep of kept history also moves rows");
        let compacted = reader.applied().compacted;
        if compacted <= Revision::FIRST || (reader.old_data_bytes() > 0 && reader.hidden_by(compacted)?.0 > 0) {
            return Ok(());
        }

        self.reserve_sweep(1)?;
        self.commit(|txn, before| {
            let after = Meta { cursor: RevisionPair { main: compacted, sub: 0 }, ..*before };
            after.write(txn.redb).map(|()| (after, ()))
        })
    }
}
