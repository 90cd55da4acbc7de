//! Plans and writes an undo, as `sternpost undo` does: of a batch, of one change of a key, or of a namespace.

use objects::escaped_line;
use rpc_net::memory::MemoryAccount;
use serde::Deserialize;
use serde_json::{Value, json};
use tools_undo::when::When;
use tools_undo::{
    ApiClient, ClientError, KeyParts, KeySelection, KubeRegistry, LastChange, LastChangeKind, RevisionSet, UndoKind,
    UndoPlan, UndoScope, UndoTarget, one_key, pb,
};

use super::changes::namespace_of;
use super::json_forms::moment;
use super::plain_words;
use super::registry::ClusterView;
use super::restore_outcome::{LINES_MAX, capped, commands, explained, outcome, shortened, shortfalls};
use super::secret_text;
use super::user::KeyScope;
use super::values::{SecretView, brief_fields, fields};
use super::work::WorkPermit;
use super::write_rights::WriteRights;

/// The memory of an action, without its key and its values.
const ACTION_BYTES: usize = 2 << 10;
const CHANGES_MAX: usize = 5000;

#[derive(Deserialize)]
pub(super) struct NamespaceRestore {
    pub(super) name: String,
    /// The revision to go back to. 0 stands for the undo of the namespace's deletion.
    pub(super) revision: i64,
    /// Also put living objects back.
    pub(super) changed: bool,
    pub(super) shown: Option<i64>,
}

#[derive(Deserialize)]
pub(super) struct ChangesUndo {
    pub(super) scope: KeyScope,
    /// As in `422..430,433..457`.
    pub(super) revisions: String,
    /// The prefix of the batch's cluster; none for plain keys. One revision may have changed several.
    cluster: Option<String>,
    pub(super) shown: Option<i64>,
}

impl ChangesUndo {
    /// The batch's own cluster replaces the browser's choice.
    pub(super) fn within(&self, clusters: ClusterView) -> ClusterView {
        ClusterView { chosen: self.cluster.as_deref().map(KubeRegistry::new), ..clusters }
    }
}

/// One call for an undo.
pub(super) struct UndoCall {
    pub(super) client: ApiClient,
    pub(super) permit: WorkPermit,
    pub(super) rights: WriteRights,
    pub(super) secrets: SecretView,
    /// Without it the call only plans. With the revision that the plan named, it writes that plan.
    pub(super) shown: Option<i64>,
    /// The prefix of the cluster, if the store has several.
    pub(super) cluster: Option<String>,
}

impl UndoCall {
    pub(super) async fn of_namespace(
        self,
        namespace: KeySelection,
        to: i64,
        changed: bool,
    ) -> Result<Value, ClientError> {
        let now = self.now().await?;
        if to != 0 {
            return self.plan_or_write(UndoScope { changed, ..UndoScope::of_moment(namespace, to, now) }, None).await;
        }

        let last = LastChange::find(&self.client, &namespace, now).await?;
        match last.filter(|last| matches!(last.kind, LastChangeKind::Deletion | LastChangeKind::Replacement(_))) {
            Some(last) => {
                let revisions = last.revisions(&self.client, &namespace).await?;
                let key = namespace.named_key().cloned().unwrap_or_default();
                self.of_revisions(vec![namespace.of_key(key)], revisions).await
            }
            // The web UI then offers the namespace's changes.
            None => Ok(json!({"to": null})),
        }
    }

    /// The user may read the `parts`.
    pub(super) async fn of_revisions(
        self,
        parts: Vec<KeySelection>,
        revisions: RevisionSet,
    ) -> Result<Value, ClientError> {
        let now = self.now().await?;
        let to = revisions.first() - 1;
        if to == 0 || revisions.last() > now || parts.is_empty() {
            return Err(format!("The store has no changes in all of the revisions {revisions}").into());
        }

        let permit = self.permit.clone();
        let choosing = async move {
            let reserved = self.reserve_for_choice(&parts, &revisions).await?;
            let scope = UndoScope::of_revisions(&self.client, &parts, &revisions, to, now).await?;
            Ok::<_, ClientError>((self, scope, revisions, reserved))
        };
        let (call, scope, revisions, _reserved) = permit.run_waiting(choosing).await??;
        if scope.changes.count() > CHANGES_MAX {
            return Err(too_large());
        }
        call.plan_or_write(scope, Some(revisions)).await
    }

