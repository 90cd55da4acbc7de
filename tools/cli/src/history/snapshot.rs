//! `--snapshot` for the commands on kept history.
//!
//! A snapshot may be older than the server's history, or of another life of the store, so the two make no single
//! history. `history` and `show` read the file alone. `undo` and `diff` set one of its moments against the present.

use std::path::Path;

use rpc_wire::status;
use tools_undo::when::{self, When};
use tools_undo::{ApiClient, ClientError, KeySelection, KubeRegistry, Splice, SuggestedRetry, pb};

use super::undo_request::UndoRequest;
use super::{HistoryRequest, HistoryRun};
use crate::backup::past::{self, PastNeed};
use crate::client::Client;
use crate::error::CommandError;

/// It stands in place of the undo commands of a listing, whose revisions the server need not share.
pub(super) const UNDO_ADVICE: &str =
    "to restore keys as they were at a revision, give `sternpost undo` those keys, this --snapshot and --to REVISION";
pub(super) const ONLY_MOMENTS: &str =
    "from a snapshot, an undo restores one moment: give the keys, and --to WHEN for another moment than its end";
const EMPTY_STORE: &str = "the store has never been written; check --endpoints, or fill it with `sternpost dump PREFIX \
    --snapshot FILE` and `sternpost load`";

/// The moment of a snapshot that a client has beside the server's present.
#[derive(Clone, Copy)]
pub(super) struct JoinedSnapshot {
    /// As the snapshot numbers it.
    moment: pb::Moment,
    /// As the client numbers it.
    pub(super) revision: i64,
}

impl JoinedSnapshot {
    pub(super) fn heading(&self) -> String {
        format!("as of {} of the snapshot", when::moment(self.moment))
    }
}

impl HistoryRequest<'_> {
    /// A client for the file alone, and the file's end.
    pub(super) fn open_snapshot(&self, file: &Path) -> Result<(Client, Option<pb::Moment>), CommandError> {
        // Only the keys can tell under which prefix a namespace lies.
        let need = PastNeed { namespace: None, ..self.need(&KubeRegistry::new(KubeRegistry::STANDARD)) };
        let moments = self.since.into_iter().chain(self.moments.iter().copied());
        let (calls, end) = past::of_snapshot(file, |key| past::is_wanted(&need, key), moments)?;
        Ok((Client::of_file(calls, file, &self.server.connection), Some(end)))
    }
}

/// Gives a server's client the first moment of `need` from the snapshot, or else the snapshot's end.
pub(super) async fn join(
    file: &Path,
    need: PastNeed,
    mut client: Client,
) -> Result<(Client, JoinedSnapshot), CommandError> {
    let at = need.moments.first().copied();
    let file = file.to_owned();
    let wanted = need.clone();
    // On another thread, so that the connection answers pings meanwhile.
    let opening =
        tokio::task::spawn_blocking(move || past::of_snapshot(&file, |key| past::is_wanted(&wanted, key), at));
    let (snapshot, end) = opening.await.map_err(|error| error.to_string())??;
    let moment = moment_in(&snapshot, at, end).await?;

    let present = client.resolve(pb::ResolveRequest::default()).await.map_err(|refusal| client.explain(refusal))?;
    let now = present.now.unwrap_or_default();
    if now.revision <= Splice::FOREIGN.revision {
        return Err(client.explain(CommandError::from(EMPTY_STORE)));
    }
    let is_own = end.revision < now.revision && continues(&snapshot, end.revision, &client, &need).await?;

    let revision = if is_own { moment.revision } else { Splice::FOREIGN.revision };
    client.calls = if is_own {
        Splice::client(snapshot, end, client.calls, now.time_ms)
    } else {
        Splice::with_foreign_state(snapshot, moment.revision, client.calls, now.time_ms)
    };
    Ok((client, JoinedSnapshot { moment, revision }))
}

async fn moment_in(snapshot: &ApiClient, at: Option<When>, end: pb::Moment) -> Result<pb::Moment, CommandError> {
    let Some(at) = at else { return Ok(end) };
    match snapshot.resolve(pb::ResolveRequest { when: Some(at), ..Default::default() }).await {
        Ok(resolved) => Ok(resolved.asked.filter(|asked| asked.revision <= end.revision).unwrap_or(end)),
        Err(refusal) => Err(format!("the snapshot lacks that moment: its {}", ClientError::from(refusal)).into()),
    }
}

/// True if the server's revisions continue those of the snapshot. The rules for Kubernetes' objects compare them.
async fn continues(snapshot: &ApiClient, end: i64, client: &Client, need: &PastNeed) -> Result<bool, CommandError> {
    let objects = KeySelection::registry(KubeRegistry::new(&need.etcd_prefix)).keys;
    match Splice::continues(snapshot, end, client, objects, |key| past::is_wanted(need, key)).await {
        // A snapshot that counts as foreign only gives the rules less to go by.
        Err(refusal) if status::denies_permission(&refusal) => Ok(false),
        outcome => outcome.map_err(|refusal| client.explain(refusal)),
    }
}

impl HistoryRun<'_> {
    pub(super) async fn choose_snapshot(
        &mut self,
        joined: JoinedSnapshot,
        writes_living: bool,
    ) -> Result<UndoRequest, CommandError> {
        self.include_contents();
        // With the wrong file, `--delete-new` would otherwise delete all of the selection.
        if !self.selection.exists_at(self.client, joined.revision).await? {
            let label = self.selection.label();
            let advice = "`sternpost history` with this --snapshot lists its earlier changes";
            return Err(format!("nothing to undo: {label} does not exist {}; {advice}", joined.heading()).into());
        }

        let mut request = self.choose_moment(When::Revision(joined.revision), writes_living).await?;
        request.heading = vec![joined.heading()];
        request.flags = format!(" with --to {}", joined.moment.revision);
        Ok(request)
    }

    /// The line of a suggested command. Only one that goes back to a moment reads the snapshot again.
    pub(super) fn command_line(&self, retry: &SuggestedRetry) -> String {
        let mut retry = retry.clone();
        match (self.joined, &mut retry.to) {
            (Some(_), None) => return retry.command_line_with(&self.question.server.connection.repeated()),
            (Some(joined), Some(to)) if *to == joined.revision => *to = joined.moment.revision,
            _ => {}
        }
        retry.command_line_with(&self.question.repeated_flags())
    }
}
