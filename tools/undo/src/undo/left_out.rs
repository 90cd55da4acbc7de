//! The reasons why an undo leaves a key out, and the lines that count such keys.

use std::fmt;

use bytes::Bytes;
use objects::keys::{Ephemeral, may_be_secret};
use objects::{EncryptionKey, escaped_line};

use super::addresses::UniqueAddress;
use super::leased::LeaseObjection;
use super::reversal::CREATED_ANEW;
use super::validation::ApiRefusal;
use crate::history::facts::{ActionKind, CLAIMS, ObjectFacts, Upkeep, VOLUMES};
use crate::history::key_parts::KeyParts;
use crate::pb;
use crate::{KeySelection, RevisionSet, UndoPlan, UndoScope};

/// The most left-out keys of one type and reason that get a line each. A larger group gets one line with a count.
const LISTED_MAX: usize = 3;

/// Why a key is not written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeftOutReason {
    Event,
    Lease,
    Repaired,
    Leased(LeaseObjection),
    /// The object is a finished Job or pod, which was cleaned up.
    Finished,
    /// The object had an owner, but was not deleted with it, so its deletion counts as cleanup by Kubernetes. The text
    /// is the owner's kind and name.
    Owned(String),
    /// A controller owns the object and maintains it. The text is the controller's kind and name.
    Controlled(String),
    /// The object's owners, listed by kind and name, are gone.
    OwnerGone(String),
    /// Like `OwnerGone`, but the user has explicitly selected the object, so the undo counts as incomplete.
    Orphan(String),
    Excepted,
    /// Later writes have replaced the whole change, so nothing is left to undo. The text says what they did.
    Spared(String),
    /// The object's namespace or CRD is deleted or terminating. The field is the key of that namespace or CRD.
    ContainerGone(Bytes),
    Unreadable,
    NameTaken,
    OtherVersion,
    /// The object is an unreadable pod, Job or endpoint. It may have finished, or its controller may recreate it.
    MayBeRoutine,
    /// The object is opaque, and was written during a Helm operation that is being undone. It may or may not belong to
    /// that release.
    MayBeOfRelease,
    /// The object was deleted with its namespace, but lies below another apiserver's prefix.
    Elsewhere,
    /// The object is an opaque namespace that exists, and may still be terminating.
    MayBeTerminating,
    /// The PersistentVolumeClaim was deleted, and a new one has its key. The text is the name of the old claim's
    /// volume; `None` if that is unknown or the claim was unbound.
    ClaimMadeAgain(Option<String>),
    /// The write would change the binding of a claim or a volume.
    Rebound,
    /// Another Service or Node uses the address. The text is that object's namespace, if any, and name.
    AddressTaken(UniqueAddress, String),
    RetiredKey(EncryptionKey),
    Plaintext,
    /// Later writes have changed the same fields. The text says what they did.
    Conflict(String),
    Refused(ApiRefusal),
    /// The undo would delete a namespace, CRD, PersistentVolume or PersistentVolumeClaim, an owner of one, or an object
    /// outside this cluster's key prefix.
    ContainsData,
    /// The Helm release has a newer record that the undo does not change. The number is that record's Helm revision.
    NewerRelease(u64),
    /// The Helm release record would go back to a version that Helm wrote in the middle of an operation.
    UnfinishedRelease,
    /// The undo would delete this object or overwrite this Helm record, but another object may still need it, because
    /// that object's change cannot be undone. The field is the other object's key.
    MayBeNeeded(Bytes),
    /// The workload needs the volume claim with this key, which is gone.
    ClaimGone(Bytes),
    /// The data of the volume with this name was deleted with its claim.
    Reclaimed(String),
    /// The undo would delete an object that the named workload uses. Undoing the given revisions instead, if there are
    /// any, restores the object that had the key before.
    InUse(String, Option<RevisionSet>),
    /// The deleted object is unreadable, so its writes at these revisions may be edits or the start of its deletion.
    /// The undo cannot tell which version to restore.
    UnknownStart(RevisionSet),
}

impl ObjectFacts {
    /// Returns the reason why Kubernetes itself maintains this object, so that an undo skips it unless the user names
    /// it. Returns `None` if Kubernetes does not.
    pub(super) fn why_left_out(&self, folder: &str, kind: ActionKind) -> Option<LeftOutReason> {
        Some(match self.upkeep(folder, kind)? {
            Upkeep::Ephemeral(Ephemeral::Event) => LeftOutReason::Event,
            Upkeep::Ephemeral(Ephemeral::Lease | Ephemeral::MasterLease) => LeftOutReason::Lease,
            Upkeep::Repaired => LeftOutReason::Repaired,
            Upkeep::Controlled(owner) => LeftOutReason::Controlled(owner),
        })
    }

