//! Reads all keys of a range from kept history: that of a server, or of a restored backup or snapshot.

use objects::escaped_line;
use objects::keys::Ephemeral;
use tools_undo::when::When;
use tools_undo::{ApiClient, pb};

use super::dump::KeysAt;
use super::range::WireRange;
use super::spool::KeySpool;
use crate::client::in_time;
use crate::error::CommandError;

/// The revision of a moment. Fails if the history lacks keys of the range there: such a dump would pass for a whole one.
pub(super) async fn resolve(client: &ApiClient, range: &WireRange, at: When) -> Result<i64, CommandError> {
    let request = pb::ResolveRequest { when: Some(at), keys: Some(keys_of(range)), at_least_floor: false };
    let resolved = in_time(client.resolve(request)).await?;
    let revision = resolved.asked.unwrap_or_default().revision;

    // A cluster makes its events and leases again, and a server keeps no history of them.
    let is_routine = |gap: &pb::Gap| {
        let is_folder_of = |kind: &Ephemeral| gap.key.ends_with(format!("/{}/", kind.folder()).as_bytes());
        !gap.is_busy && gap.key != range.key && Ephemeral::ALL.iter().any(is_folder_of)
    };
    match resolved.gaps.iter().filter(|gap| !is_routine(gap)).max_by_key(|gap| gap.begins) {
        Some(gap) if gap.begins > revision => {
            Err(CommandError::HistoryGap { keys: escaped_line(&gap.key), begins: gap.begins })
        }
        _ => Ok(revision),
    }
}

pub(super) async fn read(client: &ApiClient, range: &WireRange, revision: i64) -> Result<KeysAt, CommandError> {
    let request = pb::RangeRequest { keys: Some(keys_of(range)), revision, marks_not_kept: true, ..Default::default() };
    let mut chunks = in_time(client.stream::<_, pb::Changes>("/sternpost.v1.History/Range", request)).await?;
    let mut keys = KeySpool::new().map_err(CommandError::Spool)?;
    while let Some(chunk) = in_time(chunks.message()).await? {
        if let Some(lacking) = chunk.changes.iter().find(|change| change.after_is_not_kept) {
            return Err(CommandError::ValueNotKept(escaped_line(&lacking.key)));
        }
        let mut stored = chunk.changes.into_iter().filter_map(|change| change.after);
        stored.try_for_each(|stored| keys.push(&stored)).map_err(CommandError::Spool)?;
    }

    // A gap may have opened meanwhile.
    resolve(client, range, When::Revision(revision)).await?;
    Ok(KeysAt { keys, revision })
}

fn keys_of(range: &WireRange) -> pb::Keys {
    pb::Keys { key: range.key.clone(), range_end: range.end.clone(), ..Default::default() }
}