    async fn now(&self) -> Result<i64, ClientError> {
        let request = pb::ResolveRequest { when: self.shown.map(When::Revision), ..Default::default() };
        Ok(self.client.resolve(request).await?.asked.unwrap_or_default().revision)
    }

    /// Reserves the memory of the keys in some revisions, and of the work on their costliest value.
    async fn reserve_for_choice(
        &self,
        parts: &[KeySelection],
        revisions: &RevisionSet,
    ) -> Result<MemoryAccount, ClientError> {
        let mut key_bytes = 0;
        let mut work_bytes = 0;
        for part in parts {
            let mut versions = self.client.changes(&part.keys, revisions.first(), revisions.last()).await?;
            while let Some(change) = versions.next().await? {
                if part.has(&change.key) && revisions.contains(change.moment.unwrap_or_default().revision) {
                    key_bytes += if change.after.is_none() { ACTION_BYTES / 4 } else { 0 } + 2 * change.key.len();
                    for side in change.before.iter().chain(&change.after) {
                        work_bytes = work_bytes.max(2 * self.permit.memory_for(&side.value).ok_or_else(too_large)?);
                    }
                }
            }
        }
        reserve(&self.permit, key_bytes + work_bytes)
    }

    async fn plan_or_write(self, scope: UndoScope, revisions: Option<RevisionSet>) -> Result<Value, ClientError> {
        let permit = self.permit.clone();
        let selection = scope.selection.clone();
        let reserved = reserve_for_plan(&self.client, &permit, &scope).await?;
        let planning = async move {
            let plan = UndoPlan::new(&self.client, &scope).await?;
            if let Some(action) = plan.actions.iter().find(|action| !self.rights.allow(&action.key)) {
                return Err(format!("Your roles do not allow you to write {}", escaped_line(&action.key)).into());
            }
            let preview = self.preview(&plan, &scope, revisions).await?;
            Ok::<_, ClientError>((self, plan, preview))
        };
        let (UndoCall { client, shown, .. }, mut plan, preview) = permit.run_waiting(planning).await??;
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

    /// It has every risky step, but the fields only of the first steps. Only a single step has all its lines.
    async fn preview(
        &self,
        plan: &UndoPlan,
        scope: &UndoScope,
        revisions: Option<RevisionSet>,
    ) -> Result<Value, ClientError> {
        let selection = &scope.selection;
        let registry = selection.kube_registry();
        let mut steps = Vec::new();
        plan.each_step(&self.client, |action| {
            let is_early = steps.len() < LINES_MAX;
            if is_early || action.is_risky() {
                let mut changed = if is_early { action.fields() } else { Vec::new() };
                let redacted = action.is_secret() && self.secrets == SecretView::Veiled;
                if action.is_secret() && !redacted {
                    secret_text::decode_fields(&mut changed);
                }
                let diff = if plan.key_count() == 1 {
                    json!({"fields": fields(&changed, redacted), "more": 0})
                } else {
                    brief_fields(&changed, redacted)
                };
                let name = KeyParts::object_name(registry, &action.key);
                let line = shortened(&action.line().replacen(&escaped_line(&action.key), &name, 1));
                let namespace = namespace_of(registry, &action.key);
                steps.push(json!({"line": line, "namespace": namespace, "isRisky": action.is_risky(), "diff": diff}));
            }
            Ok::<_, ClientError>(())
        })
        .await?;

        let of_keys = plan.warnings.iter().map(|(key, text)| format!("{}: {text}", escaped_line(key)));
        let mut warnings = capped(plan.notes.iter().cloned().chain(of_keys));
        if plan.actions.iter().any(|action| action.replaces_object()) {
            warnings.push("These writes bypass admission control".to_owned());
        }

        let when = Some(When::Revision(scope.to));
        let keys = Some(scope.changes.keys().next().map_or_else(|| selection.keys.clone(), |key| one_key(key.clone())));
        let to = self.client.resolve(pb::ResolveRequest { when, keys, at_least_floor: false }).await?.asked;
        // The page has the command of a batch.
        let flags = selection.cluster_flag(selection.cluster_of(&selection.keys.key));
        let target = if selection.is_one_key() { UndoTarget::key(&selection.keys.key) } else { None };
        let command =
            target.zip(revisions).map(|(target, revisions)| target.command_line(&format!(" {revisions}"), &flags));
        Ok(json!({
            "shown": scope.now, "to": moment(to), "counts": plan.counts(), "steps": steps, "stepCount": plan.key_count(),
            "shortfalls": shortfalls(plan), "spared": explained(plan.spared_keys()), "leftOut": plan.left_out_lines(selection),
            "warnings": warnings, "sparedChanged": plan.spared_changed, "cluster": self.cluster, "command": command,
            "overridingFlags": plan.overriding_flags(), "further": commands(&plan.further),
        }))
    }
}

fn too_large() -> ClientError {
    "This plan is too large for the web UI, but not for the command line".to_owned().into()
}

fn reserve(permit: &WorkPermit, bytes: usize) -> Result<MemoryAccount, ClientError> {
    if !permit.can_afford(bytes) {
        return Err(too_large());
    }
    Ok(permit.reserve(bytes)?)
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
            let may_be_deleted = change.after.is_none() || scope.selection.is_container(&change.key);
            revives_object |= may_be_deleted && scope.selection.kube_registry().parse(&change.key).is_some();
            // The value of an edited object is kept twice. The values of other namespaces share chunks with those of
            // the plan.
            kept_bytes += ACTION_BYTES + 2 * prost::Message::encoded_len(&change);
            for side in change.before.iter().chain(&change.after).filter(|_| scope.selection.has(&change.key)) {
                work_bytes = work_bytes.max(permit.memory_for(&side.value).ok_or_else(too_large)?);
            }
        }
    }
    for key in scope.changes.keys() {
        let mut versions = client.changes(&one_key(key.clone()), scope.to + 1, scope.now).await?;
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

    reserve(permit, kept_bytes + 2 * work_bytes)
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

async fn write(client: &ApiClient, plan: &mut UndoPlan, selection: &KeySelection) -> Result<i64, ClientError> {
    let keys = plan.key_count();
    let error = match plan.write(client).await {
        Ok(revision) => return Ok(revision),
        Err(error) if plan.written_count() + plan.in_doubt == 0 => return Err(error),
        Err(error) => error,
    };

    let mut parts = vec![plain_words(&error)];
    if plan.written_count() + plan.made_again.len() < keys {
        let at_least = if plan.in_doubt > 0 { "at least " } else { "" };
        parts.push(format!("wrote {at_least}{} of {keys} keys: plan again for the rest", plan.written_count()));
    }
    let ownerless = plan.ownerless(selection);
    if !ownerless.is_empty() {
        parts.push(format!("some objects lack their ownerReferences, so run: {}", commands(&ownerless).join("; ")));
    }
    Err(plan.with_restart_advice(selection, parts.join("; ")).into())
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::mpsc;
    use std::thread;

    use tonic::Status;
    use tonic::body::Body;
    use tonic::server::Grpc;
    use tower::service_fn;

    use super::*;
    use rpc_net::memory::Memory;
    use rpc_wire::codec::EtcdCodec;

    /// The answers of a server without keys.
    async fn answer_nothing(call: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        if !call.uri().path().ends_with("/Resolve") {
            return Ok(Status::ok("").into_http());
        }
        let resolve = |_: tonic::Request<pb::ResolveRequest>| async {
            let asked = Some(pb::Moment { revision: 2, time_ms: 0 });
            Ok(tonic::Response::new(pb::ResolveResponse { asked, ..Default::default() }))
        };
        Ok(Grpc::new(EtcdCodec::default()).unary(service_fn(resolve), call).await)
    }

    /// The test's runtime has one thread, which stands for those that serve clients.
    #[tokio::test]
    async fn a_restore_is_planned_off_the_serving_threads() {
        let (planner, planners) = mpsc::channel();
        let client = ApiClient::new(service_fn(move |call: http::Request<Body>| {
            // The plan compares the versions where it asks for them.
            if call.uri().path().ends_with("/Versions") {
                planner.send(thread::current().id()).expect("the test waits");
            }
            answer_nothing(call)
        }));
        let budget = Memory::of(64 << 20).requests;
        let permit = WorkPermit::wait(&budget, &budget.open()).await.expect("a turn");
        let key = KeySelection::key(KubeRegistry::new("/registry"), "a".into());
        let call = UndoCall {
            client,
            permit,
            rights: WriteRights::ALL,
            secrets: SecretView::Veiled,
            shown: None,
            cluster: None,
        };
        let plan = call.of_revisions(vec![key], RevisionSet::span(2, 2)).await.expect("a plan");
        assert_eq!(plan.get("stepCount"), Some(&0.into()));
        assert_ne!(planners.try_recv().expect("a plan was made"), thread::current().id());
    }
}
