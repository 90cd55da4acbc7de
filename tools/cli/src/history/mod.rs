//! The commands that read kept history and undo changes.

mod arguments;
mod batches;
mod deleted;
mod follow;
pub(super) mod forget;
pub(super) mod listing;
mod patch;
mod replica;
pub(super) mod show;
mod snapshot;
pub(super) mod undo;
mod undo_request;

use std::path::Path;

use objects::{FieldChange, escaped_line};
use rpc_wire::status;
use tonic::Status;
use tools_undo::when::{self, When};
use tools_undo::{ClientError, HistoryExtent, KeySelection, KubeRegistry, SeveralClusters, pb};

use crate::arguments::{Format, WithSources, spelt};
use crate::backup::past::{self, PastFlags, PastNeed};
use crate::client::{self, Client};
use crate::console;
use crate::error::CommandError;
use arguments::{KeyChoice, ServerFlags};
use snapshot::JoinedSnapshot;

/// What the user has asked of a command.
struct HistoryRequest<'a> {
    keys: KeyChoice<'a>,
    server: &'a ServerFlags,
    /// `None` for a command that cannot read a backup.
    backup: Option<&'a WithSources<PastFlags>>,
    /// The only moment that may lie below the oldest retained revision.
    since: Option<When>,
    /// An undo of deletions leaves the later ones alone.
    until: Option<When>,
    /// The other moments that the command reads.
    moments: Vec<When>,
    /// The command plans an undo.
    is_undo: bool,
    /// It also writes that plan.
    writes: bool,
    /// The URLs of a replica's etcd, if the user names them.
    write_to: &'a [String],
    /// It sets a moment of a snapshot against the server's present. Other commands read a snapshot without a server.
    needs_present: bool,
    view: ChangeView,
}

/// Which changes are printed, and how.
#[derive(Clone, Copy)]
struct ChangeView {
    output: Format,
    only_deletions: bool,
    verbose: bool,
    status: StatusView,
    /// A listing of several keys has only the changes of people and their tools.
    hides_controllers: bool,
    show_secrets: bool,
}

/// Whether the status of Kubernetes objects is printed.
#[derive(Clone, Copy, PartialEq)]
enum StatusView {
    Shown,
    Hidden,
    HiddenForOneKey,
}

impl ChangeView {
    const PLAIN: ChangeView = ChangeView {
        output: Format::Text,
        only_deletions: false,
        verbose: false,
        status: StatusView::Shown,
        hides_controllers: false,
        show_secrets: false,
    };
}

/// One run of a command.
struct HistoryRun<'a> {
    question: &'a HistoryRequest<'a>,
    client: &'a mut Client,
    selection: KeySelection,
    /// Some changes before this revision are neither in the backup nor in the server.
    hole_end: Option<i64>,
    /// The end of the snapshot, if the client reads nothing else.
    snapshot_end: Option<pb::Moment>,
    joined: Option<JoinedSnapshot>,
}

