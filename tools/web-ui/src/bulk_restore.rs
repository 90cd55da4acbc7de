//! Plans and writes an undo of many keys: the restore of a namespace, or the reversal of a batch.

use objects::escaped_line;
use rpc_net::memory::MemoryAccount;
use serde::Deserialize;
use serde_json::{Value, json};
use tools_history_client::when::When;
use tools_history_client::{
    ApiClient, ChosenChanges, ClientError, Dependents, KeyParts, KeySelection, KubeRegistry, LeasedKeys, RevisionSet,
    UndoKind, UndoPlan, UndoScope, one_key, pb,
};

use super::changes::{ChangeSearch, ROWS_MAX, RowsPerKey, namespace_of};
use super::json_forms::moment;
use super::registry::ClusterView;
use super::restore_outcome::{LINES_MAX, commands, outcome, shortened, shortfalls};
use super::user::KeyScope;
use super::values::brief_fields;
use super::work::WorkPermit;

/// The memory of an action, without its key and its values.
const ACTION_BYTES: usize = 2 << 10;

#[derive(Deserialize)]
pub(super) struct NamespaceRestore {
    name: String,
    /// The revision to go back to. 0 stands for the last one before the namespace was deleted.
    revision: i64,
    /// Also put living objects back.
    changed: bool,
    /// Without it the call only plans. With the revision that the plan named, it writes that plan.
    shown: Option<i64>,
}

impl NamespaceRestore {
    pub(super) async fn answer(
        self,
        client: ApiClient,
        permit: WorkPermit,
        clusters: &ClusterView,
    ) -> Result<Value, ClientError> {
        let mut scope = UndoScope {
            selection: clusters.select(KeyScope::Namespace(self.name)),
            changes: ChosenChanges::default(),
            kind: UndoKind::Moment,
            to: self.revision,
            now: planned_at(&client, self.shown).await?,
            changed: self.changed,
            delete_new: false,
            dependents: Dependents::Restore,
            force: false,
            leased: LeasedKeys::Withhold,
        };
        if scope.to == 0 {
            // Without a deletion there is no moment to go back to. The web UI then offers the namespace's changes.
            let Some(whole) = scope.before_deletion(&client).await? else { return Ok(json!({"to": null})) };
            scope.to = whole;
        }
        plan_or_write(client, permit, scope, self.shown, clusters.label(&clusters.registry())).await
    }
}

#[derive(Deserialize)]
pub(super) struct ChangesUndo {
    pub(super) scope: KeyScope,
    /// As in `422..430,433..457`.
    revisions: String,
    /// The prefix of the batch's cluster; none for plain keys. One revision may have changed several.
    cluster: Option<String>,
    /// As for a namespace.
    shown: Option<i64>,
}

impl ChangesUndo {
    /// The batch's own cluster replaces the browser's choice.
    pub(super) fn within(&self, clusters: ClusterView) -> ClusterView {
        ClusterView { chosen: self.cluster.as_deref().map(KubeRegistry::new), ..clusters }
    }

    pub(super) async fn answer(
        self,
        client: ApiClient,
        permit: WorkPermit,
        clusters: &ClusterView,
        parts: Vec<KeySelection>,
    ) -> Result<Value, ClientError> {
        let now = planned_at(&client, self.shown).await?;
        let revisions = self.revisions.parse::<RevisionSet>().map_err(|error| error.to_string())?;
        let to = revisions.first() - 1;
        if to == 0 || revisions.last() > now {
            return Err(format!("the store has no changes in all of the revisions {revisions}").into());
        }

        let own_turn = permit.clone();
        let cluster = clusters.chosen.clone();
        let choosing = async move {
            let mut search = ChangeSearch::new(&client, &own_turn, ROWS_MAX, RowsPerKey::All);
            let request = pb::VersionsRequest { from: to + 1, upto: revisions.last(), ..Default::default() };
            for part in &parts {
                let is_chosen = |change: &pb::Change| {
                    revisions.contains(change.moment.unwrap_or_default().revision)
                        && part.cluster_of(&change.key) == cluster.as_ref()
                };
                search.read(part, request.clone(), is_chosen).await?;
                if search.cut.is_some() {
                    return Err(too_large());
                }
            }
            let mut changes = ChosenChanges::default();
            search.entries.iter().for_each(|entry| changes.add(&entry.key, entry.moment.revision));
            drop(search);
            Ok((client, changes))
        };
        let (client, changes) = permit.run_waiting(choosing).await??;

        let scope = UndoScope {
            selection: KeySelection::prefix(clusters.registry(), "").among(clusters.all.clone()),
            kind: UndoKind::Changes,
            changes,
            to,
            now,
            changed: true,
            delete_new: true,
            dependents: Dependents::Restore,
            force: false,
            leased: LeasedKeys::Withhold,
        };
        plan_or_write(
            client,
            permit,
            scope,
            self.shown,
            clusters.chosen.as_ref().and_then(|cluster| clusters.label(cluster)),
        )
        .await
    }
}

