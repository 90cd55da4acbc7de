//! The reasons why an undo leaves a key out, and the lines that count such keys.

use std::fmt;

use bytes::Bytes;
use objects::keys::Ephemeral;
use objects::{EncryptionKey, escaped_line};

use super::addresses::UniqueAddress;
use super::leased::LeaseObjection;
use super::validation::ApiRefusal;
use crate::history::facts::{ActionKind, CLAIMS, ObjectFacts, Upkeep, VOLUMES};
use crate::history::key_parts::KeyParts;
use crate::pb;
use crate::{KeySelection, RevisionSet, UndoPlan};

/// Up to this many keys are listed one by one, if the user may have expected them back.
const LISTED_MAX: usize = 3;

/// Why a key is not written. It prints as the words behind the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeftOutReason {
    Event,
    Lease,
    Repaired,
    Leased(LeaseObjection),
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
    /// An opaque pod, Job or endpoint.
    MayBeRoutine,
    /// An opaque object that was deleted at about the time of one that comes back.
    MayBeDependent,
    /// An opaque namespace that lives.
    MayBeTerminating,
    /// An object with data, whose key another object has now.
    MadeAnew,
    /// The same for a claim, with the name of its old volume.
    ClaimMadeAgain(Option<String>),
    /// The write would change the binding of a claim or a volume.
    Rebound,
    /// With the namespace and name of the Service that uses the address.
    AddressTaken(UniqueAddress, String),
    RetiredKey(EncryptionKey),
    Plaintext,
    /// With what later writes did to the same fields.
    Conflict(String),
    Refused(ApiRefusal),
    /// The undo would delete a namespace, a definition, a volume, a claim, or an owner of one.
    ContainsData,
    /// With the number of the Helm release's record that stays.
    NewerRelease(u64),
    /// The record would go back into the middle of a run of Helm.
    UnfinishedRelease,
    /// With the key of an object whose chosen change stays.
    MayBeNeeded(Bytes),
    /// With the key of a volume claim that the workload needs.
    ClaimGone(Bytes),
    /// With the name of the volume whose data were deleted with its claim.
    Reclaimed(String),
    /// The undo would delete an object that this workload names. With the revisions that restore its earlier life.
    InUse(String, Option<RevisionSet>),
    /// With the revisions of the writes that an opaque object got before its deletion, if they are known.
    UnknownStart(Option<RevisionSet>),
}

impl ObjectFacts {
    /// The reason to leave the object to Kubernetes, unless the user names it.
    pub(super) fn why_left_out(&self, folder: &str, kind: ActionKind) -> Option<LeftOutReason> {
        Some(match self.upkeep(folder, kind)? {
            Upkeep::Ephemeral(Ephemeral::Event) => LeftOutReason::Event,
            Upkeep::Ephemeral(Ephemeral::Lease | Ephemeral::MasterLease) => LeftOutReason::Lease,
            Upkeep::Repaired => LeftOutReason::Repaired,
            Upkeep::Controlled(owner) => LeftOutReason::Controlled(owner),
        })
    }

    /// The reason why this object with data stays deleted, now that another has its key.
    pub(super) fn replacement(&self, folder: &str) -> LeftOutReason {
        match folder {
            CLAIMS => LeftOutReason::ClaimMadeAgain(self.volume.clone().filter(|name| !name.is_empty())),
            _ => LeftOutReason::MadeAnew,
        }
    }

    /// The reason not to write this version over a living one: it would part a claim from its volume.
    pub(super) fn binding_objection(&self, living: &ObjectFacts, folder: &str) -> Option<LeftOutReason> {
        let is_rebound = self.uid != living.uid || self.volume != living.volume || self.claim_uid != living.claim_uid;
        match folder {
            CLAIMS if self.uid != living.uid => Some(self.replacement(folder)),
            CLAIMS | VOLUMES if is_rebound => Some(LeftOutReason::Rebound),
            _ => None,
        }
    }
}

