//! Decides which member of an etcd supplies the state.
//!
//! The supplier is the member whose Raft log is furthest, by Raft's order, and it applies all of that log. Every
//! acknowledged write is there. The highest `consistent_index` would not do, nor would the highest commit: a killed
//! etcd has stored neither for the last writes that it acknowledged. Among members with equal logs, one that has not
//! failed supplies.
//!
//! It needs the answer of every member: a silent one may have migrated already, and a second supplier would bootstrap
//! a second cluster.

use std::collections::BTreeMap;

use cluster::MemberTable;
use storage::MemberId;

use crate::etcd_files::EntryId;
use rpc_members::protocol::{AdoptionState, EtcdStanding};

/// The answer of each member, this one included; or why there is none.
pub(super) type MemberStates = BTreeMap<MemberId, Result<AdoptionState, String>>;

/// What a member does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextAction {
    Supply,
    /// Another member has taken over etcd's Raft log up to this entry.
    Copy(EntryId),
    /// Another member has taken over without entries that this one has: etcd has run on since.
    Refuse(MemberId),
    /// These members have not answered, for these reasons.
    AwaitAnswers(Vec<(MemberId, String)>),
    AwaitSupplier(MemberId),
    /// This member is furthest, but that one cannot call it, and so could not copy the state.
    AwaitCall(MemberId),
    /// No member with the furthest log can supply the state.
    AwaitRepair(MemberId, String),
}

pub(super) fn next_action(own: MemberId, own_last: EntryId, states: &MemberStates) -> NextAction {
    let mut silent = Vec::new();
    let mut waiting = Vec::new();
    let mut taken = Vec::new();
    for (id, state) in states {
        match state {
            Ok(AdoptionState::TakenOver(last)) => taken.push((*last, *id)),
            Ok(AdoptionState::Waiting(standing)) => waiting.push((*id, standing)),
            Err(why) => silent.push((*id, why.clone())),
        }
    }

    if let Some((last, id)) = taken.into_iter().max() {
        // A member that is further may know that etcd has removed that one since.
        return match waiting.iter().find(|(_, has)| has.last > last) {
            _ if last < own_last => NextAction::Refuse(id),
            Some((further, _)) => NextAction::AwaitSupplier(*further),
            None => NextAction::Copy(last),
        };
    }

    let cut_off = waiting.iter().find(|(id, has)| *id != own && !has.reached.contains(&own)).map(|(id, _)| *id);
    let furthest = waiting.into_iter().max_by_key(|(id, has)| (has.last, has.flaw.is_none(), has.applied_index, *id));
    match furthest.filter(|_| silent.is_empty()) {
        None => NextAction::AwaitAnswers(silent),
        Some((id, EtcdStanding { flaw: Some(flaw), .. })) => NextAction::AwaitRepair(id, flaw.clone()),
        Some((id, _)) if id == own => cut_off.map_or(NextAction::Supply, NextAction::AwaitCall),
        Some((id, _)) => NextAction::AwaitSupplier(id),
    }
}

/// True if no member has applied the entry, and no quorum has it. That alone does not prove it unacknowledged: a member
/// may have lost the end of its log.
pub(super) fn lacks_quorum(entry: EntryId, table: &MemberTable, states: &MemberStates) -> bool {
    let standing = |id| match states.get(&id) {
        Some(Ok(AdoptionState::Waiting(standing))) => Some(standing),
        _ => None,
    };
    table.members.keys().all(|id| standing(*id).is_some_and(|has| has.applied_index < entry.index))
        && !table.majority(|id| standing(id).is_some_and(|has| has.last >= entry))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const OWN_LAST: EntryId = EntryId { term: 3, index: 20 };

    fn waiting(term: u64, index: u64, applied_index: u64) -> Result<AdoptionState, String> {
        Ok(AdoptionState::Waiting(standing(term, index, applied_index)))
    }

    fn standing(term: u64, index: u64, applied_index: u64) -> EtcdStanding {
        EtcdStanding { last: EntryId { term, index }, applied_index, flaw: None, reached: [MemberId(1)].into() }
    }

    fn cut_off(term: u64, index: u64) -> Result<AdoptionState, String> {
        Ok(AdoptionState::Waiting(EtcdStanding { reached: BTreeSet::new(), ..standing(term, index, 1) }))
    }

    fn flawed(term: u64, index: u64) -> Result<AdoptionState, String> {
        let flaw = Some("flaw".to_owned());
        Ok(AdoptionState::Waiting(EtcdStanding { flaw, ..standing(term, index, 19) }))
    }

    fn taken(term: u64, index: u64) -> Result<AdoptionState, String> {
        Ok(AdoptionState::TakenOver(EntryId { term, index }))
    }

    #[test]
    fn an_entry_lacks_a_quorum_only_by_the_word_of_all_members() {
        let table = MemberTable::founding((1..=4).map(|id| (MemberId(id), Vec::new())));
        for (third, fourth, expected) in [
            (waiting(3, 20, 19), waiting(2, 90, 9), true),
            (waiting(3, 20, 19), waiting(3, 20, 19), false),
            (waiting(3, 20, 20), waiting(3, 1, 1), false),
            (waiting(3, 19, 19), Err("silent".to_owned()), false),
        ] {
            let states = table.voters().zip([waiting(3, 20, 19), waiting(3, 19, 19), third, fourth]).collect();
            assert_eq!(lacks_quorum(OWN_LAST, &table, &states), expected, "{states:?}");
        }
    }

    #[test]
    fn the_furthest_log_supplies_the_state_once_all_have_answered() {
        let silent = || Err("silent".to_owned());
        for (second, third, expected) in [
            (waiting(3, 19, 19), waiting(2, 90, 18), NextAction::Supply),
            (waiting(3, 21, 10), waiting(3, 20, 20), NextAction::AwaitSupplier(MemberId(2))),
            (waiting(3, 20, 16), waiting(4, 19, 9), NextAction::AwaitSupplier(MemberId(3))),
            (waiting(3, 20, 16), waiting(3, 20, 14), NextAction::AwaitSupplier(MemberId(2))),
            (waiting(3, 19, 19), silent(), NextAction::AwaitAnswers(vec![(MemberId(3), "silent".to_owned())])),
            (flawed(3, 20), waiting(3, 1, 1), NextAction::Supply),
            (flawed(3, 21), waiting(3, 1, 1), NextAction::AwaitRepair(MemberId(2), "flaw".to_owned())),
            (waiting(3, 19, 19), cut_off(3, 19), NextAction::AwaitCall(MemberId(3))),
            (silent(), taken(3, 20), NextAction::Copy(OWN_LAST)),
            (taken(3, 19), silent(), NextAction::Refuse(MemberId(2))),
            (taken(3, 20), waiting(4, 22, 22), NextAction::AwaitSupplier(MemberId(3))),
            (taken(3, 20), taken(4, 22), NextAction::Copy(EntryId { term: 4, index: 22 })),
        ] {
            let states = [(MemberId(1), waiting(3, 20, 15)), (MemberId(2), second), (MemberId(3), third)].into();
            assert_eq!(next_action(MemberId(1), OWN_LAST, &states), expected, "{states:?}");
        }
    }
}