async fn planned_at(client: &ApiClient, shown: Option<i64>) -> Result<i64, ClientError> {
    let now = client.resolve(pb::ResolveRequest { when: shown.map(When::Revision), ..Default::default() }).await?;
    Ok(now.asked.unwrap_or_default().revision)
}

fn too_large() -> ClientError {
    "this plan is too large for the web UI: `sternpost undo` writes it".to_owned().into()
}

/// The plan names `cluster`.
async fn plan_or_write(
    client: ApiClient,
    permit: WorkPermit,
    scope: UndoScope,
    shown: Option<i64>,
    cluster: Option<String>,
) -> Result<Value, ClientError> {
    let to = pb::ResolveRequest {
        when: Some(When::Revision(scope.to)),
        keys: Some(
            scope.changes.keys().next().map_or_else(|| scope.selection.keys.clone(), |key| one_key(key.clone())),
        ),
        at_least_floor: false,
    };
    let to = client.resolve(to).await?;
    let selection = scope.selection.clone();
    let reserved = reserve_for_plan(&client, &permit, &scope).await?;
    let planning = async move {
        let plan = UndoPlan::new(&client, &scope).await?;
        let preview = preview(&client, &plan, &scope, &to, cluster).await?;
        Ok::<_, ClientError>((client, plan, preview))
    };
    let (client, mut plan, preview) = permit.run_waiting(planning).await??;
    if shown.is_none() {
        return Ok(preview);
    }
    // A task of its own: a browser that leaves must not leave half an undo.
    let writing = tokio::spawn(async move {
        let _guards = reserved;
        let revision = write(&client, &mut plan, &selection).await?;
        outcome(&permit, client, plan, selection, revision).await
    });
    writing.await.map_err(|error| error.to_string())?
}

/// Reserves the memory of a plan: all its values, and the work on the two costliest.
async fn reserve_for_plan(
    client: &ApiClient,
    permit: &WorkPermit,
    scope: &UndoScope,
) -> Result<MemoryAccount, ClientError> {
    let mut ranges = vec![scope.selection.keys.clone()];
    if scope.kind == UndoKind::Changes {
        ranges = scope.changes.keys().cloned().map(one_key).collect();
    }

    let mut kept_bytes = 0;
    let mut work_bytes = 0;
    let mut revives_object = false;
    for keys in &ranges {
        let mut differences = client.differences_past_corruption(keys, scope.to, scope.now).await?;
        while let Some(change) = differences.next().await? {
            revives_object |= change.after.is_none() && scope.selection.kube_registry().parse(&change.key).is_some();
            // The value of an edited object is kept twice. The values of other namespaces share chunks with those of
            // the plan.
            kept_bytes += ACTION_BYTES + 2 * prost::Message::encoded_len(&change);
            for side in change.before.iter().chain(&change.after).filter(|_| scope.selection.has(&change.key)) {
                work_bytes = work_bytes.max(permit.memory_for(&side.value).ok_or_else(too_large)?);
            }
        }
    }
    for key in scope.changes.keys() {
        let request = pb::VersionsRequest {
            keys: Some(one_key(key.clone())),
            from: scope.to + 1,
            upto: scope.now,
            marks_corrupt: true,
            ..Default::default()
        };
        let mut versions = client.versions(request).await?;
        while let Some(change) = versions.next().await? {
            for side in change.before.iter().chain(&change.after) {
                // A merge needs the memory of three versions and its result.
                work_bytes = work_bytes.max(2 * permit.memory_for(&side.value).ok_or_else(too_large)?);
            }
        }
    }
    if scope.kind == UndoKind::Changes && revives_object {
        kept_bytes += dependents_bytes(client, scope).await?;
    }

    let bytes = kept_bytes + 2 * work_bytes;
    if !permit.can_afford(bytes) {
        return Err(too_large());
    }
    Ok(permit.reserve(bytes)?)
}

