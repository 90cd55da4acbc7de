//! Plans and writes the restore of a namespace, as `sternpost undo -n` does.

use objects::escaped_line;
use rpc_history_client::when::When;
use rpc_history_client::{
    ApiClient, Dependents, HistoryExtent, KeySelection, PastError, UndoKind, UndoPlan, UndoScope, pb,
};
use rpc_net::memory::MemoryAccount;
use serde::Deserialize;
use serde_json::{Value, json};

use super::json_forms::moment;
use super::restore_outcome::{LINES_MAX, commands, outcome, shortened, shortfalls};
use super::visitor::KeyScope;
use super::work::PageTurn;

/// A step names this many of the fields that it changes.
const FIELDS_MAX: usize = 8;
/// The memory of a step, without its key and its values.
const STEP_BYTES: usize = 2 << 10;

#[derive(Deserialize)]
pub(super) struct NamespaceRestore {
    name: String,
    /// The revision to go back to. 0 stands for the last one before the namespace was deleted.
    revision: i64,
    /// Restore the last values of the objects that were deleted after `revision`.
    #[serde(default)]
    deleted: bool,
    /// Also put living objects back.
    changed: bool,
    /// Without it the call only plans. With the revision that the plan named, it writes that plan.
    shown: Option<i64>,
}

impl NamespaceRestore {
    pub(super) async fn answer(self, client: ApiClient, turn: PageTurn) -> Result<Value, PastError> {
        let scope = self.scope(&client).await?;
        let to = pb::ResolveRequest {
            when: Some(When::Revision(scope.to)),
            keys: Some(scope.selection.keys.clone()),
            at_least_floor: false,
        };
        let mut to = client.resolve(to).await?;
        if self.deleted {
            to = to.for_deletions();
        }
        let selection = scope.selection.clone();
        let reserved = reserve_for_plan(&client, &turn, &scope).await?;
        let planning = async move {
            let plan = UndoPlan::new(&client, &scope).await?;
            let preview = preview(&plan, &scope, &to);
            Ok::<_, PastError>((client, plan, preview))
        };
        let (client, mut plan, preview) = turn.run_waiting(planning).await??;
        if self.shown.is_none() {
            return Ok(preview);
        }
        // A task of its own: a browser that leaves must not leave half a namespace.
        let writing = tokio::spawn(async move {
            let _held = reserved;
            let revision = write(&client, &mut plan, &selection).await?;
            outcome(&turn, client, plan, selection, revision).await
        });
        writing.await.map_err(|error| error.to_string())?
    }

    async fn scope(&self, client: &ApiClient) -> Result<UndoScope, PastError> {
        let now =
            client.resolve(pb::ResolveRequest { when: self.shown.map(When::Revision), ..Default::default() }).await?;
        let mut scope = UndoScope {
            selection: KeyScope::Namespace(self.name.clone()).selection(),
            kind: if self.deleted { UndoKind::Deletions } else { UndoKind::Moment },
            to: self.revision,
            now: now.asked.unwrap_or_default().revision,
            changed: self.changed && !self.deleted,
            delete_new: false,
            dependents: Dependents::Restore,
            force: false,
        };
        if scope.to == 0 {
            let no_moment =
                || "the history has no readable deletion of this namespace: choose a moment with the slider".to_owned();
            scope.to = scope.before_deletion(client).await?.ok_or_else(no_moment)?;
        }
        Ok(scope)
    }
}

/// Reserves the memory of a plan: all its values, and the work on the two costliest.
async fn reserve_for_plan(client: &ApiClient, turn: &PageTurn, scope: &UndoScope) -> Result<MemoryAccount, PastError> {
    let too_large =
        || PastError::from("this plan is too large for the web UI: `sternpost undo -n` writes it".to_owned());
    let keys = &scope.selection.keys;
    let mut differences = match scope.kind {
        UndoKind::Deletions if scope.to < scope.now => client.deletions(keys, scope.to + 1, scope.now).await?,
        _ => client.differences_past_corruption(keys, scope.to, scope.now).await?,
    };
    let mut kept_bytes = 0;
    let mut work_bytes = 0;
    while let Some(change) = differences.next().await? {
        // The value of an edited object is kept twice. The values of other namespaces share pieces with those of the plan.
        kept_bytes += STEP_BYTES + 2 * prost::Message::encoded_len(&change);
        for side in change.before.iter().chain(&change.after).filter(|_| scope.selection.has(&change.key)) {
            work_bytes = work_bytes.max(turn.price(&side.value).ok_or_else(too_large)?);
        }
    }
    let bytes = kept_bytes + 2 * work_bytes;
    if !turn.can_afford(bytes) {
        return Err(too_large());
    }
    Ok(turn.reserve(bytes)?)
}

/// The plan without any value, so that it shows no Secret.
fn preview(plan: &UndoPlan, scope: &UndoScope, to: &pb::ResolveResponse) -> Value {
    let steps = plan.steps.iter().take(LINES_MAX).map(|step| {
        let fields = step.fields();
        let paths: Value = fields.iter().take(FIELDS_MAX).map(|field| shortened(&escaped_line(&field.path))).collect();
        json!({"line": shortened(&step.line()), "fields": paths, "fieldCount": fields.len()})
    });
    let mut warnings = scope.selection.gap_notes(&to.gaps, scope.to);
    warnings.extend(shortfalls(plan));
    warnings.extend(plan.notes.iter().take(LINES_MAX).map(|note| shortened(note)));
    warnings.extend(
        plan.warnings.iter().take(LINES_MAX).map(|(key, text)| format!("{}: {text}", shortened(&escaped_line(key)))),
    );
    warnings.extend(
        (plan.warnings.len() > LINES_MAX).then(|| format!("{} more warnings", plan.warnings.len() - LINES_MAX)),
    );
    warnings.extend(
        plan.steps
            .iter()
            .any(|step| step.replaces_object())
            .then(|| "these writes bypass admission control".to_owned()),
    );
    json!({
        "shown": scope.now, "to": moment(to.asked), "steps": steps.collect::<Value>(), "stepCount": plan.steps.len(),
        "leftOut": plan.left_out_lines(&scope.selection), "warnings": warnings, "sparedChanged": plan.spared_changed,
    })
}

pub(super) fn with_next_step(error: PastError) -> PastError {
    match error.remedy() {
        Some(remedy) => format!("{error}; {remedy}").into(),
        None => error,
    }
}

async fn write(client: &ApiClient, plan: &mut UndoPlan, selection: &KeySelection) -> Result<i64, PastError> {
    let keys = plan.steps.len();
    let error = match plan.write(client).await {
        Ok(revision) => return Ok(revision),
        Err(error) if plan.written + plan.in_doubt == 0 => return Err(with_next_step(error)),
        Err(error) => with_next_step(error),
    };

    let mut parts = vec![error.to_string()];
    if plan.written + plan.made_again.len() < keys {
        let at_least = if plan.in_doubt > 0 { "at least " } else { "" };
        parts.push(format!("wrote {at_least}{} of {keys} keys: plan again for the rest", plan.written));
    }
    let ownerless = plan.ownerless(selection);
    if !ownerless.is_empty() {
        parts.push(format!("some objects lack their ownerReferences, so run {}", commands(&ownerless).join(", ")));
    }
    Err(plan.with_restart_advice(selection, parts.join("; ")).into())
}