    /// Returns the reason why this deleted object is not restored, now that another object has its key. For most types
    /// that is `Spared`: nothing is left to undo. A recreated PersistentVolumeClaim makes the undo incomplete instead,
    /// because the new claim lacks the old one's data.
    pub(super) fn replacement(&self, folder: &str) -> LeftOutReason {
        match folder {
            CLAIMS => LeftOutReason::ClaimMadeAgain(self.volume.clone().filter(|name| !name.is_empty())),
            _ => LeftOutReason::Spared(CREATED_ANEW.to_owned()),
        }
    }

    /// Returns the reason not to write this version over `living`, if the write would separate a claim from its volume.
    pub(super) fn binding_objection(&self, living: &ObjectFacts, folder: &str) -> Option<LeftOutReason> {
        let is_rebound = self.uid != living.uid || self.volume != living.volume || self.claim_uid != living.claim_uid;
        match folder {
            CLAIMS if self.uid != living.uid => Some(self.replacement(folder)),
            CLAIMS | VOLUMES if is_rebound => Some(LeftOutReason::Rebound),
            _ => None,
        }
    }
}

/// Why a key is not written, and what to do about it. All fields are escaped for printing.
#[derive(Clone, Debug)]
pub struct Explanation {
    pub key: String,
    pub cause: String,
    /// What the user can do next, in terms of command-line flags and commands. It may be empty.
    pub advice: String,
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}{}{}", self.key, self.cause, if self.advice.is_empty() { "" } else { "; " }, self.advice)
    }
}

impl LeftOutReason {
    pub(super) fn cause(&self) -> String {
        match self {
            Self::Event => "an event".into(),
            Self::Lease => "a lease".into(),
            Self::Repaired => "the apiserver repairs it".into(),
            Self::Leased(why) => why.cause().into(),
            Self::Finished => "it had finished".into(),
            Self::Owned(owner) => format!("it was not deleted with its owner {owner}"),
            Self::Controlled(owner) => format!("{owner} controls it"),
            Self::OwnerGone(owners) | Self::Orphan(owners) => format!("its owner is gone: {owners}"),
            Self::Excepted => "it is given as --except".into(),
            Self::Spared(later) => format!("a later write {later}"),
            Self::ContainerGone(key) => format!("it needs {}, which is deleted", escaped_line(key)),
            Self::Unreadable => "it cannot be read, so its uid, status and generation cannot be kept".into(),
            Self::NameTaken => "another object of this name is being deleted".into(),
            Self::OtherVersion => "it is stored in another version now".into(),
            Self::MayBeRoutine => "it cannot be read, and may have finished or have a controller".into(),
            Self::MayBeOfRelease => "it cannot be read, and may belong to this run of Helm".into(),
            Self::Elsewhere => "it was deleted with its namespace, below another prefix".into(),
            Self::MayBeTerminating => "it cannot be read, and may still be terminating".into(),
            Self::ClaimMadeAgain(_) => "the claim was made again".into(),
            Self::Rebound => "the write would part a claim from its volume".into(),
            Self::Conflict(later) => format!("conflict: a later write {later}"),
            Self::Refused(why) => format!("the apiserver would refuse it: {why}"),
            Self::ContainsData => "other data may depend on it".into(),
            Self::NewerRelease(number) => format!("revision {number} of this Helm release stays"),
            Self::UnfinishedRelease => "Helm was still at work then".into(),
            Self::MayBeNeeded(key) => format!("{} is not undone, and may need it", escaped_line(key)),
            Self::ClaimGone(key) => format!("its volume claim {} is gone", escaped_line(key)),
            Self::Reclaimed(volume) => {
                format!("the volume {volume} had the reclaim policy Delete, and its data is gone")
            }
            Self::InUse(workload, _) => format!("{workload} uses it"),
            Self::UnknownStart(_) => {
                "it cannot be read, and its last writes may be edits or the start of its deletion".into()
            }
            Self::AddressTaken(address @ UniqueAddress::PodRange(_), user) => {
                format!("its {address} belongs to the Node {user}")
            }
            Self::AddressTaken(address, user) => format!("its {address} belongs to the Service {user}"),
            Self::RetiredKey(key) => format!("it is encrypted with the key {key}, which its resource no longer uses"),
            Self::Plaintext => "it is stored in plaintext, and its resource is encrypted now".into(),
        }
    }