/// Any object that was deleted since may return with its owner or namespace.
async fn dependents_bytes(client: &ApiClient, scope: &UndoScope) -> Result<usize, ClientError> {
    let objects = KeySelection::registry(scope.selection.kube_registry().clone());
    let mut deletions = match client.deletions(&objects.keys, scope.to + 1, scope.now).await {
        Err(refusal) if rpc_wire::status::denies_permission(&refusal) => return Ok(0),
        deletions => deletions?,
    };

    let mut bytes = 0;
    while let Some(deletion) = deletions.next().await? {
        if !objects.is_ephemeral(&deletion.key) {
            bytes += ACTION_BYTES + prost::Message::encoded_len(&deletion);
        }
    }
    Ok(bytes)
}

/// The plan without the values of Secrets. It has every risky step, but the fields only of the first steps.
async fn preview(
    client: &ApiClient,
    plan: &UndoPlan,
    scope: &UndoScope,
    to: &pb::ResolveResponse,
    cluster: Option<String>,
) -> Result<Value, ClientError> {
    let registry = scope.selection.kube_registry();
    let mut steps = Vec::new();
    plan.each_step(client, |action| {
        let is_early = steps.len() < LINES_MAX;
        if is_early || action.is_risky() {
            let fields = if is_early { action.fields() } else { Vec::new() };
            let diff = brief_fields(&fields, !fields.is_empty() && action.is_secret());
            let name = KeyParts::object_name(registry, &action.key);
            let line = shortened(&action.line().replacen(&escaped_line(&action.key), &name, 1));
            let namespace = namespace_of(registry, &action.key);
            steps.push(json!({"line": line, "namespace": namespace, "isRisky": action.is_risky(), "diff": diff}));
        }
        Ok::<_, ClientError>(())
    })
    .await?;

    let mut warnings = scope.selection.gap_notes(&to.gaps, scope.to);
    warnings.extend(plan.notes.iter().take(LINES_MAX).map(|note| shortened(note)));
    warnings.extend(
        plan.warnings.iter().take(LINES_MAX).map(|(key, text)| format!("{}: {text}", shortened(&escaped_line(key)))),
    );
    warnings.extend(
        (plan.warnings.len() > LINES_MAX).then(|| format!("{} more warnings", plan.warnings.len() - LINES_MAX)),
    );
    warnings.extend(
        plan.actions
            .iter()
            .any(|action| action.replaces_object())
            .then(|| "these writes bypass admission control".to_owned()),
    );
    Ok(json!({
        "shown": scope.now, "to": moment(to.asked), "counts": plan.counts(), "steps": steps, "stepCount": plan.key_count(),
        "shortfalls": shortfalls(plan), "leftOut": plan.left_out_lines(&scope.selection), "warnings": warnings,
        "sparedChanged": plan.spared_changed, "cluster": cluster,
        "hasConflict": plan.has_conflict(),
    }))
}

pub(super) fn with_next_step(error: ClientError) -> ClientError {
    match error.remedy() {
        Some(remedy) => format!("{error}; {remedy}").into(),
        None => error,
    }
}

async fn write(client: &ApiClient, plan: &mut UndoPlan, selection: &KeySelection) -> Result<i64, ClientError> {
    let keys = plan.key_count();
    let error = match plan.write(client).await {
        Ok(revision) => return Ok(revision),
        Err(error) if plan.written_count() + plan.in_doubt == 0 => return Err(with_next_step(error)),
        Err(error) => with_next_step(error),
    };

    let mut parts = vec![error.to_string()];
    if plan.written_count() + plan.made_again.len() < keys {
        let at_least = if plan.in_doubt > 0 { "at least " } else { "" };
        parts.push(format!("wrote {at_least}{} of {keys} keys: plan again for the rest", plan.written_count()));
    }
    let ownerless = plan.ownerless(selection);
    if !ownerless.is_empty() {
        parts.push(format!(
            "some objects lack their ownerReferences, so run {}",
            commands(selection, &ownerless).join(", ")
        ));
    }
    Err(plan.with_restart_advice(selection, parts.join("; ")).into())
}
