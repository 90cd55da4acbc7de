//! Plans and writes the undo of one change of a key.

use bytes::Bytes;
use objects::escaped_line;
use serde_json::{Value, json};
use tools_history_client::when::When;
use tools_history_client::{
    ApiClient, ChosenChanges, ClientError, Dependents, KeySelection, LeasedKeys, UndoKind, UndoPlan, UndoScope,
    UndoTarget, pb,
};

use super::bulk_restore::with_next_step;
use super::restore_outcome::outcome;
use super::secret_text;
use super::values::{SecretView, fields};
use super::work::WorkPermit;

/// `to` is the revision before the change.
pub(super) async fn restore(
    client: ApiClient,
    permit: WorkPermit,
    secrets: SecretView,
    selection: KeySelection,
    to: i64,
    shown: Option<i64>,
) -> Result<Value, ClientError> {
    let resolved = client.resolve(pb::ResolveRequest { when: shown.map(When::Revision), ..Default::default() }).await?;
    let now = resolved.asked.unwrap_or_default().revision;
    let key = selection.keys.key.clone();
    let changed = to.saturating_add(1).min(now);

    let mut needed = 0;
    for revision in [to, changed, now] {
        let value = client.get(key.clone(), revision).await?.unwrap_or_default().value;
        let too_large = || "this value is too large for the web UI: `sternpost undo` restores it".to_owned();
        needed = needed.max(permit.memory_for(&value).ok_or_else(too_large)?);
    }
    // A merge needs the memory of three versions and its result.
    let reserved = permit.reserve(4 * needed)?;

    let mut changes = ChosenChanges::default();
    changes.add(&key, changed);
    let scope = UndoScope {
        selection: selection.clone(),
        changes,
        kind: UndoKind::Changes,
        to,
        now,
        changed: true,
        delete_new: false,
        dependents: Dependents::Unchecked,
        force: false,
        leased: LeasedKeys::Withhold,
    };
    let planning = async move {
        let plan = UndoPlan::new(&client, &scope).await?;
        if let Some(line) = plan.withheld_keys().next() {
            let force = if plan.has_conflict() { " --force" } else { "" };
            let flags = scope.selection.cluster_flag(scope.selection.cluster_of(&key)) + force;
            let command = UndoTarget::key(&key).map(|it| it.command_line(&format!(" {changed}..{changed}"), &flags));
            return Err(format!("withheld {line}{}", command.map(|it| format!(": `{it}`")).unwrap_or_default()).into());
        }
        let preview = preview(&plan, now, secrets)?;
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

fn preview(plan: &UndoPlan, now: i64, secrets: SecretView) -> Result<Value, ClientError> {
    if let Some((key, why)) = plan.lost.first() {
        return Err(why.line(key).into());
    }
    let Some(action) = plan.actions.first() else {
        let why = match plan.left_out.last() {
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
    let redacted = secrets == SecretView::Veiled && action.is_secret();
    if !redacted && action.is_secret() {
        secret_text::decode_fields(&mut changed);
    }
    let fields = fields(&changed, redacted);
    Ok(json!({"shown": now, "line": action.line(), "fields": fields, "warnings": warnings}))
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
            // The plan compares the versions where it asks for them.
            if call.uri().path().ends_with("/Versions") {
                planner.send(thread::current().id()).expect("the test waits");
            }
            answer_nothing(call)
        }));
        let budget = Memory::of(64 << 20).requests;
        let permit = WorkPermit::wait(&budget, &budget.open()).await.expect("a turn");
        let key = KeySelection::key(tools_history_client::KubeRegistry::new("/registry"), "a".into());
        let refusal = restore(client, permit, SecretView::Veiled, key, 1, None).await.expect_err("there is no key");
        assert!(refusal.to_string().contains("no longer kept"), "{refusal}");
        assert_ne!(planners.try_recv().expect("a plan was made"), thread::current().id());
    }
}
