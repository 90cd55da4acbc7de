//! The features that a database file uses, and the format that announces them.
//!
//! A release must refuse a file with a feature that it does not know. So every commit writes format 7, which lists the
//! features by name. In the earlier formats, the number itself announces them.
//!
//! | format | the file has |
//! |---|---|
//! | 3 | no feature |
//! | 4 | users or roles |
//! | 5 | kept history; perhaps users |
//! | 6 | value files; perhaps users; kept history if the row `keeps` says so |
//! | 7 | the features in the row `features` |
//!
//! ```text
//! format     number u32
//! keeps      1 or 0, u8                               (read only in format 6)
//! features   per feature: length u32 · name
//! ```
//!
//! A new feature needs a variant of [`Feature`], a name, and an entry in `Feature::ALL`. The first commit that uses it
//! adds it to `Meta::features`. A defragmentation, a salvage and a transfer then pass it on.

use std::fmt;

use redb::{ReadableTable, Table};

use super::meta::Meta;
use super::meta_rows::{read_row, write_row};
use crate::db::Db;
use crate::db::schema::layout::Quoted;
use crate::model::error::Error;
use crate::model::fields::Fields;

const PLAIN_FORMAT: u32 = 3;
const ACCESS_FORMAT: u32 = 4;
const KEPT_HISTORY_FORMAT: u32 = 5;
const VALUE_FILES_FORMAT: u32 = 6;
/// The format that lists its features by name, and the only one that this release writes.
pub(crate) const NAMED_FORMAT: u32 = 7;

/// Something in a database file that a release must know before it may open the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Users or roles. A release without them would serve the keys to everybody.
    Access,
    /// Versions below the compacted revision. A release without them would sweep the kept history away.
    KeptHistory,
    /// Rows that point to values in the WAL. A release without them would reuse those segments.
    ValueFiles,
    /// Values that are compressed, or are deltas. A release without them would take their rows for corruption.
    CompressedValues,
    /// Rows that point to values in a member's Raft log. A release without them would reuse those segments.
    MemberValueFiles,
    /// Rows of the index in the table `kept_index`. A release without it would miss those versions.
    KeptIndex,
    /// The mark of a recovery. A release without it would give out the revisions of lost writes again.
    PendingRaise,
    /// Kept history to which a server's rule applies. A release without it would give out what the sweep has not
    /// removed yet, and take a row without its value for corruption.
    VersionRule,
    /// Commands in the WAL that are marked as an undo's. A release without them would take them for corruption.
    UndoMarks,
    /// The store follows an etcd. A release without it would take writes, and expire the source's leases.
    Replica,
    /// Stands for any feature without a format number.
    #[cfg(test)]
    Trial,
}

impl Feature {
    const ALL: &[Feature] = &[
        Feature::Access,
        Feature::KeptHistory,
        Feature::ValueFiles,
        Feature::CompressedValues,
        Feature::MemberValueFiles,
        Feature::KeptIndex,
        Feature::PendingRaise,
        Feature::VersionRule,
        Feature::UndoMarks,
        Feature::Replica,
        #[cfg(test)]
        Feature::Trial,
    ];

    /// The stored name. It never changes.
    fn name(self) -> &'static str {
        match self {
            Feature::Access => "access",
            Feature::KeptHistory => "kept-history",
            Feature::ValueFiles => "value-files",
            Feature::CompressedValues => "compressed-values",
            Feature::MemberValueFiles => "member-value-files",
            Feature::KeptIndex => "kept-index",
            Feature::PendingRaise => "pending-raise",
            Feature::VersionRule => "version-rule",
            Feature::UndoMarks => "undo-marks",
            Feature::Replica => "replica",
            #[cfg(test)]
            Feature::Trial => "trial",
        }
    }

    /// The first format that could announce this feature.
    fn first_format(self) -> u32 {
        match self {
            Feature::Access => ACCESS_FORMAT,
            Feature::KeptHistory => KEPT_HISTORY_FORMAT,
            Feature::ValueFiles => VALUE_FILES_FORMAT,
            Feature::CompressedValues
            | Feature::MemberValueFiles
            | Feature::KeptIndex
            | Feature::PendingRaise
            | Feature::VersionRule
            | Feature::UndoMarks
            | Feature::Replica => NAMED_FORMAT,
            #[cfg(test)]
            Feature::Trial => NAMED_FORMAT,
        }
    }

    const fn bit(self) -> u64 {
        1 << self as u32
    }
}

/// A set of features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Features(u64);

impl Features {
    pub(crate) const NONE: Features = Features(0);

    pub(crate) fn has(self, feature: Feature) -> bool {
        self.0 & feature.bit() != 0
    }