impl fmt::Display for LeftOutReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LeftOutReason::Event => f.write_str("an event"),
            LeftOutReason::Lease => f.write_str("a lease"),
            LeftOutReason::Repaired => f.write_str("the apiserver repairs it"),
            LeftOutReason::Leased(why) => why.fmt(f),
            LeftOutReason::Finished => f.write_str("it had finished"),
            LeftOutReason::OwnerLived(owner) => write!(f, "it was removed while its owner {owner} lived"),
            LeftOutReason::Controlled(owner) => write!(f, "{owner} controls it"),
            LeftOutReason::OwnerGone(owners) => write!(f, "its owner is gone: {owners}"),
            LeftOutReason::ContainerGone(key) => {
                write!(f, "it needs {}, which is deleted: undo that first", escaped_line(key))
            }
            LeftOutReason::Unreadable => {
                f.write_str("it cannot be read, so its uid, status and generation cannot be kept; --force writes it")
            }
            LeftOutReason::NameTaken => f.write_str("another object of this name is being deleted"),
            LeftOutReason::OtherVersion => f.write_str("it is stored in another version now"),
            LeftOutReason::MayBeRoutine => f.write_str(
                "it cannot be read, and may have finished or have a controller; name it, or add --force, to restore it",
            ),
            LeftOutReason::MayBeDependent => f.write_str(
                "it cannot be read, and may belong to an object that comes back; undo this key too, or add --force",
            ),
            LeftOutReason::MayBeTerminating => f.write_str(
                "it cannot be read, and may still be terminating; if kubectl says so, undo it once it is gone; otherwise add --force",
            ),
            LeftOutReason::MadeAnew => f.write_str(
                "it was deleted and made anew, and the new one stays; undo it with --to WHEN --changed to get the old data",
            ),
            LeftOutReason::ClaimMadeAgain(volume) => {
                let volume = volume.as_ref().map(|name| format!(" and its volume {}", escaped_line(name)));
                write!(
                    f,
                    "the claim was made again; for the old claim{}, delete the new one and undo with --to WHEN",
                    volume.unwrap_or_default()
                )
            }
            LeftOutReason::Rebound => f.write_str("the write would part a claim from its volume; --force writes it"),
            LeftOutReason::Conflict(later) => write!(f, "conflict: a later write {later}; --force overrides that"),
            LeftOutReason::Refused(why) => write!(f, "the apiserver would refuse it: {why}"),
            LeftOutReason::ContainsData => {
                f.write_str("other data may depend on it; delete it with kubectl, or add --force")
            }
            LeftOutReason::NewerRelease(number) => {
                write!(f, "revision {number} of this Helm release stays; undo that too, or use `helm rollback`")
            }
            LeftOutReason::UnfinishedRelease => {
                f.write_str("Helm was still at work then; undo its whole run, from the first write of this record")
            }
            LeftOutReason::MayBeNeeded(key) => {
                write!(f, "{} is not undone, and may need it; undo this key alone, or add --force", escaped_line(key))
            }
            LeftOutReason::ClaimGone(key) => write!(
                f,
                "its volume claim {} is gone; undo that key first, or add --force to start without its data",
                escaped_line(key)
            ),
            LeftOutReason::Reclaimed(volume) => write!(
                f,
                "the volume {volume} had the reclaim policy Delete, and its data is gone; make a new claim, or add --force \
                 if the disk still exists"
            ),
            LeftOutReason::InUse(workload, Some(revisions)) => write!(
                f,
                "{workload} uses it; undo the revisions {revisions} to get its earlier life back, or add --force to delete it"
            ),
            LeftOutReason::InUse(workload, None) => {
                write!(f, "{workload} uses it; undo that change first, or add --force to delete it")
            }
            LeftOutReason::UnknownStart(None) => {
                f.write_str("it cannot be read, and its deletion began earlier; undo it by name, as ns/NAME or crd/NAME")
            }
            LeftOutReason::UnknownStart(Some(writes)) => write!(
                f,
                "it cannot be read, and its last writes may be edits or the start of its deletion; undo this key with \
                 --to {} to keep them, or with --to {} to drop them",
 writes.last(), writes.first() - 1
            ),
            LeftOutReason::AddressTaken(address @ UniqueAddress::PodRange(_), address_user) => {
                write!(f, "its {address} belongs to the Node {address_user}; restart its kubelet to register it anew")
            }
            LeftOutReason::AddressTaken(address, address_user) => write!(
                f,
                "its {address} belongs to the Service {address_user}; free it and undo again, or apply this Service without it"
            ),
            LeftOutReason::RetiredKey(key) => write!(
                f,
                "it is encrypted with the key {key}, which its resource no longer uses; give the apiservers that key \
                 again, then add --force"
            ),
            LeftOutReason::Plaintext => {
                f.write_str("it is stored in plaintext, and its resource is encrypted now; --force writes it")
            }
        }
    }
}