impl<'a> HistoryRequest<'a> {
    fn new(
        keys: KeyChoice<'a>,
        server: &'a ServerFlags,
        backup: Option<&'a WithSources<PastFlags>>,
    ) -> HistoryRequest<'a> {
        HistoryRequest {
            keys,
            server,
            backup,
            since: None,
            until: None,
            moments: Vec::new(),
            is_undo: false,
            writes: false,
            write_to: &[],
            needs_present: false,
            view: ChangeView::PLAIN,
        }
    }

    /// Connects, finds the keys, and runs `work`, which prints as it goes.
    fn run(&self, work: impl AsyncFnOnce(HistoryRun<'_>) -> Result<(), CommandError>) -> Result<(), CommandError> {
        client::runtime()?.block_on(async {
            let (mut client, snapshot_end) = match self.snapshot() {
                Some(file) if !self.needs_present => self.open_snapshot(file)?,
                _ => (Client::connect(&self.server.connection).await?, None),
            };
            if snapshot_end.is_none() {
                self.meet_replica(&mut client).await.map_err(|error| client.explain(error))?;
            }
            let clusters = match &self.server.etcd_prefix {
                Some(prefix) => vec![KubeRegistry::new(prefix)],
                None => self.keys.clusters(&client).await.map_err(|error| self.explain(&client, error))?,
            };
            let registry = self.registry_among(&clusters).map_err(|several| several.to_string())?;

            let mut hole_end = None;
            let mut joined = None;
            if let Some(file) = self.snapshot().filter(|_| self.needs_present) {
                let (with_snapshot, snapshot) = snapshot::join(file, self.need(&registry), client).await?;
                client = with_snapshot;
                joined = Some(snapshot);
            } else if let Some(flags) = self.backup.filter(|_| self.reads_backup()) {
                let past = past::join(flags, self.need(&registry), client.calls).await?;
                client.calls = past.client;
                hole_end = past.hole_end;
            }

            let done = async {
                let selection = self.confine(self.select(&client, registry).await?.among(clusters))?;
                work(HistoryRun { question: self, client: &mut client, selection, hole_end, snapshot_end, joined })
                    .await
            };
            let outcome = done.await.and(console::flush());
            outcome.map_err(|error| self.explain(&client, error))
        })
    }

    /// A tenant may not search the store for its cluster, so its words lead to keys that it may not read.
    fn explain(&self, client: &Client, error: CommandError) -> CommandError {
        let is_denied =
            matches!(&error, CommandError::Call(ClientError::Refused(refusal)) if status::denies_permission(refusal));
        let is_literal = self.keys.prefix.is_some() || self.keys.key.is_some_and(|key| key.starts_with('/'));
        let error = client.explain(error);
        if is_denied && !is_literal && self.server.etcd_prefix.is_none() {
            return format!("{error}; if you may read only your own cluster, give its apiserver's --etcd-prefix")
                .into();
        }
        error
    }

    fn undoes_revisions(&self) -> bool {
        self.is_undo && self.since.is_some() && !self.view.only_deletions
    }

    /// The cluster in which kubectl's words count.
    fn registry_among(&self, clusters: &[KubeRegistry]) -> Result<KubeRegistry, SeveralClusters> {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        // A printed command names every cluster but this one, which may have been the only one then.
        let means_standard = (self.undoes_revisions() || self.until.is_some()) && clusters.contains(&standard);
        match clusters {
            [only] => Ok(only.clone()),
            [_, ..] if self.keys.needs_cluster() && !means_standard => Err(SeveralClusters(clusters.to_vec())),
            _ => Ok(standard),
        }
    }

    /// Bounds a selection by a typed `--etcd-prefix`. Revisions tell their cluster, but any other undo needs one.
    fn confine(&self, selection: KeySelection) -> Result<KeySelection, CommandError> {
        if let Some(prefix) = &self.server.etcd_prefix {
            let outside = format!("{} lies outside --etcd-prefix {}", selection.label(), escaped_line(prefix));
            return selection.confined_to(&KubeRegistry::new(prefix)).ok_or_else(|| outside.into());
        }
        let prefixes = Vec::from_iter(selection.clusters_within().iter().map(|cluster| cluster.key("", "")));
        match selection.for_keys(prefixes.iter()) {
            Err(_) if !self.is_undo || self.undoes_revisions() => Ok(selection),
            outcome => outcome.map_err(|several| several.to_string().into()),
        }
    }

    /// For a user who has named one key, and may have meant a prefix.
    async fn note_on_keys_below(&self, client: &Client) -> Result<Option<String>, CommandError> {
        let Some(word) = self.keys.key else { return Ok(None) };
        let mut below = KeySelection::prefix(KubeRegistry::new(KubeRegistry::STANDARD), word);
        below.keys.key = [word.as_bytes(), &[0]].concat().into();

        match below.is_known(client).await {
            Err(ClientError::Refused(refusal)) if status::denies_permission(&refusal) => Ok(None),
            is_known => {
                Ok(is_known?.then(|| "other keys that begin so have history: add --prefix for them".to_owned()))
            }
        }
    }

    async fn select(&self, client: &Client, registry: KubeRegistry) -> Result<KeySelection, CommandError> {
        let selection = self.keys.select(client, registry).await;
        if let Err(error) = &selection
            && !matches!(error, CommandError::Call(ClientError::Refused(_)))
            && let Some(below) = self.note_on_keys_below(client).await?
        {
            return Err(format!("{error}; {below}").into());
        }
        selection
    }

    fn need(&self, registry: &KubeRegistry) -> PastNeed {
        let is_one_choice = self.keys.more.is_empty();
        PastNeed {
            key: if is_one_choice { self.keys.key.map(str::to_owned) } else { None },
            prefix: self.keys.prefix.map(str::to_owned),
            // The batches of a namespace are told from those of the others.
            namespace: if self.view.hides_controllers || !is_one_choice {
                None
            } else {
                self.keys.namespace.map(str::to_owned)
            },
            etcd_prefix: registry.prefix().trim_end_matches('/').to_owned(),
            since: self.since,
            moments: self.moments.clone(),
            is_undo: self.is_undo,
        }
    }

    fn snapshot(&self) -> Option<&'a Path> {
        self.backup?.snapshot.as_deref()
    }

    /// True also for a snapshot.
    fn reads_backup(&self) -> bool {
        self.backup.is_some_and(|flags| flags.backup.is_some() || flags.snapshot.is_some())
    }

    /// The typed flags that a suggested command must repeat. Without them it would go to another server, or lack the
    /// old versions of a backup.
    fn repeated_flags(&self) -> String {
        let write_to = self.write_to.iter().map(|url| ("write-to", url.as_str()));
        let backup = self.backup.into_iter().flat_map(|flags| flags.typed());
        self.server.connection.repeated() + &spelt(write_to.chain(backup))
    }
}