    fn advice(&self) -> String {
        match self {
            Self::Leased(_) => "--leased writes it".into(),
            Self::Orphan(_) => "undo that first, or name this object alone".into(),
            Self::ContainerGone(_) => "undo that first".into(),
            Self::Unreadable | Self::Rebound | Self::Plaintext => "--force writes it".into(),
            Self::MayBeRoutine => "name it, or add --force, to restore it".into(),
            Self::MayBeOfRelease => "if the chart has it, run its own undo too".into(),
            Self::Elsewhere => "run its own undo too".into(),
            Self::MayBeTerminating => "if kubectl says so, undo it once it is gone; otherwise add --force".into(),
            Self::ClaimMadeAgain(volume) => {
                let volume = volume.as_ref().map(|name| format!(" and its volume {}", escaped_line(name)));
                format!("for the old claim{}, delete the new one and undo with --to WHEN", volume.unwrap_or_default())
            }
            Self::Conflict(_) => "--force overrides that".into(),
            Self::ContainsData => "delete it with kubectl, or add --force".into(),
            Self::NewerRelease(_) => "undo that too, or use `helm rollback`".into(),
            Self::UnfinishedRelease => "undo its whole run, from the first write of this record".into(),
            Self::MayBeNeeded(_) => "undo this key alone, or add --force".into(),
            Self::ClaimGone(_) => "undo that key first, or add --force to start without its data".into(),
            Self::Reclaimed(_) => "make a new claim, or add --force if the disk still exists".into(),
            Self::InUse(_, Some(revisions)) => {
                format!("undo the revisions {revisions} to get its earlier life back, or add --force to delete it")
            }
            Self::InUse(_, None) => "undo that change first, or add --force to delete it".into(),
            Self::UnknownStart(writes) => {
                format!(
                    "undo this key with --to {} to keep them, or with --to {} to drop them",
                    writes.last(),
                    writes.first() - 1
                )
            }
            Self::AddressTaken(UniqueAddress::PodRange(_), _) => "restart its kubelet to register it anew".into(),
            Self::AddressTaken(..) => "free it and undo again, or apply this Service without it".into(),
            Self::RetiredKey(_) => "give the apiservers that key again, then add --force".into(),
            _ => String::new(),
        }
    }

    pub(super) fn is_spared(&self) -> bool {
        matches!(self, Self::Spared(_))
    }

    /// True if nothing is lost: Kubernetes recreates the object, or no longer needs it.
    fn is_routine(&self) -> bool {
        matches!(self, Self::Event | Self::Lease | Self::Repaired | Self::Controlled(_) | Self::Finished)
    }

    /// True if the unwanted change stays in effect on the object. The plan then deletes no other object, because this
    /// one may still refer to it (see `MayBeNeeded`).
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

    /// True if a later write has superseded the change, for example by creating another object under the key.
    pub(super) fn is_replacement(&self) -> bool {
        matches!(self, Self::Spared(_) | Self::ClaimMadeAgain(_))
    }

    /// The text that follows the count in a summary line; `None` if each key with this reason gets its own line.
    fn of_many(&self, kind: &str) -> Option<String> {
        Some(match self {
            LeftOutReason::Event => "events".to_owned(),
            LeftOutReason::Lease => "leases".to_owned(),
            LeftOutReason::Repaired => format!("{kind}: the apiserver repairs them"),
            LeftOutReason::Finished => format!("{kind}: they had finished"),
            LeftOutReason::Owned(_) => format!("{kind}: they were not deleted with their owners"),
            LeftOutReason::Excepted => format!("{kind}: they are given as --except"),
            LeftOutReason::Controlled(_) => format!("{kind}: a controller owns them"),
            LeftOutReason::OwnerGone(_) => format!("{kind}: their owners are gone"),
            _ => return None,
        })
    }

    /// True if leaving the key out makes the undo incomplete.
    fn is_withheld(&self) -> bool {
        self.of_many("").is_none() && !self.is_spared()
    }
}

impl UndoPlan {
    fn explained(&self, is_wanted: fn(&LeftOutReason) -> bool) -> impl Iterator<Item = Explanation> {
        self.left_out.iter().filter(move |(_, why)| is_wanted(why)).map(line_of_key)
    }

    /// Explains each *withheld* key: the user asked to undo it, but the write could do harm, or cannot be checked.
    pub fn withheld_keys(&self) -> impl Iterator<Item = Explanation> {
        self.explained(LeftOutReason::is_withheld)
    }