    /// This set with the feature added or removed.
    pub(crate) fn with(self, feature: Feature, is_used: bool) -> Features {
        Features(if is_used { self.0 | feature.bit() } else { self.0 & !feature.bit() })
    }

    pub(crate) fn union(self, other: Features) -> Features {
        Features(self.0 | other.0)
    }

    /// True if rows point into a WAL of either kind.
    pub(crate) fn has_value_files(self) -> bool {
        self != self.without_value_files()
    }

    pub(crate) fn without_value_files(self) -> Features {
        self.with(Feature::ValueFiles, false).with(Feature::MemberValueFiles, false)
    }

    fn iter(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.iter().copied().filter(move |feature| self.has(*feature))
    }

    /// The lowest format that announces these features. Members of 0.9.0 expect that number in a transfer.
    pub(crate) fn lowest_format(self) -> u32 {
        self.iter().map(Feature::first_format).max().unwrap_or(PLAIN_FORMAT)
    }

    /// Writes the rows of `meta` that announce these features.
    pub(crate) fn write(self, table: &mut Table<'_, &'static [u8], &'static [u8]>) -> Result<(), Error> {
        write_row(table, "format", |out| out.extend(NAMED_FORMAT.to_be_bytes()))?;
        write_row(table, "features", |out| self.push_names(out))
    }

    pub(crate) fn push_names(self, out: &mut Vec<u8>) {
        for name in self.iter().map(Feature::name) {
            out.extend(u32::try_from(name.len()).expect("a name is a word or two").to_be_bytes());
            out.extend(name.as_bytes());
        }
    }
}

impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.iter().map(Feature::name).collect();
        if names.is_empty() { f.write_str("none") } else { f.write_str(&names.join(", ")) }
    }
}

/// A format as it is stored, perhaps by a newer release. Reading it fails only on corruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredFormat {
    pub(crate) number: u32,
    /// The known features. Formats 5 and 6 do not tell whether there are users.
    known: Features,
    unknown_names: Vec<Vec<u8>>,
}

impl StoredFormat {
    /// Reads the rows of `meta` that announce features. Errors: `Corrupt`, `Io`.
    pub(crate) fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<StoredFormat, Error> {
        let number = read_row(table, "format", |fields| fields.u32())?;
        let only = |feature| Features::NONE.with(feature, true);
        let known = match number {
            0..=2 => return Err(Error::corrupt("meta", format!("no release wrote format {number}"))),
            ACCESS_FORMAT => only(Feature::Access),
            KEPT_HISTORY_FORMAT => only(Feature::KeptHistory),
            VALUE_FILES_FORMAT => {
                let keeps_history = read_row(table, "keeps", |fields| fields.u8())? != 0;
                only(Feature::ValueFiles).with(Feature::KeptHistory, keeps_history)
            }
            NAMED_FORMAT => return read_row(table, "features", |names| StoredFormat::with_names(number, names)),
            _ => Features::NONE,
        };
        Ok(StoredFormat { number, known, unknown_names: Vec::new() })
    }

    /// Takes all that is left in `names`. Errors: `Corrupt`.
    pub(crate) fn with_names(number: u32, names: &mut Fields<'_>) -> Result<StoredFormat, Error> {
        let mut format = StoredFormat { number, known: Features::NONE, unknown_names: Vec::new() };
        while number == NAMED_FORMAT && !names.is_empty() {
            let len = names.u32()?;
            let name = names.take(len.into())?;
            match Feature::ALL.iter().find(|feature| feature.name().as_bytes() == name) {
                Some(feature) => format.known = format.known.with(*feature, true),
                None => format.unknown_names.push(name.to_vec()),
            }
        }
        Ok(format)
    }

    /// The features, if this release knows the format and all of them. Errors: `Io`, which begins with `doing`.
    pub(crate) fn features(&self, doing: &str) -> Result<Features, Error> {
        let names: Vec<String> = self.unknown_names.iter().map(|name| Quoted(name).to_string()).collect();
        let obstacle = match names.as_slice() {
            _ if self.number > NAMED_FORMAT => {
                format!("it has format {}, this release reads formats up to {NAMED_FORMAT}", self.number)
            }
            [] => return Ok(self.known),
            [name] => format!("it uses the feature {name}, which this release does not know"),
            names => format!("it uses the features {}, which this release does not know", names.join(", ")),
        };
        Err(Error::NewerFormat { doing: doing.into(), obstacle })
    }
}

impl Db {
    /// Adds features, in one durable commit. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn announce(&self, features: Features) -> Result<(), Error> {
        self.commit(|txn, before| {
            let meta = Meta { features: before.features.union(features), ..*before };
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}