impl LeftOutReason {
    /// True if nothing is lost: Kubernetes makes the object again, or has no more use for it.
    fn is_routine(&self) -> bool {
        matches!(self, Self::Event | Self::Lease | Self::Repaired | Self::Controlled(_) | Self::Finished)
    }

    /// True if a living object keeps the change that was to be undone.
    pub(super) fn keeps_change(&self) -> bool {
        matches!(
            self,
            Self::Conflict(_)
                | Self::Refused(_)
                | Self::ClaimGone(_)
                | Self::NewerRelease(_)
                | Self::UnfinishedRelease
                | Self::Unreadable
                | Self::OtherVersion
        )
    }

    /// True if another object has the key now.
    pub(super) fn is_replacement(&self) -> bool {
        matches!(self, Self::MadeAnew | Self::ClaimMadeAgain(_))
    }

    /// The words behind the number of keys that share a line. `None` if the undo falls short of its request without the
    /// key: then each is named.
    fn of_many(&self, kind: &str) -> Option<String> {
        Some(match self {
            LeftOutReason::Event => "events".to_owned(),
            LeftOutReason::Lease => "leases".to_owned(),
            LeftOutReason::Repaired => format!("{kind}: the apiserver repairs them"),
            LeftOutReason::Finished => format!("{kind}: they had finished"),
            LeftOutReason::OwnerLived(_) => format!("{kind}: they were removed while their owners lived"),
            LeftOutReason::Controlled(_) => format!("{kind}: a controller owns them"),
            LeftOutReason::OwnerGone(_) => format!("{kind}: their owners are gone"),
            _ => return None,
        })
    }

    fn is_withheld(&self) -> bool {
        self.of_many("").is_none()
    }
}

impl UndoPlan {
    /// A line for each key that the request covers, but that cannot be checked or written without harm.
    pub fn withheld_keys(&self) -> impl Iterator<Item = String> {
        self.left_out.iter().filter(|(_, why)| why.is_withheld()).map(line_of_key)
    }

    /// True if a later write stands in the way of a key, which `force` would override.
    pub fn has_conflict(&self) -> bool {
        self.left_out.iter().any(|(_, why)| matches!(why, LeftOutReason::Conflict(_)))
    }

    /// A line for each other key that is left out.
    pub fn left_out_keys(&self) -> impl Iterator<Item = String> {
        self.left_out.iter().filter(|(_, why)| !why.is_withheld()).map(line_of_key)
    }

    /// The same keys with a line for each type and reason, and their number. A single key keeps its own line.
    pub fn left_out_lines(&self, selection: &KeySelection) -> Vec<String> {
        let mut groups = Vec::<(String, Vec<&(Bytes, LeftOutReason)>)>::new();
        for entry @ (key, why) in &self.left_out {
            let Some(words) = why.of_many(&KeyParts::of(&selection.registry, key).kind) else { continue };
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
    /// The change is kept, but a compaction has dropped a value that its undo needs.
    ValueNotKept,
    /// The value at the moment is in a gap, but the last one is kept. With a revision before the deletion.
    OnlyLastKept(i64),
    Corrupt,
    /// The history of this key or folder begins only at this revision.
    Gap(i64),
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LossReason::NotKept => f.write_str("its value is no longer kept; --backup URL may have it"),
            LossReason::ValueNotKept => f.write_str(
                "value not kept; write it again, or add --backup URL. A compaction keeps a Secret's value only if it is \
                 encrypted at rest, or with --history-plaintext-secrets, and a plain key's only with --history-retention",
            ),
            LossReason::OnlyLastKept(since) => write!(
                f,
                "its value at that moment is no longer kept; --deleted --since {since} restores its last value"
            ),
            LossReason::Gap(begins) => write!(
                f,
                "what was changed or deleted there before revision {begins} is not kept; write it again, or add --backup URL"
            ),
            LossReason::Corrupt => f.write_str(
                "its stored version is corrupt; --backup URL may have it, and `sternpost forget` of the key removes it",
            ),
        }
    }
}

impl LossReason {
    /// For a change with a side whose value cannot be read.
    pub(super) fn of_unreadable(change: &pb::Change) -> LossReason {
        if change.before_is_not_kept || change.after_is_not_kept {
            LossReason::ValueNotKept
        } else {
            LossReason::Corrupt
        }
    }

    pub fn line(self, key: &[u8]) -> String {
        format!("{}: {self}", escaped_line(key))
    }
}