    /// Explains each key whose change a later write has replaced, so that nothing is left to undo.
    pub fn spared_keys(&self) -> impl Iterator<Item = Explanation> {
        self.explained(LeftOutReason::is_spared)
    }

    /// Explains each key that cannot be restored because its history is missing or corrupt.
    pub fn lost_keys(&self) -> impl Iterator<Item = Explanation> {
        self.lost.iter().map(|(key, why)| why.explain(key))
    }

    /// Returns the flags that would make the undo also write the keys blocked by a later write or a lease. Each flag
    /// has a leading space.
    pub fn overriding_flags(&self) -> String {
        let has = |is_meant: fn(&LeftOutReason) -> bool| self.left_out.iter().any(|(_, why)| is_meant(why));
        let force = has(|why| matches!(why, LeftOutReason::Conflict(_) | LeftOutReason::Spared(_)));
        let leased = has(|why| matches!(why, LeftOutReason::Leased(_)));
        [if force { " --force" } else { "" }, if leased { " --leased" } else { "" }].concat()
    }

    /// True if the undo reverses at least one change and misses nothing: no key is lost or withheld, and no explicitly
    /// selected key is left out, except as `Spared` or `Excepted`. Always false for an undo to a point in time.
    pub fn is_complete(&self) -> bool {
        let Some(UndoScope { changes, .. }) = &self.scope else { return false };
        let stays = |(key, why): &(Bytes, LeftOutReason)| {
            why.is_withheld() || (changes.is_explicit(key) && !why.is_spared() && *why != LeftOutReason::Excepted)
        };
        !changes.keys.is_empty() && self.lost.is_empty() && !self.left_out.iter().any(stays)
    }

    /// Explains each key that is skipped for an expected reason: events, leases, `--except` keys, and objects that
    /// Kubernetes maintains or cleans up. These are the left-out keys that are neither withheld nor spared.
    pub fn left_out_keys(&self) -> impl Iterator<Item = Explanation> {
        self.explained(|why| why.of_many("").is_some())
    }

    /// Summarizes `left_out_keys` as one line with a count for each type and reason. A group of at most `LISTED_MAX`
    /// keys gets one line for each key instead, unless it has several keys and a routine reason.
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
            few => few.iter().copied().map(|entry| line_of_key(entry).to_string()).collect(),
        });
        lines.collect()
    }
}

fn line_of_key((key, why): &(Bytes, LeftOutReason)) -> Explanation {
    Explanation { key: escaped_line(key), cause: why.cause(), advice: why.advice() }
}

/// Why a key cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    NotKept,
    /// The change is kept, but a compaction has dropped a value that its undo needs.
    ValueNotKept,
    /// The key's value at the undo's target revision is not kept, but its last value before its deletion is. The number
    /// is a revision before that deletion, which the advice passes to `--since`.
    OnlyLastKept(i64),
    Corrupt,
    /// The history of this key or key prefix begins only at this revision.
    Gap(i64),
}

impl LossReason {
    /// Returns why the old or the new value of `change` cannot be read.
    pub(super) fn of_unreadable(change: &pb::Change) -> LossReason {
        if change.before_is_not_kept || change.after_is_not_kept {
            LossReason::ValueNotKept
        } else if change.before_is_corrupt || change.after_is_corrupt {
            LossReason::Corrupt
        } else {
            LossReason::NotKept
        }
    }

    fn explain(self, key: &[u8]) -> Explanation {
        let cause = match self {
            LossReason::NotKept => "its value is no longer kept".into(),
            LossReason::ValueNotKept if may_be_secret(key) => {
                "value not kept, as a compaction drops a plaintext Secret's without --history-plaintext-secrets".into()
            }
            LossReason::ValueNotKept => "value not kept".into(),
            LossReason::OnlyLastKept(_) => "its value at that moment is no longer kept".into(),
            LossReason::Gap(begins) => {
                format!("what was changed or deleted there before revision {begins} is not kept")
            }
            LossReason::Corrupt => "its stored version is corrupt".into(),
        };
        let advice = match self {
            LossReason::NotKept => "--backup URL may have it".into(),
            LossReason::ValueNotKept | LossReason::Gap(_) => "write it again, or add --backup URL".into(),
            LossReason::OnlyLastKept(since) => format!("--deleted --since {since} restores its last value"),
            LossReason::Corrupt => "--backup URL may have it, and `sternpost forget` of the key removes it".into(),
        };
        Explanation { key: if key == [0] { "all keys".to_owned() } else { escaped_line(key) }, cause, advice }
    }
}
