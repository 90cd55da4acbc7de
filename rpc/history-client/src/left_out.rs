//! The reasons why an undo leaves a key out, and the lines that count such keys.

use std::fmt;

use bytes::Bytes;
use objects::escaped_line;

use super::key_place::{Ephemeral, KeyPlace};
use super::{KeySelection, UndoPlan};

/// Up to this many keys are listed one by one, if the user may have expected them back.
const LISTED_MAX: usize = 3;

/// Why a key is not written. It prints as the words behind the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeftOutReason {
    Event,
    Lease,
    Repaired,
    /// The key was attached to a lease.
    Leased,
    /// A Job or a pod that was cleaned up.
    Finished,
    /// With the kind and name of an owner that outlived the object.
    OwnerLived(String),
    /// With the kind and name of the controller.
    Controlled(String),
    /// With the kinds and names of the owners.
    OwnerGone(String),
    /// With the key of its namespace or definition.
    ContainerGone(Bytes),
    Unreadable,
    NameTaken,
    OtherVersion,
}

impl From<Ephemeral> for LeftOutReason {
    fn from(kind: Ephemeral) -> LeftOutReason {
        match kind {
            Ephemeral::Event => LeftOutReason::Event,
            Ephemeral::Lease => LeftOutReason::Lease,
        }
    }
}

impl fmt::Display for LeftOutReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LeftOutReason::Event => f.write_str("an event"),
            LeftOutReason::Lease => f.write_str("a lease"),
            LeftOutReason::Repaired => f.write_str("the apiserver repairs it"),
            LeftOutReason::Leased => f.write_str("it had a lease"),
            LeftOutReason::Finished => f.write_str("it had finished"),
            LeftOutReason::OwnerLived(owner) => write!(f, "it was removed while its owner {owner} lived"),
            LeftOutReason::Controlled(owner) => write!(f, "{owner} controls it"),
            LeftOutReason::OwnerGone(owners) => write!(f, "its owner is gone: {owners}"),
            LeftOutReason::ContainerGone(key) => {
                write!(f, "it needs {}, which is deleted: undo that first", escaped_line(key))
            }
            LeftOutReason::Unreadable => {
                f.write_str("it cannot be read, so its uid, status and generation cannot be kept")
            }
            LeftOutReason::NameTaken => f.write_str("another object of this name is being deleted"),
            LeftOutReason::OtherVersion => f.write_str("it is stored in another version now"),
        }
    }
}

impl LeftOutReason {
    /// True if nothing is lost: Kubernetes makes the object again, or has no more use for it.
    fn is_routine(&self) -> bool {
        matches!(self, Self::Event | Self::Lease | Self::Repaired | Self::Controlled(_) | Self::Finished)
    }

    /// The words behind the number of keys that share a line.
    fn of_many(&self, kind: &str) -> String {
        match self {
            LeftOutReason::Event => "events".to_owned(),
            LeftOutReason::Lease => "leases".to_owned(),
            LeftOutReason::Repaired => format!("{kind}: the apiserver repairs them"),
            LeftOutReason::Leased => format!("{kind}: they had a lease"),
            LeftOutReason::Finished => format!("{kind}: they had finished"),
            LeftOutReason::OwnerLived(_) => format!("{kind}: they were removed while their owners lived"),
            LeftOutReason::Controlled(_) => format!("{kind}: a controller owns them"),
            LeftOutReason::OwnerGone(_) => format!("{kind}: their owners are gone"),
            LeftOutReason::ContainerGone(_) => format!("{kind}: their namespace or definition is deleted"),
            LeftOutReason::Unreadable => format!("{kind}: they cannot be read"),
            LeftOutReason::NameTaken => format!("{kind}: other objects of their names are being deleted"),
            LeftOutReason::OtherVersion => format!("{kind}: they are stored in another version now"),
        }
    }
}

impl UndoPlan {
    /// A line for each key that is left out.
    pub fn left_out_keys(&self) -> impl Iterator<Item = String> {
        self.left_out.iter().map(line_of_key)
    }

    /// A line for each type and reason, with the number of keys. A single key keeps its own line.
    pub fn left_out_lines(&self, selection: &KeySelection) -> Vec<String> {
        let mut groups = Vec::<(String, Vec<&(Bytes, LeftOutReason)>)>::new();
        for entry @ (key, why) in &self.left_out {
            let words = why.of_many(&KeyPlace::of(&selection.registry, key).kind);
            match groups.iter_mut().rev().find(|(known, _)| *known == words) {
                Some((_, entries)) => entries.push(entry),
                None => groups.push((words, vec![entry])),
            }
        }
        let lines = groups.into_iter().flat_map(|(words, entries)| match entries.as_slice() {
            [(_, why), _, ..] if why.is_routine() => vec![format!("{} {words}", entries.len())],
            [first, ..] if entries.len() > LISTED_MAX => {
                vec![format!("{} {words}; the first is {}", entries.len(), line_of_key(first))]
            }
            few => few.iter().copied().map(line_of_key).collect(),
        });
        lines.collect()
    }
}

fn line_of_key((key, why): &(Bytes, LeftOutReason)) -> String {
    format!("{}: {why}", escaped_line(key))
}

/// Why a key cannot be restored. It prints as the words behind the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    NotKept,
    /// The value at the moment is in a gap, but the last one is kept. With a revision before the deletion.
    OnlyLastKept(i64),
    Corrupt,
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LossReason::NotKept => f.write_str("its value is no longer kept; --backup URL may have it"),
            LossReason::OnlyLastKept(since) => write!(
                f,
                "its value at that moment is no longer kept; --deleted --since {since} restores its last value"
            ),
            LossReason::Corrupt => f.write_str(
                "its stored version is corrupt; --backup URL may have it, and `sternpost forget` of the key removes it",
            ),
        }
    }
}

impl LossReason {
    pub fn line(self, key: &[u8]) -> String {
        format!("{}: {self}", escaped_line(key))
    }
}
