//! Plans and writes the undo of one change of a key.
//!
//! The edit of an object is reversed field by field. Any other change goes back to the version before it.

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use serde_json::{Value, json};
use tools_history_client::when::When;
use tools_history_client::{
    ApiClient, ChangeStory, ChosenChanges, ClientError, Dependents, KeySelection, LeasedKeys, UndoKind, UndoPlan,
    UndoScope, UndoTarget, one_key, pb,
};

use super::bulk_restore::with_next_step;
use super::json_forms::moment;
use super::restore_outcome::{outcome, shortened};
use super::secret_text;
use super::values::fields;
use super::work::WorkPermit;

/// A plan names this many later changes, with this many fields each. It looks for them in this many versions.
const LATER_MAX: usize = 20;
const LATER_FIELDS_MAX: usize = 8;
const VERSIONS_MAX: u64 = 2000;

pub(super) async fn restore(
    client: ApiClient,
    permit: WorkPermit,
    redacted: bool,
    selection: KeySelection,
    to: i64,
    shown: Option<i64>,
) -> Result<Value, ClientError> {
    let resolved = client.resolve(pb::ResolveRequest { when: shown.map(When::Revision), ..Default::default() }).await?;
    let now = resolved.asked.unwrap_or_default().revision;
    let key = selection.keys.key.clone();
    let changed = to.saturating_add(1).min(now);

    let mut needed = 0;
    let mut values = Vec::new();
    for revision in [to, changed, now] {
        let value = client.get(key.clone(), revision).await?.unwrap_or_default().value;
        let too_large = || "this value is too large for the web UI: `sternpost undo` restores it".to_owned();
        needed = needed.max(2 * permit.memory_for(&value).ok_or_else(too_large)?);
        values.push(value);
    }
    let has_changed = values.first() != values.get(1);
    let is_edit = has_changed && permit.run(needed, move || values.iter().all(|value| is_living_object(value))).await?;

    let mut changes = ChosenChanges::default();
    let mut later = json!({"changes": [], "isCut": false});
    if is_edit {
        changes.add(&key, changed);
    } else if shown.is_none() {
        later = later_changes(&client, &permit, &key, to, now).await?;
    }

    // A merge needs the memory of three versions and its result.
    let reserved = permit.reserve(if is_edit { 2 * needed } else { needed })?;
    let dependents = Dependents::Unchecked;
    let scope = UndoScope {
        selection,
        changes,
        kind: if is_edit { UndoKind::Changes } else { UndoKind::Moment },
        to,
        now,
        changed: true,
        delete_new: false,
        dependents,
        force: false,
        leased: LeasedKeys::Withhold,
    };
    let selection = scope.selection.clone();
    let planning = async move {
        let mut plan = UndoPlan::new(&client, &scope).await?;
        if plan.has_conflict()
            && let Some(target) = UndoTarget::key(&key)
        {
            let command = target.command_line(&format!(" {changed}..{changed}"), " --force");
            return Err(format!("withheld {}: `{command}`", plan.withheld_keys().collect::<String>()).into());
        }
        let preview = preview(&mut plan, now, redacted, &later)?;
        Ok::<_, ClientError>((client, plan, preview, reserved))
    };
    let (client, mut plan, preview, _reserved) = permit.run_waiting(planning).await??;
    if shown.is_some() {
        let revision = plan.write(&client).await.map_err(with_next_step)?;
        outcome(&permit, client, plan, selection, revision).await
    } else {
        Ok(preview)
    }
}

fn is_living_object(stored: &[u8]) -> bool {
    ReadableValue::of(stored).object().is_some_and(|object| object.pointer("/metadata/deletionTimestamp").is_none())
}