impl HistoryRun<'_> {
    /// The flags that lead a suggested command to the selection's cluster on the same server.
    fn exact_flags(&self) -> String {
        let selection = &self.selection;
        selection.cluster_flag(selection.cluster_of(&selection.keys.key)) + &self.question.repeated_flags()
    }

    /// Resolves the moment of a flag, which an error names.
    async fn resolve(&self, flag: &str, when: When) -> Result<(pb::Moment, pb::ResolveResponse), CommandError> {
        self.resolve_bounded(flag, when, false).await
    }

    /// Resolves `--since`, which may lie below the oldest retained revision, or be missing.
    async fn resolve_since(&self) -> Result<(pb::Moment, pb::ResolveResponse), CommandError> {
        self.resolve_bounded("since", self.question.since.unwrap_or(When::Revision(0)), true).await
    }

    async fn resolve_bounded(
        &self,
        flag: &str,
        when: When,
        at_least_floor: bool,
    ) -> Result<(pb::Moment, pb::ResolveResponse), CommandError> {
        match self.ask_for(when, at_least_floor).await {
            Ok(resolved) => Ok((resolved.asked.unwrap_or_default(), resolved)),
            Err(refusal) => Err(self.explain_moment(&format!("--{flag}"), when, refusal).await),
        }
    }

    async fn ask_for(&self, when: When, at_least_floor: bool) -> Result<pb::ResolveResponse, Status> {
        let keys = Some(self.selection.keys.clone());
        let resolved = self.client.resolve(pb::ResolveRequest { when: Some(when), at_least_floor, keys }).await?;
        let Some(end) = self.snapshot_end else { return Ok(resolved) };

        // The store that holds a snapshot has one further revision, which is dated with the present time.
        let asked = resolved.asked.map(|asked| if asked.revision > end.revision { end } else { asked });
        Ok(pb::ResolveResponse { asked, now: Some(end), ..resolved })
    }

    /// The note for a `--since` that lies before the kept history.
    fn oldest_retained_note(&self, resolved: &pb::ResolveResponse) -> Option<String> {
        resolved.oldest_retained_note(self.question.since?)
    }

    /// The notes on the gaps above a revision, as they are now. The gap of busy keys may grow during a read.
    async fn current_gap_notes(&self, from: i64) -> Result<Vec<String>, CommandError> {
        Ok(self.selection.gap_notes(&self.ask_for(When::AgoMs(0), false).await?.gaps, from))
    }

    /// Follows a listing whose heading had the gaps of `resolved`: warns of the busy ones that have grown since.
    async fn warn_of_later_gaps(&self, resolved: &pb::ResolveResponse, from: i64) -> Result<(), CommandError> {
        console::flush()?;
        let mut gaps = self.ask_for(When::AgoMs(0), false).await?.gaps;
        let only_deletions = self.question.view.only_deletions;
        gaps.retain(|gap| gap.is_busy && !resolved.gaps.contains(gap) && !(only_deletions && gap.keeps_deletions));
        self.selection.gap_notes(&gaps, from).iter().for_each(|note| eprintln!("meanwhile {note}"));
        Ok(())
    }

    /// Names `what` and the nearest revision if the refused moment lies outside the kept history.
    async fn explain_moment(&self, what: &str, when: When, refusal: Status) -> CommandError {
        if status::oldest_retained_in(&refusal).is_some() {
            let has_backup = self.question.reads_backup();
            let advice = if has_backup { "" } else { "; --backup URL or --snapshot FILE reads earlier moments" };
            return format!("{what} is too early: {}{advice}", ClientError::from(refusal)).into();
        }
        if let When::Revision(asked) = when
            && status::is_future_revision(&refusal)
            && let Ok(pb::ResolveResponse { now: Some(now), .. }) = self.ask_for(When::AgoMs(0), false).await
        {
            return format!("{what} {asked} is a future revision: the store is at revision {}", now.revision).into();
        }
        refusal.into()
    }

    /// The indented lines of changed fields. `is_secret` is asked only if there are any.
    fn field_lines(&self, fields: &[FieldChange], is_secret: impl FnOnce() -> bool) -> Vec<String> {
        let hides = !fields.is_empty() && !self.question.view.show_secrets && is_secret();
        let lines = |field: &FieldChange| if hides { vec![without_values(field)] } else { field.lines() };
        fields.iter().flat_map(lines).map(|line| format!("          {line}")).collect()
    }

    /// Fails unless one of the keys has a history.
    async fn check_known(&self, resolved: &pb::ResolveResponse) -> Result<(), CommandError> {
        if self.selection.is_known(self.client).await? {
            return Ok(());
        }

        let floor = resolved.floor.unwrap_or_default();
        let gaps = self.selection.gap_notes(&resolved.gaps, 0);
        let may_be_dropped = floor.revision > 1 || !gaps.is_empty();
        let mut parts = vec![format!("{} has no history since {}", self.selection.label(), when::moment(floor))];
        parts.extend(self.question.note_on_keys_below(self.client).await?);
        parts.extend(gaps);
        if may_be_dropped && !self.question.reads_backup() {
            parts.push("--backup URL may have an earlier version".to_owned());
        }
        Err(parts.join("; ").into())
    }
}

/// Hides the values of metadata too: an annotation may repeat a Secret's data.
fn without_values(field: &FieldChange) -> String {
    let verb = match (&field.old, &field.new) {
        (None, _) => "added",
        (_, None) => "removed",
        _ => "changed",
    };
    let path = if field.path.is_empty() { "value".to_owned() } else { escaped_line(&field.path) };
    format!("{path}: {verb} (--show-secrets prints it)")
}
