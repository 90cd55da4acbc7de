//! The branch that each transaction takes. The planner usually chooses and logs it, so that a replay can reuse it.

use serde::{Deserialize, Serialize};

use crate::model::error::Error;
use crate::model::request::{Op, Txn};

/// Whether the conditions held, for each executed transaction: the outermost first, then the nested ones in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Branches(Vec<bool>);

/// The branches that are still to be taken.
pub(crate) struct Taken<'a>(std::slice::Iter<'a, bool>);

impl Branches {
    /// Records the branch of the next transaction and returns its operations.
    pub(crate) fn take<'t>(&mut self, txn: &'t Txn, succeeded: bool) -> &'t [Op] {
        self.0.push(succeeded);
        branch(txn, succeeded)
    }

    /// Iterates over the branches, starting with the outermost transaction.
    pub(crate) fn taken(&self) -> Taken<'_> {
        Taken(self.0.iter())
    }

    /// How many transactions are executed.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

impl Taken<'_> {
    /// Returns whether the next transaction's conditions held, and the operations of that branch. Errors: `Corrupt` if
    /// no branch is recorded for it.
    pub(crate) fn branch<'t>(&mut self, txn: &'t Txn) -> Result<(bool, &'t [Op]), Error> {
        let succeeded = *self.0.next().ok_or_else(|| Error::corrupt("log", "a transaction without its branch"))?;
        Ok((succeeded, branch(txn, succeeded)))
    }
}

fn branch(txn: &Txn, succeeded: bool) -> &[Op] {
    if succeeded { &txn.success } else { &txn.failure }
}