/// The edits and deletions that a return to the revision `to` undoes beside the first change, newest first.
async fn later_changes(
    client: &ApiClient,
    permit: &WorkPermit,
    key: &Bytes,
    to: i64,
    now: i64,
) -> Result<Value, ClientError> {
    let mut changes = Vec::new();
    let mut read = 0;
    let from = to.saturating_add(2);
    if from <= now {
        let keys = Some(one_key(key.clone()));
        let request = pb::VersionsRequest {
            keys,
            from,
            upto: now,
            limit: VERSIONS_MAX,
            newest_first: true,
            marks_corrupt: true,
            ..Default::default()
        };
        let mut versions = client.versions(request).await?;
        while changes.len() <= LATER_MAX
            && let Some(mut change) = versions.next().await?
        {
            let sides = change.before.iter_mut().chain(&mut change.after);
            let needed = sides.map(|side| permit.memory_for_or_abridge(&mut side.value)).sum();
            changes.extend(permit.run(needed, move || later_change(change)).await?);
            read += 1;
        }
    }

    let is_cut = changes.len() > LATER_MAX || read == VERSIONS_MAX;
    changes.truncate(LATER_MAX);
    Ok(json!({"changes": changes, "isCut": is_cut}))
}

/// Without values, so that it shows no Secret. `None` for status and bookkeeping.
fn later_change(change: pb::Change) -> Option<Value> {
    let story = ChangeStory::new(change).without_status()?;
    if story.verb == "changed" && story.change.before.is_some() && !story.is_edit() {
        return None;
    }

    let paths = story.changes.fields.iter().filter(|field| !field.path.is_empty());
    let shown: Value =
        paths.clone().take(LATER_FIELDS_MAX).map(|field| shortened(&escaped_line(&field.path))).collect();
    Some(json!({
        "at": moment(story.change.moment), "headline": shortened(&story.headline()), "fields": shown, "fieldCount": paths.count(),
    }))
}

fn preview(plan: &mut UndoPlan, now: i64, redacted: bool, later: &Value) -> Result<Value, ClientError> {
    if let Some((key, why)) = plan.lost.first() {
        return Err(why.line(key).into());
    }
    let Some(action) = plan.actions.first() else {
        let why = match plan.left_out.pop() {
            Some((_, why)) => format!("left out: {why}"),
            None if plan.same_in_substance > 0 => "this would change only the bookkeeping of controllers".to_owned(),
            None => "this would change nothing".to_owned(),
        };
        return Err(why.into());
    };
    let admission = action.replaces_object().then_some("this write bypasses admission control");
    let warning = |(key, text): &(Bytes, String)| {
        if *key == action.key { text.clone() } else { format!("{}: {text}", escaped_line(key)) }
    };
    let warnings: Value =
        plan.warnings.iter().map(warning).chain(plan.notes.clone()).chain(admission.map(str::to_owned)).collect();

    let mut changed = action.fields();
    if !redacted && action.is_secret() {
        secret_text::decode_fields(&mut changed);
    }
    let fields = fields(&changed, redacted);
    Ok(json!({"shown": now, "line": action.line(), "fields": fields, "warnings": warnings, "later": later}))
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
        let resolve =
            |_: tonic::Request<pb::ResolveRequest>| async { Ok(tonic::Response::new(pb::ResolveResponse::default())) };
        Ok(Grpc::new(EtcdCodec::default()).unary(service_fn(resolve), call).await)
    }

    /// The test's runtime has one thread, which stands for those that serve clients.
    #[tokio::test]
    async fn a_restore_is_planned_off_the_serving_threads() {
        let (planner, planners) = mpsc::channel();
        let client = ApiClient::new(service_fn(move |call: http::Request<Body>| {
            // The plan compares the differences where it asks for them.
            if call.uri().path().ends_with("/Differences") {
                planner.send(thread::current().id()).expect("the test waits");
            }
            answer_nothing(call)
        }));
        let budget = Memory::of(64 << 20).requests;
        let permit = WorkPermit::wait(&budget, &budget.open()).await.expect("a turn");
        let key = KeySelection::key(tools_history_client::KubeRegistry::new("/registry"), "a".into());
        let refusal = restore(client, permit, false, key, 1, None).await.expect_err("there is no key");
        assert_eq!(refusal.to_string(), "this would change nothing");
        assert_ne!(planners.try_recv().expect("a plan was made"), thread::current().id());
    }
}
